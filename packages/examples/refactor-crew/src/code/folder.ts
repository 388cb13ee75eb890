import { mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { Tree } from "./tree.ts";

/** Writes a tree into a folder. */
export async function writeTree(folder: string, tree: Tree): Promise<void> {
  const folders = new Set([...tree.keys()].map((path) => dirname(join(folder, path))));
  await Promise.all([...folders].map((one) => mkdir(one, { recursive: true })));
  await Promise.all([...tree].map(([path, text]) => writeFile(join(folder, path), text)));
}

/** Writes a tree into a temporary folder, runs `work` there and deletes the folder. */
export async function inFolder<T>(tree: Tree, work: (folder: string) => Promise<T>): Promise<T> {
  await using folder = await mkdtempDisposable(join(tmpdir(), "plexus-crew-"));
  await writeTree(folder.path, tree);
  return await work(folder.path);
}
