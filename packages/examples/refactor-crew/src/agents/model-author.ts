import type { Models } from "@plexus/llm";
import * as z from "zod";
import { type Job, readsOf } from "../rules/rule.ts";
import { ruleOf } from "../rules/rules.ts";
import { testTree } from "../code/run-tests.ts";
import { parse } from "../code/syntax.ts";
import { changed, type Changes, type Tree } from "../code/tree.ts";
import { type Author, rulesAuthor } from "./author.ts";

const SYSTEM =
  "You refactor a small TypeScript project. You get one task and the files it is about. Answer with every file that you " +
  "change or add, complete, or with null as its text if it goes. Change nothing that the task does not ask for. " +
  "Relative imports end in .ts; types are erased, so no enums or namespaces.";

const Answer = z.object({
  files: z.array(z.object({ path: z.string(), text: z.string().nullable() })),
});

/** The paths that a model's answer may write. */
const PATH = /^(src|test)\/[\w-]+(\.test)?\.ts$/;

/**
 * An author that asks a model for the changes. The changes are accepted if the rule finds nothing left to do and no test newly fails.
 * Otherwise the strong model is asked, if PLEXUS_LLM_STRONG_MODEL names one. The last fallback is the rules, reported in `by`.
 */
export function modelAuthor(models: Models, agent: string): Author {
  return {
    async propose(job, tree, signal) {
      try {
        return { changes: await ask(models, agent, { job, tree, signal }), by: "model" };
      } catch (error) {
        signal.throwIfAborted();
        if (!isModelsFault(error)) throw error;
      }
      const { changes } = await rulesAuthor.propose(job, tree, signal);
      return { changes, by: "rules instead of the model" };
    },
  };
}

/** Whether an error comes from the model call or the model's output, as opposed to a bug in this process. */
export function isModelsFault(error: unknown): boolean {
  return error instanceof SyntaxError || (error instanceof Error && "code" in error);
}

async function ask(
  models: Models,
  agent: string,
  { job, tree, signal }: { job: Job; tree: Tree; signal: AbortSignal },
): Promise<Changes> {
  const rule = ruleOf(job);
  const files = readsOf(rule, tree, job).map((path) => {
    const text = tree.get(path);
    return text === undefined ? `${path} does not exist yet.` : `${path}:\n${text}`;
  });
  const places = rule.spots(tree, job).map(({ path, key }) => `${path}: ${key}`);
  const prompt = [`Task: ${rule.title(job)}`, rule.brief, ...places, ...files].join("\n\n");
  const { object } = await models.object(
    agent,
    { system: SYSTEM, prompt, schema: Answer, temperature: 0 },
    {
      agent,
      signal,
      check: (said, asked) => isGood(job, tree, changesOf(said.object), asked.signal),
    },
  );
  return changesOf(object);
}

function changesOf({ files }: z.output<typeof Answer>): Changes {
  return new Map(files.map(({ path, text }) => [path, text]));
}

/** Whether the changes complete the job, stay inside the project and break no test that passed before. */
async function isGood(
  job: Job,
  tree: Tree,
  changes: Changes,
  signal: AbortSignal,
): Promise<boolean> {
  if (![...changes.keys()].every((path) => PATH.test(path))) return false;
  const next = changed(tree, changes);
  for (const text of changes.values()) if (text !== null) parse(text);
  if (ruleOf(job).spots(next, job).length > 0) return false;
  const { failures } = await testTree(next, signal);
  if (failures.length === 0) return true;
  const before = await testTree(tree, signal);
  return failures.every((name) => before.failures.includes(name));
}
