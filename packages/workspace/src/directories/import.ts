import { lstat, readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { CHECKOUT_FOLDER, MeshError, mapConcurrently, normalizePath, quote } from "@plexus/core";
import { baseIn, keepBase } from "./checkout-base.ts";
import type { CommitOptions } from "../client/committer.ts";
import { MAX_CONTENT, nameOf } from "../base/content-name.ts";
import { filesInWorkTree, isWorkTree } from "./git.ts";
import { CONCURRENCY } from "../base/concurrency.ts";
import type { Workspace } from "../client/workspace.ts";

/** Options of {@link importTree}. */
export interface ImportOptions extends Pick<
  CommitOptions,
  "message" | "resolve" | "signal" | "onConflict"
> {
  /** Also removes workspace files that the directory lacks. Files that a checkout or import has recorded are removed in any case. */
  readonly prune?: boolean;
}

/** The result of an import. */
export interface ImportReport {
  /** The version of the import's last commit, or the workspace's current version if nothing had changed. */
  readonly version: number;
  readonly commits: number;
  readonly written: readonly string[];
  readonly removed: readonly string[];
}

const FILES_PER_COMMIT = 1_000;
const MAX_NAMED = 20; // files that an error names

/**
 * Commits the changes in a directory. In a git work tree, files that git ignores are skipped. A file that a checkout, export or earlier
 * import has recorded is based on that version. Other files have no base, so they never overwrite a file that differs. More than 1,000
 * files become several commits. Rejects with `INVALID_INPUT` for symbolic links and for paths that a workspace cannot hold, and with
 * `CONFLICT` like any commit.
 */
export async function importTree(
  repo: Workspace,
  directory: string,
  { prune = false, ...options }: ImportOptions = {},
): Promise<ImportReport> {
  const isGit = await isWorkTree(directory);
  const head = await repo.at();
  const based = await baseIn(repo, directory, head.version, isGit);
  const own = based.files;
  const known = new Map((await head.list()).map(({ path, hash }) => [path, hash]));
  const names = isGit ? await filesInWorkTree(directory) : await walk(directory);
  const found = await assertFiles(directory, names);
  const hashes = new Map<string, string>();
  await mapConcurrently([...found], CONCURRENCY, async ([path, name]) => {
    hashes.set(path, nameOf(await readFile(join(directory, name))).hash);
  });
  const written = [...hashes].filter(([path, hash]) => {
    return known.get(path) !== hash && own[path]?.hash !== hash;
  });
  const missing = Object.keys(own).filter((path) => !found.has(path) && known.has(path));
  const surplus = prune ? [...known.keys()].filter((path) => !found.has(path)) : [];
  const removed = [...new Set([...missing, ...surplus])];
  const changes = [...written.map(([path]) => path), ...removed].toSorted();
  const files = { ...own };
  for (const [path, hash] of hashes) {
    if (known.get(path) === hash) files[path] = { hash, version: head.version };
  }
  let version = head.version;
  let commits = 0;
  for (let at = 0; at < changes.length; at += FILES_PER_COMMIT) {
    const part = changes.slice(at, at + FILES_PER_COMMIT);
    const base = (path: string): number => {
      const seen = own[path]?.version;
      if (seen !== undefined) return seen;
      return prune && !found.has(path) ? head.version : 0;
    };
    const message = options.message ?? `import ${directory}`;
    const result = await repo.writeAll(
      part.map((path) => ({ path, base: base(path) })),
      async (path) => {
        const name = found.get(path);
        return name === undefined ? undefined : readFile(join(directory, name));
      },
      { ...options, message },
    );
    ({ version } = result);
    commits++;
    const clashed = new Set(
      result.conflicts.flatMap(({ clashes }) => clashes.map(({ path }) => path)),
    );
    for (const path of part) {
      const hash = hashes.get(path);
      if (clashed.has(path)) continue; // the resolved content may differ from the file on disk
      if (hash === undefined) delete files[path];
      else files[path] = { hash, version };
    }
    // Save the files' base versions after each commit, in case a later commit of this import is rejected.
    await keepBase(repo, directory, { ...based, files });
  }
  if (commits === 0) await keepBase(repo, directory, { ...based, files });
  return {
    version,
    commits,
    written: written.map(([path]) => path).toSorted(),
    removed: removed.toSorted(),
  };
}

/** Lists all files below a directory by relative path, except `.git` and the checkout's own folder. */
async function walk(directory: string): Promise<string[]> {
  const files: string[] = [];
  const visit = async (folder: string): Promise<void> => {
    const entries = await readdir(join(directory, folder), { withFileTypes: true });
    for (const entry of entries) {
      if (entry.name === ".git" || (folder === "" && entry.name === CHECKOUT_FOLDER)) continue;
      const path = folder === "" ? entry.name : `${folder}/${entry.name}`;
      if (entry.isDirectory()) await visit(path);
      else files.push(path);
    }
  };
  await visit("");
  return files;
}

/** Maps workspace paths to file names. Throws `INVALID_INPUT`, listing the files that cannot be imported, such as symbolic links. */
async function assertFiles(
  directory: string,
  names: readonly string[],
): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  const refused: string[] = [];
  await mapConcurrently(names, CONCURRENCY, async (name) => {
    try {
      const there = await lstat(join(directory, name));
      if (!there.isFile()) {
        const what = there.isSymbolicLink() ? "a symbolic link" : "no ordinary file";
        throw new Error(`${quote(name)} is ${what}`);
      }
      if (there.size > MAX_CONTENT) {
        throw new Error(`${quote(name)} has ${there.size} bytes, more than ${MAX_CONTENT}`);
      }
      const path = normalizePath(name);
      if (found.has(path)) throw new Error(`${quote(path)} is there twice, in two normal forms`);
      found.set(path, name);
    } catch (error) {
      refused.push((error as Error).message.replace(/\.$/, ""));
    }
  });
  if (refused.length === 0) return found;
  const more = refused.length > MAX_NAMED ? `; and ${refused.length - MAX_NAMED} more` : "";
  const text = `Nothing is imported of ${directory}: ${refused.toSorted().slice(0, MAX_NAMED).join("; ")}${more}.`;
  throw new MeshError("INVALID_INPUT", text);
}
