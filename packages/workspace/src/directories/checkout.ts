import { randomBytes } from "node:crypto";
import {
  lstat,
  mkdir,
  readFile,
  readdir,
  rename,
  rmdir,
  unlink,
  writeFile,
} from "node:fs/promises";
import { dirname, join, relative, sep } from "node:path";
import { CHECKOUT_FOLDER, MeshError, mapConcurrently, tryParseJson } from "@plexus/core";
import { z } from "zod";
import { nameOf } from "../base/content-name.ts";
import type { WorkspaceTree } from "../base/files.ts";
import { CONCURRENCY } from "../base/concurrency.ts";

/** The record of a workspace's files in a directory: each file's hash, and the workspace version that it came from. */
export interface CheckoutRecord {
  readonly workspace: string;
  readonly files: Record<string, { readonly hash: string; readonly version: number }>;
}

/** The operation that wrote a record. A file that only an import has recorded is the user's, so checkouts leave it alone. */
export type RecordedBy = "checkout" | "import";

/** The result of a checkout. */
export interface CheckoutReport {
  readonly version: number;
  readonly written: readonly string[];
  readonly removed: readonly string[];
  readonly unchanged: number;
}

const DIRECTORY = "directory";
const Recorded = z.object({
  workspace: z.string(),
  files: z.record(
    z.string(),
    z.object({ hash: z.string(), version: z.number().int().nonnegative() }),
  ),
});

/**
 * Writes a version of a workspace into a directory. Locally changed files, and files in the way, are overwritten only with `force`. Never
 * removes a file that an earlier checkout did not write, even from a folder that is in a file's way. Rejects before writing anything: with
 * `CONFLICT`, naming those files, or with `INVALID_INPUT` if a path leads through a symbolic link.
 */
export async function checkoutTree(
  workspace: string,
  tree: WorkspaceTree,
  directory: string,
  { force = false }: { readonly force?: boolean } = {},
): Promise<CheckoutReport> {
  const before = await readRecord(directory, "checkout");
  if (before && before.workspace !== workspace && !force) {
    throw new MeshError("CONFLICT", `${directory} holds workspace ${before.workspace}.`, {
      retryable: false,
    });
  }
  const wanted = await tree.list();
  const owned = before?.files ?? {};
  const keep = new Set(wanted.map(({ path }) => path));
  const gone = Object.keys(owned).filter((path) => !keep.has(path));
  const written: string[] = [];
  const removed: string[] = [];
  const dirty: string[] = [];
  const leaving = new Set(gone);
  await mapConcurrently(wanted, CONCURRENCY, async ({ path, hash }) => {
    const file = await checkInside(directory, path);
    if (file !== undefined && !leaving.has(file)) dirty.push(file);
    const there = file === undefined ? await hashOf(directory, path) : undefined;
    if (there === hash) return;
    written.push(path);
    if (there === DIRECTORY) {
      const strangers = (await filesBelow(directory, path)).filter((one) => !leaving.has(one));
      if (strangers.length > 0) throw dirtyError(directory, strangers);
    } else if (there !== undefined && there !== owned[path]?.hash) dirty.push(path);
  });
  await mapConcurrently(gone, CONCURRENCY, async (path) => {
    await checkInside(directory, path);
    const there = await hashOf(directory, path);
    if (there === undefined) return;
    if (there !== owned[path]?.hash) dirty.push(path);
    removed.push(path);
  });
  if (dirty.length > 0 && !force) throw dirtyError(directory, dirty);
  // `remove` also deletes the directories that become empty.
  for (const path of removed.toSorted()) await remove(directory, path);
  await mapConcurrently(written, CONCURRENCY, async (path) =>
    writeSafely(directory, path, (await tree.read(path)).bytes),
  );
  const { version } = tree;
  const files = Object.fromEntries(wanted.map(({ path, hash }) => [path, { hash, version }]));
  await writeRecord(directory, "checkout", { workspace, files });
  return {
    version,
    written: written.toSorted(),
    removed: removed.toSorted(),
    unchanged: wanted.length - written.length,
  };
}

/** Reads the record of an earlier checkout or import. Undefined if there is none. */
export async function readRecord(
  directory: string,
  by: RecordedBy,
): Promise<CheckoutRecord | undefined> {
  await checkInside(directory, join(CHECKOUT_FOLDER, `${by}.json`));
  const file = join(directory, CHECKOUT_FOLDER, `${by}.json`);
  let text: string;
  try {
    text = await readFile(file, "utf8");
  } catch {
    return undefined;
  }
  const parsed = Recorded.safeParse(tryParseJson(text));
  if (parsed.success) return parsed.data;
  throw new MeshError("INVALID_INPUT", `${file} cannot be read. Remove it to begin anew.`);
}

/** Writes the record of the files in a directory. */
export async function writeRecord(
  directory: string,
  by: RecordedBy,
  record: CheckoutRecord,
): Promise<void> {
  const text = `${JSON.stringify(record, undefined, 1)}\n`;
  await writeSafely(directory, join(CHECKOUT_FOLDER, ".gitignore"), Buffer.from("*\n")); // the record is local
  await writeSafely(directory, join(CHECKOUT_FOLDER, `${by}.json`), Buffer.from(text));
}

/** The hash of a file on disk, or undefined if it is missing. Directories and special files get a marker that matches no hash. */
async function hashOf(directory: string, path: string): Promise<string | undefined> {
  const file = join(directory, path);
  try {
    const there = await lstat(file);
    if (there.isDirectory()) return DIRECTORY;
    if (!there.isFile()) return "something else";
    return nameOf(await readFile(file)).hash;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") return undefined;
    throw error;
  }
}

/** Every file below a folder, by its path from the directory. */
async function filesBelow(directory: string, folder: string): Promise<string[]> {
  const entries = await readdir(join(directory, folder), { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => !entry.isDirectory())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)).replaceAll(sep, "/"));
}

/**
 * Throws `INVALID_INPUT` if a parent directory of the path is a symbolic link, which could lead anywhere. Returns a parent path that exists
 * but is not a directory, if there is one.
 */
async function checkInside(directory: string, path: string): Promise<string | undefined> {
  let found: string | undefined;
  for (let folder = dirname(path); folder !== "."; folder = dirname(folder)) {
    const there = await lstat(join(directory, folder)).catch(() => undefined);
    if (there?.isSymbolicLink()) {
      throw new MeshError(
        "INVALID_INPUT",
        `${join(directory, folder)} is a symbolic link, so ${path} is not written.`,
      );
    }
    if (there?.isDirectory() === false) found = folder;
  }
  return found;
}

/** Writes a temporary file and renames it, so that readers never see half a file, and a symbolic link is replaced, not followed. */
async function writeSafely(directory: string, path: string, bytes: Uint8Array): Promise<void> {
  const file = join(directory, path);
  const scratch = join(directory, CHECKOUT_FOLDER, `new-${randomBytes(6).toString("hex")}`);
  await mkdir(dirname(scratch), { recursive: true });
  await clearTheWay(directory, path);
  await mkdir(dirname(file), { recursive: true });
  await writeFile(scratch, bytes);
  await rename(scratch, file);
}

/** Removes a file where a directory is needed, and an empty directory where the file goes. These arise from `force` or removals. */
async function clearTheWay(directory: string, path: string): Promise<void> {
  const names = path.split("/");
  for (let n = 1; n < names.length; n++) {
    const folder = join(directory, ...names.slice(0, n));
    const there = await lstat(folder).catch(() => undefined);
    if (there?.isFile()) await unlink(folder);
  }
  const file = join(directory, path);
  const there = await lstat(file).catch(() => undefined);
  if (there?.isDirectory()) await rmdir(file);
}

async function remove(directory: string, path: string): Promise<void> {
  await unlink(join(directory, path)).catch(() => undefined);
  for (let folder = dirname(path); folder !== "."; folder = dirname(folder)) {
    // Remove each parent directory that has become empty.
    const left = await readdir(join(directory, folder)).catch(() => ["?"]);
    if (left.length > 0) return;
    await rmdir(join(directory, folder));
  }
}

function dirtyError(directory: string, paths: string[]): MeshError {
  const some = paths.toSorted().slice(0, 5).join(", ");
  const text = `${paths.length} files in ${directory} are not as they were checked out, or in the way: ${some}. Forced, they are overwritten.`;
  return new MeshError("CONFLICT", text, {
    retryable: false,
    details: { paths: paths.toSorted() },
  });
}
