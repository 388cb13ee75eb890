import { existsSync, readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";

const PACKAGES = "packages";
/** Holds packages, and is none. */
const EXAMPLES = "examples";

function foldersIn(folder: string): [string, string][] {
  return existsSync(folder) ? readdirSync(folder).map((name) => [name, join(folder, name)]) : [];
}

/**
 * The folders of all npm packages, by name: those in `packages` and in `packages/examples`.
 * @param root of a clone or a build; default: this clone
 */
export function packageFolders(
  root: string = join(import.meta.dirname, "..", ".."),
): Map<string, string> {
  const all = [...foldersIn(join(root, PACKAGES)), ...foldersIn(join(root, PACKAGES, EXAMPLES))];
  return new Map(all.filter(([, folder]) => existsSync(join(folder, "package.json"))));
}

const FOLDERS = packageFolders();

export function sourceFolder(packageName: string): string {
  return join(FOLDERS.get(packageName)!, "src");
}

export interface Import {
  /** The importing file, relative to the package's `src`. */
  readonly file: string;
  readonly specifier: string;
}

/** Every node with the nodes that it points to. */
export type Graph = ReadonlyMap<string, readonly string[]>;

/** The sources of a package without its tests, relative to `src`. */
export function sourcesOf(packageName: string): string[] {
  return readdirSync(sourceFolder(packageName), { recursive: true, encoding: "utf8" })
    .filter((name) => /\.tsx?$/.test(name) && !name.endsWith(".test.ts"))
    .toSorted();
}

/** All imports in a package's sources, those of types included. */
export function importsOf(packageName: string): Import[] {
  return sourcesOf(packageName).flatMap((file) => {
    const text = readFileSync(join(sourceFolder(packageName), file), "utf8");
    const code = text.replaceAll(/^ *\* .*/gm, ""); // examples in docstrings import, too
    // The record of the running work names the types of all that it carries, and loads none of them.
    const isAmbient = packageName === "core" && file.startsWith("base/ambient/");
    const loaded = isAmbient ? code.replaceAll(/^import type [^;]*;/gm, "") : code;
    const found = loaded.matchAll(/(?:\bfrom\s+|\bimport(?:\s*\(\s*|\s+))"([^"]+)"/g);
    return [...found].map((match) => ({ file, specifier: match[1]! }));
  });
}

/** The package that an import names: `@plexus/cli` of `@plexus/cli/demo`. */
export function packageOf(specifier: string): string {
  return specifier
    .split("/")
    .slice(0, specifier.startsWith("@") ? 2 : 1)
    .join("/");
}

/** The file that a relative import names, relative to `src`. */
export function targetOf({ file, specifier }: Import): string {
  return join(dirname(file), specifier);
}

/** Which files of a package import which others of it. */
export function fileGraph(packageName: string): Graph {
  const graph = new Map<string, string[]>(sourcesOf(packageName).map((file) => [file, []]));
  for (const found of importsOf(packageName)) {
    const target = targetOf(found);
    // Sources may hold code as text, whose imports are not theirs.
    if (found.specifier.startsWith(".") && graph.has(target)) graph.get(found.file)!.push(target);
  }
  return graph;
}

/** The nodes that reach themselves, in groups that reach each other: Tarjan's strongly connected components. */
export function circlesIn(graph: Graph): string[][] {
  const circles: string[][] = [];
  const order = new Map<string, number>();
  const stack: string[] = [];
  /** Returns the earliest node still on the stack that `node` reaches. */
  const visit = (node: string): number => {
    const own = order.size;
    let earliest = own;
    order.set(node, own);
    stack.push(node);
    const next = graph.get(node) ?? [];
    for (const target of next) {
      const seen = order.get(target);
      if (seen === undefined) earliest = Math.min(earliest, visit(target));
      else if (stack.includes(target)) earliest = Math.min(earliest, seen);
    }
    if (earliest === own) {
      const group = stack.splice(stack.indexOf(node));
      if (group.length > 1 || next.includes(node)) circles.push(group.toSorted());
    }
    return earliest;
  };
  for (const node of graph.keys()) if (!order.has(node)) visit(node);
  return circles;
}
