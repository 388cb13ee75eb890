import { inFolder } from "../code/folder.ts";
import { functionsOf, listsOf, sourcesOf, tidy, withImport } from "../code/module.ts";
import { runNode } from "../code/run-tests.ts";
import { namesIn, type Syntax } from "../code/syntax.ts";
import { resolveImport, type Tree } from "../code/tree.ts";
import { pathsOf, perModule, type Rule, type Spot, testOf } from "./rule.ts";

/** Sample arguments, keyed by parameter type. */
const SAMPLES: Readonly<Record<string, string>> = {
  TSNumberKeyword: "7",
  TSStringKeyword: '"12345"',
  TSBooleanKeyword: "true",
};
const HEAD = 'import assert from "node:assert/strict";\nimport { test } from "node:test";\n';

/** Source of a helper that prints a value as JSON, or an empty line if JSON cannot represent the value (such as NaN). */
const PRINT = `import { isDeepStrictEqual } from "node:util";
function print(value: unknown): void {
  const text = JSON.stringify(value) ?? "";
  console.log(text !== "" && isDeepStrictEqual(JSON.parse(text), value) ? text : "");
}
`;

/**
 * Writes characterization tests for untested exported functions: runs each function and records its result as the expected value. Each test
 * therefore depends on the version of the code that was read.
 */
export const test: Rule = {
  ...perModule(allSpots),
  reads(tree, job) {
    const paths = pathsOf(test, tree, job);
    return [
      ...new Set([testOf(job.subject), ...paths.flatMap((path) => dependencies(tree, path))]),
    ];
  },
  async fix(tree, job, signal) {
    const path = testOf(job.subject);
    const results = await run(tree, test.spots(tree, job), signal);
    let text = tree.get(path) ?? HEAD;
    for (const { path: home, key, call, result } of results) {
      text = withImport(path, text, key, home);
      text += `\ntest("${key} gives what it gave", () => {\n  assert.deepEqual(${call}, ${result});\n});\n`;
    }
    return new Map([[path, tidy(text)]]);
  },
  brief:
    "These exported functions have no test. Write tests with node:test and node:assert/strict that import each of them and pass.",
  title: ({ subject }) => `test what is untested of ${subject}`,
};

/** Exported functions that take plain values and that no test imports. */
function allSpots(tree: Tree): Spot[] {
  const tests = [...tree].filter(([path]) => path.startsWith("test/"));
  return sourcesOf(tree).flatMap(([path, text]) =>
    functionsOf(text)
      .filter(({ node, isExported }) => isExported && callOf("", node) !== undefined)
      .filter(({ name }) => tests.every(([, code]) => namesIn(code, name).length === 0))
      .map(({ name }) => ({ path, key: name })),
  );
}

/** Builds a call with sample arguments. Returns undefined if a parameter's type has no sample. */
function callOf(name: string, node: Syntax): string | undefined {
  const samples = (node["params"] as Syntax[]).map((param) => {
    const annotation = param["typeAnnotation"] as Syntax | undefined;
    return SAMPLES[(annotation?.["typeAnnotation"] as Syntax | undefined)?.type ?? ""];
  });
  return samples.includes(undefined) ? undefined : `${name}(${samples.join(", ")})`;
}

async function run(
  tree: Tree,
  spots: readonly Spot[],
  signal: AbortSignal,
): Promise<(Spot & { call: string; result: string })[]> {
  const calls = spots.map(({ path, key }) => {
    const { node } = functionsOf(tree.get(path)!).find(({ name }) => name === key)!;
    return { path, key, call: callOf(key, node)! };
  });
  const script = calls
    .map(
      ({ path, key, call }) => `{ const { ${key} } = await import("./${path}"); print(${call}); }`,
    )
    .join("\n");
  const out = await inFolder(
    new Map([...tree, ["run.ts", PRINT + script]]),
    (folder) => runNode(["--no-warnings", "run.ts"], folder, signal), // a warning would be read as a result
  );
  const results = out.split("\n");
  return calls.flatMap((one, index) => {
    const result = results[index] ?? "";
    return result === "" ? [] : [{ ...one, result }];
  });
}

/** Returns a module and its transitive runtime imports. */
function dependencies(tree: Tree, path: string, found = new Set<string>()): string[] {
  if (found.has(path)) return [];
  found.add(path);
  for (const { from, kind } of listsOf(tree.get(path) ?? "")) {
    if (kind !== "import type") dependencies(tree, resolveImport(path, from), found);
  }
  return [...found];
}
