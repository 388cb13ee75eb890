import { functionsOf, listsOf, tidy, withLists, withoutFunctions } from "../code/module.ts";
import { namesIn } from "../code/syntax.ts";
import type { Tree } from "../code/tree.ts";
import { perFile, type Rule, type Spot } from "./rule.ts";

/** Removes imports and local helpers that nothing in their module uses any more. */
export const unusedImport: Rule = {
  ...perFile(unused),
  fix: (tree, { subject }) => new Map([[subject, withoutUnused(tree.get(subject)!)]]),
  brief: "Remove these imports and local functions, which nothing in the module uses.",
  title: ({ subject }) => `remove what ${subject} no longer uses`,
};

/** Removes unused helpers and imports from a module's text. */
export function withoutUnused(text: string): string {
  const rest = withoutFunctions(text, unusedHelpers(text));
  const lists = listsOf(rest).map((list) => ({
    at: list,
    list: {
      ...list,
      names: list.names.filter((name) => list.kind === "export" || isUsed(rest, name)),
    },
  }));
  return tidy(withLists(rest, lists));
}

function unused(tree: Tree, path: string): Spot[] {
  const text = path.endsWith(".ts") ? tree.get(path) : undefined;
  if (text === undefined) return [];
  const imported = listsOf(text).flatMap(({ kind, names }) => (kind === "export" ? [] : names));
  const names = [...imported.filter((name) => !isUsed(text, name)), ...unusedHelpers(text)];
  return names.map((key) => ({ path, key }));
}

function unusedHelpers(text: string): string[] {
  return functionsOf(text)
    .filter(({ name, isExported }) => !isExported && !isUsed(text, name))
    .map(({ name }) => name);
}

/** Whether the name occurs in the module besides its declaration. */
function isUsed(text: string, name: string): boolean {
  return namesIn(text, name).length > 1;
}
