// Which tests `npm run check` runs. The rule reads imports, so a new test needs no entry anywhere.
import { existsSync, globSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";

const IMPORT =
  /^(?:import|export)\s(?!type\s)(?:([^;"]*?)\sfrom\s)?"([^"]+)"|\bimport\("([^"]+)"\)/gm;
/** A test can only get a broker, or run the build, by starting a process. */
const STARTS_PROCESSES = /^(?:node:child_process|testcontainers|playwright-core)$/;

interface Import {
  readonly names: readonly string[];
  readonly from: string;
}

/**
 * The test files that cannot start a process: nothing that they import, however indirectly, imports a way to.
 * Of a package of this repository, only the files behind the imported names count.
 * @param patterns globs relative to `root`, as the result is
 */
export function withoutBroker(root: string, patterns: readonly string[]): string[] {
  const known = new Map<string, readonly string[]>();
  const startsProcesses = (test: string): boolean => {
    const reached = new Set([test]);
    for (const module of reached) {
      if (STARTS_PROCESSES.test(module)) return true;
      if (!known.has(module)) known.set(module, importedBy(module, root));
      for (const next of known.get(module)!) reached.add(next);
    }
    return false;
  };
  return globSync([...patterns], { cwd: root, exclude: ["**/node_modules"] })
    .filter((test) => !startsProcesses(join(root, test)))
    .toSorted();
}

/**
 * True if these arguments of vitest certainly choose only tests that cannot start a process.
 * The value of an option counts as a further filter, which can only add files.
 */
export function choosesOnlyUnits(root: string, args: readonly string[]): boolean {
  const all = globSync("{packages,test}/**/*.test.ts", { cwd: root, exclude: ["**/node_modules"] });
  const filesOf = (arg: string): string[] => {
    const part = relative(root, resolve(root, arg.replace(/:\d+$/, ""))).toLowerCase();
    return all.filter((file) => file.toLowerCase().includes(part));
  };
  if (args.length === 0 || filesOf(args[0]!).length === 0) return false;
  const chosen = new Set(args.flatMap(filesOf));
  return withoutBroker(resolve(root), [...chosen]).length === chosen.size;
}

/** The paths of the repository's files that `file` imports, and the names of other modules. */
function importedBy(file: string, root: string): string[] {
  return importsOf(file).flatMap((found) => modulesBehind(found, file, root));
}

/** Follows names through the `index.ts` of packages, which may pass on those of another package. */
function modulesBehind({ names, from }: Import, file: string, root: string): string[] {
  if (from.startsWith(".")) return [resolve(dirname(file), from)];
  const index = join(root, "node_modules", from, "src", "index.ts");
  if (!from.startsWith("@plexus/") || !existsSync(index)) return [from];
  return importsOf(index).flatMap((exported) => {
    const wanted = exported.names.filter((name) => names.includes(name));
    if (wanted.length === 0) return [];
    return modulesBehind({ names: wanted, from: exported.from }, realpathSync(index), root);
  });
}

function importsOf(file: string): Import[] {
  // Not every path exists: the text of a program in a test has imports, too.
  if (!/\.(?:ts|mjs)$/.test(file) || !existsSync(file)) return [];
  return Array.from(readFileSync(file, "utf8").matchAll(IMPORT), ([, names, from, onDemand]) => ({
    names: names?.replaceAll(/\btype \w+|\bas\b/g, "").match(/\w+/g) ?? [],
    from: from ?? onDemand!,
  }));
}
