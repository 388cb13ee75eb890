import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { agent, createSubjects, sleep, topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../test/support/mesh.ts";
import { Session } from "./session.ts";
import { backUpMesh } from "./transport/backup/back-up.ts";
import { restoreMesh } from "./transport/backup/restore.ts";
import { eraseMesh } from "./transport/streams/erase-mesh.ts";

const meshes = useMeshes();
const Echo = agent("echo", { capabilities: { say: { input: z.string(), output: z.string() } } });
const News = topic("news", { schema: z.string(), durable: true });
const inspecting = { absent: () => undefined };
const OLDER_HOST = {
  code: "CONFLICT",
  message: expect.stringMatching(/process 17600 on vm.* 0\.10\.0 or older.*Drain and stop/),
};

/** The registry record of a host of 0.10.0, without most of its features. */
const RECORD = {
  agent: "account",
  instance: "old-70k8jr-1",
  name: "old",
  version: "0.0.0",
  capabilities: ["move", "read"],
  weight: 1,
  concurrency: 128,
  host: "vm",
  pid: 17_600,
  startedAt: 1_799_555_102_216,
  features: ["retry-steps", "exact-effects", "unconfirmed-tasks"],
  obeysHalts: true,
  obeysPauses: true,
  takesParts: true,
};

const access = () => ({ servers: [meshes.broker.url], timeoutMs: 5_000 });
const streamOf = (bucket: string) => `KV_${meshes.name}-${bucket}`;
const streams = async () => (await jetstreamManager(await meshes.nats())).streams;

/** The versions of the lease bucket and the registry. */
async function versions(): Promise<(string | undefined)[]> {
  const all = await Array.fromAsync((await streams()).list());
  return ["leases", "registry"].map(
    (bucket) =>
      all.find(({ config }) => config.name === streamOf(bucket))?.config.metadata?.[
        "plexus.version"
      ],
  );
}

async function setVersionOne(...buckets: string[]): Promise<void> {
  const metadata = { "plexus.version": "1", kept: "yes" };
  for (const bucket of buckets) await (await streams()).update(streamOf(bucket), { metadata });
}

async function createOlderMesh({ hasLeases = true } = {}): Promise<void> {
  await using mesh = await meshes.join();
  await mesh.publish(News, "kept");
  await setVersionOne("leases", "registry");
  if (!hasLeases) await (await streams()).delete(streamOf("leases"));
}

/** Registers a host that is too busy to answer. Closing its connection is its death. */
async function registerOlderHost(record: object = RECORD) {
  const nats = await meshes.nats();
  nats.subscribe(createSubjects(meshes.name).control(RECORD.instance));
  const key = `$KV.${meshes.name}-registry.account.${RECORD.instance}`;
  await nats.request(key, JSON.stringify(record));
  return nats;
}

describe("connect", () => {
  test.for([true, false])(
    "migrates a mesh for good, with a lease bucket: %s",
    async (hasLeases) => {
      await createOlderMesh({ hasLeases });
      await Promise.all([meshes.join(), meshes.join()].map(async (one) => (await one).close()));
      expect(await versions()).toEqual(["2", "2"]);
      const { config } = await (await streams()).info(streamOf("registry"));
      expect(config.metadata).toMatchObject({ kept: "yes" });
      await meshes.broker.restart();
      expect(await versions()).toEqual(["2", undefined]);
    },
  );

  test("finishes a migration that was interrupted between the two buckets", async () => {
    await meshes.join();
    await setVersionOne("registry");
    await meshes.join();
    expect(await versions()).toEqual(["2", "2"]);
  });

  test("refuses beside an older host, but not beside the record of a killed one", async () => {
    await createOlderMesh();
    const host = await registerOlderHost();
    await expect(meshes.join()).rejects.toMatchObject(OLDER_HOST);
    expect(await versions()).toEqual(["1", "1"]);

    await host.close();
    const mesh = await meshes.join();
    expect(mesh.agents.list("account")).toMatchObject([{ pid: RECORD.pid }]);
    expect(await versions()).toEqual(["2", "2"]);
  });

  test("waits for an older host to return after a restart of the broker", async () => {
    await createOlderMesh();
    await meshes.broker.restart();
    const joining = meshes.join().catch((error: unknown) => error);
    await sleep(500); // the longest pause before a host reconnects
    await expect.poll(() => registerOlderHost()).toBeDefined();
    expect(await joining).toMatchObject(OLDER_HOST);
    expect(await versions()).toEqual(["1", undefined]);
  });

  test("migrates beside a host without Plexus", async () => {
    await createOlderMesh();
    await registerOlderHost({ ...RECORD, features: undefined, obeysHalts: undefined });
    await meshes.join();
    expect(await versions()).toEqual(["2", "2"]);
  });
});

test("a connection that inspects migrates nothing, even by a lease, until it hosts", async () => {
  await createOlderMesh({ hasLeases: false });
  const mesh = await meshes.join(inspecting);
  await (await mesh.lease("door")).release();
  expect(await versions()).toEqual([undefined, "1"]);
  await mesh.host(Echo, { say: (text) => text });
  expect(await versions()).toEqual(["2", "2"]);
});

test("a replay and a backup run beside an older host, and migrate nothing", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-migration-"));
  await createOlderMesh();
  await registerOlderHost();
  const options = { servers: meshes.broker.url, mesh: meshes.name, http: false } as const;
  await (await Session.open(options, { onlyReads: true })).close();
  await backUpMesh(meshes.name, folder.path, access());
  expect(await versions()).toEqual(["1", "1"]);
});

test("a backup without a lease bucket does not take the version of the empty mesh that it replaces", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-migration-"));
  await createOlderMesh({ hasLeases: false });
  await backUpMesh(meshes.name, folder.path, access());
  await eraseMesh(meshes.name, access());
  await (await meshes.join()).close();
  await restoreMesh(folder.path, access());
  expect(await versions()).toEqual([undefined, undefined]);
  await meshes.join();
  expect(await versions()).toEqual(["2", "2"]);
});

describe("with hand-written permissions", () => {
  const deny = ["$JS.API.STREAM.UPDATE.>"];
  const users = [
    { user: "admin", password: "admin" },
    { user: "clerk", password: "clerk", permissions: { publish: { deny } } },
  ];
  const accounts = { APP: { jetstream: "enabled", users } };
  const guarded = useMeshes({ config: { accounts, no_auth_user: "admin" } });
  const joinAsClerk = () =>
    guarded.join({ servers: guarded.broker.url.replace("//", "//clerk:clerk@") });

  test("a user who may change no stream creates a mesh, but waits for an admin to migrate one", async () => {
    await joinAsClerk();
    const manager = await jetstreamManager(await guarded.nats());
    const leases = `KV_${guarded.name}-leases`;
    const { config } = await manager.streams.info(leases);
    expect(config.metadata).toMatchObject({ "plexus.version": "2" });

    await manager.streams.update(leases, { metadata: {} });
    await expect(joinAsClerk()).rejects.toMatchObject({
      code: "INCOMPATIBLE_BROKER",
      details: "older mesh",
      message: expect.stringContaining("plexus migrate"),
    });
    await guarded.join();
    await joinAsClerk();
  });
});

describe("in an account that limits its streams", () => {
  const users = [{ user: "app", password: "app" }];
  const accounts = { APP: { jetstream: { max_streams: 5 }, users } };
  const limited = useMeshes({ config: { accounts, no_auth_user: "app" } });

  test("the version takes no stream, and goes into the lease bucket when there is one", async () => {
    const mesh = await limited.join();
    const manager = await jetstreamManager(await limited.nats());
    const stated = async () =>
      (await Array.fromAsync(manager.streams.list())).map(
        ({ config }) => config.metadata?.["plexus.version"],
      );
    expect(await stated()).toEqual(["2"]);
    await (await mesh.lease("door")).release();
    expect(await stated()).toEqual(["2", "2"]);
  });
});
