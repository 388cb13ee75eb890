import { sourcesOf, withImport } from "../code/module.ts";
import { parse, receiverOf, splice, type Syntax, textOf, walk } from "../code/syntax.ts";
import type { Tree } from "../code/tree.ts";
import { edited, pathsOf, perModule, type Rule, type Spot } from "./rule.ts";

const HOME = "src/present.ts";
const CODE = `/** The value, or an error that says what is missing. */
export function present<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error("There is no " + what + ".");
  return value;
}
`;

/** Replaces the unchecked `map.get(key)!` with a check that throws a descriptive error. */
export const nullCheck: Rule = {
  ...perModule(allSpots),
  reads: (tree, job) => [HOME, ...pathsOf(nullCheck, tree, job)],
  fix: (tree, job) =>
    new Map([[HOME, tree.get(HOME) ?? CODE], ...edited(nullCheck, tree, job, checked)]),
  brief:
    '`map.get(key)!` trusts that something is there. Use `present(map.get(key), "…")`, exported by src/present.ts, which throws an Error that says what is missing; make that module if it is not there.',
  title: ({ subject }) => `check for what is missing in ${subject}`,
};

function allSpots(tree: Tree): Spot[] {
  return sourcesOf(tree).flatMap(([path, text]) =>
    trusting(text).map((node) => ({ path, key: textOf(text, node) })),
  );
}

function trusting(text: string): Syntax[] {
  const found: Syntax[] = [];
  walk(parse(text), (node) => {
    if (node.type !== "TSNonNullExpression") return;
    if (receiverOf(node["expression"] as Syntax, "get")) found.push(node);
  });
  return found;
}

function checked(text: string, path: string): string {
  const splices = trusting(text).map((node) => {
    const call = node["expression"] as Syntax;
    const map = textOf(text, receiverOf(call, "get")!);
    const { start, end } = node;
    return { start, end, text: `present(${textOf(text, call)}, "such entry in ${map}")` };
  });
  return withImport(path, splice(text, splices), "present", HOME);
}
