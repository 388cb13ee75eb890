import { mkdtempDisposableSync, readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { backUpMesh } from "../backup/back-up.ts";
import { NewFolder, readManifest } from "../backup/folder.ts";
import { restoreMesh } from "../backup/restore.ts";

const meshes = useMeshes();
const NEWER = {
  code: "INCOMPATIBLE_BROKER",
  details: "newer mesh",
  message: expect.stringMatching(/stored in version 3, .* up to 2\. Upgrade Plexus/),
};

const access = () => ({ servers: [meshes.broker.url], timeoutMs: 5_000 });
const streamOf = (bucket: string) => `KV_${meshes.name}-${bucket}`;
const streams = async () => (await jetstreamManager(await meshes.nats())).streams;

async function versionOf(bucket: string): Promise<string | undefined> {
  const { config } = await (await streams()).info(streamOf(bucket));
  return config.metadata?.["plexus.version"];
}

async function setMetadata(bucket: string, metadata: Record<string, string>): Promise<void> {
  await (await streams()).update(streamOf(bucket), { metadata });
}

async function createMesh(): Promise<void> {
  await (await meshes.join()).close();
}

test("a new mesh stores version 2, and a restored one has it too", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-version-"));
  await createMesh();
  expect([await versionOf("leases"), await versionOf("registry")]).toEqual(["2", "2"]);

  await backUpMesh(meshes.name, folder.path, access());
  await (await streams()).delete(streamOf("leases"));
  await restoreMesh(folder.path, access());
  expect(await versionOf("leases")).toBe("2");
});

test("connect refuses a newer mesh, and creates no registry after the broker's restart", async () => {
  await createMesh();
  for (const bucket of ["leases", "registry"]) await setMetadata(bucket, { "plexus.version": "3" });
  await expect(meshes.join()).rejects.toMatchObject(NEWER);

  await meshes.broker.restart();
  await expect(meshes.join()).rejects.toMatchObject(NEWER);
  await expect(versionOf("registry")).rejects.toThrow("stream not found");
});

test("a registry without a version hides no newer mesh", async () => {
  await createMesh();
  await setMetadata("registry", {});
  await setMetadata("leases", { "plexus.version": "3" });
  await expect(meshes.join()).rejects.toMatchObject(NEWER);
});

test("a newer mesh is neither backed up nor restored, and nothing is written", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-version-"));
  const [first, second] = [join(folder.path, "first"), join(folder.path, "second")];
  await createMesh();
  await backUpMesh(meshes.name, first, access());
  await setMetadata("leases", { "plexus.version": "3" });
  await expect(backUpMesh(meshes.name, second, access())).rejects.toMatchObject(NEWER);
  expect(readdirSync(folder.path)).toEqual(["first"]);

  const manifest = await readManifest(first);
  for (const { config } of manifest.streams) config.metadata = { "plexus.version": "3" };
  await (await NewFolder.make(second)).finish(manifest);
  await (await streams()).delete(streamOf("leases"));
  await expect(restoreMesh(second, access())).rejects.toMatchObject({
    code: "INVALID_INPUT",
    message: expect.stringContaining("its mesh has version 3"),
  });
  await expect(versionOf("leases")).rejects.toThrow("stream not found");
});
