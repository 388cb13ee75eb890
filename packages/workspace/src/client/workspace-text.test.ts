import { mkdtemp, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { importTree } from "../index.ts";

const meshes = useMeshes();

test("a text is what stands in the file, or none: the process that writes it again changes nothing else", async () => {
  const mesh = await meshes.join();
  await mesh.hostWorkspaces();
  const repo = mesh.workspace("prices", { agent: "ada" });
  const marked = Buffer.from("\uFEFFZoë;1\r\n");
  await repo.write("marked.csv", marked);
  await repo.write("latin.csv", Buffer.from("Zoë;1\n", "latin1"));
  await repo.write("marked.csv", (await repo.read("marked.csv")).text);
  expect(Buffer.from((await repo.read("marked.csv")).bytes)).toEqual(marked);
  const latin = await repo.read("latin.csv");
  expect(() => latin.text).toThrow("latin.csv is no text in UTF-8");
  expect(latin.bytes).toHaveLength(6);
});

test("files that are too large are named, and nothing else is imported", async () => {
  const folder = await mkdtemp(join(tmpdir(), "plexus-large-"));
  try {
    const mesh = await meshes.join();
    await mesh.hostWorkspaces();
    const repo = mesh.workspace("films", { agent: "ada" });
    await writeFile(join(folder, "a.txt"), "a");
    await writeFile(join(folder, "film.mp4"), "");
    await truncate(join(folder, "film.mp4"), 2 ** 25 + 1);
    await expect(importTree(repo, folder)).rejects.toThrow(/"film.mp4" has 33554433 bytes/);
    expect(await repo.head()).toBe(0);
    const large = repo.write("film.mp4", new Uint8Array(2 ** 25 + 1));
    await expect(large).rejects.toThrow("film.mp4 has 33554433 bytes");
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("a patch that is empty, or no unified diff, is refused", async () => {
  const mesh = await meshes.join();
  await mesh.hostWorkspaces();
  const repo = mesh.workspace("prices", { agent: "ada" });
  await repo.write("a.txt", "old\n");
  for (const diff of ["", "-old\n+new\n"])
    await expect(repo.patch("a.txt", diff)).rejects.toThrow("is no unified diff");
  await repo.patch("a.txt", "--- a/a.txt\n+++ b/a.txt\n"); // the diff of two equal files
  await repo.patch("a.txt", "@@ -1 +1 @@\n-old\n+new\n");
  expect((await repo.read("a.txt")).text).toBe("new\n");
});
