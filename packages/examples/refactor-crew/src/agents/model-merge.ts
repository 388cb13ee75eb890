import type { Models } from "@plexus/llm";
import { modelMerge, type SemanticMerge } from "@plexus/mesh";
import { testTree } from "../code/run-tests.ts";
import { parse } from "../code/syntax.ts";

/** Uses a model for conflicts that a line merge cannot resolve. The result must parse as TypeScript and pass the project's tests. */
export function testedMerge(models: Models, agent: string, signal: AbortSignal): SemanticMerge {
  return modelMerge(models, agent, {
    call: { agent, signal },
    validate: (text) => parse(text),
    async test(tree) {
      const files = await tree.list();
      const texts = files.map(async ({ path }) => [path, (await tree.read(path)).text] as const);
      const merged = new Map(await Promise.all(texts));
      const { failed, failures } = await testTree(merged, signal);
      return { passed: failed === 0, text: failures.join("\n") };
    },
  });
}
