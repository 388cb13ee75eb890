import { posix } from "node:path";

/** A snapshot of a project: file contents keyed by path, such as `src/cart.ts`. */
export type Tree = ReadonlyMap<string, string>;

/** File changes keyed by path: the new text, or null to delete the file. */
export type Changes = ReadonlyMap<string, string | null>;

/** Returns a copy of the tree with the changes applied. */
export function changed(tree: Tree, changes: Changes): Tree {
  const next = new Map(tree);
  for (const [path, text] of changes) {
    if (text === null) next.delete(path);
    else next.set(path, text);
  }
  return next;
}

/** Resolves a relative specifier such as `./x.ts`, imported by the module `from`, to a project path. */
export function resolveImport(from: string, specifier: string): string {
  return posix.join("/", posix.dirname(from), specifier).slice(1);
}

/** Returns the specifier with which the module `from` imports the module `to`, such as `../src/x.ts`. */
export function importPath(from: string, to: string): string {
  const path = posix.relative(`/${posix.dirname(from)}`, `/${to}`);
  return path.startsWith("../") ? path : `./${path}`;
}
