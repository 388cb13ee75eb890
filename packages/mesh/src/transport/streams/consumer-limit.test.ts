import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { agent } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import { backUpMesh } from "../backup/back-up.ts";
import { restoreMesh } from "../backup/restore.ts";

const meshes = useMeshes({ config: { jetstream: { limits: { default_max_consumers: 3 } } } });
const echo = { input: z.number(), output: z.number(), durable: true } as const;
const clerk = (n: number) => agent(`clerk-${n}`, { capabilities: { echo } });

async function hostAndSubmit(n: number): Promise<number> {
  const mesh = await meshes.join();
  await mesh.host(clerk(n), { echo: (value) => value });
  return (await mesh.submit(clerk(n), "echo", n)).result();
}

test("the broker's default limit of consumers refuses no process and no agent", async () => {
  expect(await Promise.all(upTo(5).map(hostAndSubmit))).toEqual(upTo(5));
});

test("streams without a limit of consumers get one, and an operator's limit stays", async () => {
  await hostAndSubmit(0);
  const { streams } = await jetstreamManager(await meshes.nats());
  const setLimit = (name: string, max_consumers: number) =>
    streams.update(name, { max_consumers } as object);
  await setLimit(`KV_${meshes.name}-registry`, -1);
  await setLimit(`${meshes.name}-tasks`, -1);
  await setLimit(`${meshes.name}-results`, 7);
  for (const n of [1, 2, 3, 4]) expect(await hostAndSubmit(n)).toBe(n);
  expect((await streams.info(`${meshes.name}-results`)).config.max_consumers).toBe(7);
});

test("a backup is restored into an account that allows fewer consumers", async () => {
  const source = await meshes.join();
  const { id } = await source.submit(clerk(0), "echo", 1);
  await source.close();
  await using folder = await mkdtempDisposable(join(tmpdir(), "plexus-backup-"));
  const backup = join(folder.path, "backup");
  await backUpMesh(meshes.name, backup, { servers: [meshes.broker.url], timeoutMs: 30_000 }, {});

  const account = { users: [{ user: "a", password: "a" }], jetstream: { max_consumers: 50 } };
  await using small = await startBroker({
    config: { accounts: { A: account }, no_auth_user: "a" },
  });
  await restoreMesh(backup, { servers: [small.url], timeoutMs: 30_000 }, {});
  await using mesh = await connect({
    servers: small.url,
    mesh: meshes.name,
    http: false,
    log: silent,
  });
  await mesh.host(clerk(0), { echo: (value) => value });
  expect(await mesh.tasks.get(id).result()).toBe(1);
});
