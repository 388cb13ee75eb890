import { functionsOf, importersOf, sourcesOf, withoutFunctions } from "../code/module.ts";
import { namesIn } from "../code/syntax.ts";
import type { Tree } from "../code/tree.ts";
import { pathsOf, perModule, type Rule, type Spot, testOf } from "./rule.ts";

/** Removes unused exported functions. Imports and helpers that become unused are left for the reviewer to find. */
export const deadExport: Rule = {
  ...perModule(allSpots),
  reads(tree, job) {
    const paths = pathsOf(deadExport, tree, job);
    // An importer might start using the function. So might the module's test file, even if that file does not exist yet.
    const others = paths.flatMap((path) => [...importersOf(tree, path), testOf(path)]);
    return [...new Set([...paths, ...others])];
  },
  fix(tree, job) {
    const changes = new Map<string, string>();
    for (const { path, key } of deadExport.spots(tree, job)) {
      changes.set(path, withoutFunctions(changes.get(path) ?? tree.get(path)!, [key]));
    }
    return changes;
  },
  brief: "Nobody uses these exported functions. Remove them with their comments.",
  title: ({ subject }) => `remove dead exports of ${subject}`,
};

function allSpots(tree: Tree): Spot[] {
  return sourcesOf(tree).flatMap(([path, text]) =>
    functionsOf(text)
      .filter(({ name, isExported }) => isExported && !isUsed(tree, name))
      .map(({ name }) => ({ path, key: name })),
  );
}

/** Whether the name occurs anywhere besides its declaration. */
function isUsed(tree: Tree, name: string): boolean {
  let times = 0;
  for (const [path, text] of tree) if (path.endsWith(".ts")) times += namesIn(text, name).length;
  return times > 1;
}
