import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AckPolicy, DeliverPolicy, RetentionPolicy, jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { role } from "@plexus/core";
import { startBroker, startCluster } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { plexus } from "../../../../test/support/cli.ts";
import { copiesAt } from "../../../../test/support/copies.ts";
import { gate, silent } from "../../../../test/support/mesh.ts";
import { Leases } from "../data/leases/leases.ts";
import { connect, type Mesh } from "../index.ts";
import { backUpMesh } from "../transport/backup/back-up.ts";
import { restoreMesh } from "../transport/backup/restore.ts";
import { AuditStore } from "../transport/stores/audit-store.ts";
import { replicated } from "../transport/streams/replicas.ts";
import { provision } from "../trust/roles/provision.ts";

const policy = { audit: "0s" } as const;
const STREAM = "plexus-audit";
const KEPT = ["one", "two", "three"];
const WHOLE = { notes: [...KEPT, "four"] as unknown[], intact: true, lost: 0 };

const joinAt = (servers: string) => connect({ servers, audit: true, http: false, log: silent });
const access = (url: string) => ({ servers: url.split(","), timeoutMs: 5_000 });

async function note(mesh: Mesh, targets: readonly string[]): Promise<void> {
  for (const target of targets) {
    mesh.audit.record({ action: "note", target });
    await mesh.audit.flush({ signal: AbortSignal.timeout(20_000) });
  }
}

async function notes(mesh: Mesh): Promise<unknown[]> {
  const all = await Array.fromAsync(mesh.audit.read({ action: "note" }));
  return all.map(({ target }) => target).filter((target) => target !== "old");
}

/** An operator's own consumer, which wants none of the stored records. Its name comes before the keeper's. */
async function archive(url: string): Promise<void> {
  await using nats = await connectNats({ servers: url.split(",") });
  const manager = await jetstreamManager(nats);
  await manager.consumers.add(STREAM, {
    durable_name: "archive",
    ack_policy: AckPolicy.Explicit,
    deliver_policy: DeliverPolicy.New,
  });
}

/** Leaves the trail as a prune does that is killed before it gives the stream its usual retention. A reader is at the trail's end. */
async function killPrune(stack: AsyncDisposableStack, url: string): Promise<Mesh> {
  const mesh = stack.use(await joinAt(url));
  await note(mesh, ["old", "old", "old"]);
  const died = gate();
  vi.spyOn(Leases.prototype, "acquire").mockResolvedValue(undefined as never);
  vi.spyOn(AuditStore.prototype, "endCut")
    .mockResolvedValueOnce()
    .mockImplementationOnce(() => {
      died.open();
      return new Promise<never>(() => undefined);
    });
  void mesh.prune(policy);
  await died.opened;
  await note(mesh, KEPT);
  await archive(url);
  const reader = mesh.audit.read({ action: "note", follow: true });
  stack.defer(() => reader.return().then(() => undefined));
  while ((await reader.next()).value?.target !== KEPT.at(-1));
  return mesh;
}

/** What a new process finds in the trail, after it has added a record. */
async function trailAt(url: string): Promise<typeof WHOLE> {
  await using mesh = await joinAt(url);
  await note(mesh, ["four"]);
  const { intact, lost } = await mesh.audit.verify();
  return { notes: await notes(mesh), intact, lost };
}

async function backUp(stack: AsyncDisposableStack, url: string): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), "plexus-killed-"));
  stack.defer(() => rm(home, { recursive: true, force: true }));
  await backUpMesh("plexus", home, access(url));
  return home;
}

test("after a killed prune, the trail outlasts provisioning and restarts of the broker", async () => {
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await startBroker());
  await provision(await killPrune(stack, broker.url), [role("clerk", {})]);
  await broker.restart({ signal: "SIGKILL" });
  await broker.restart();
  expect(await trailAt(broker.url)).toEqual(WHOLE);
});

test("it outlasts a restart of a whole cluster", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await startCluster());
  await killPrune(stack, cluster.url);
  await Promise.all(cluster.brokers.map((one) => one.restart({ signal: "SIGKILL" })));
  await cluster.ready();
  expect(await trailAt(cluster.url)).toEqual(WHOLE);
}, 120_000);

test("it reaches every broker when a process raises its replicas", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await startCluster());
  const { streams } = await jetstreamManager(stack.use(await connectNats(access(cluster.url))));
  // One replica that was set by hand, which no process raises until the note says otherwise.
  await streams.add({
    name: STREAM,
    subjects: ["plexus.audit.>"],
    ...replicated(3),
    num_replicas: 1,
  });
  await killPrune(stack, cluster.url);
  const { config, state } = await streams.info(STREAM);
  await streams.update(STREAM, replicated(1, config.metadata));
  stack.use(await joinAt(cluster.url));
  const copies = () =>
    Promise.all(cluster.brokers.map(async (one) => (await copiesAt(one))[STREAM]));
  await expect.poll(copies, { timeout: 30_000 }).toEqual(cluster.brokers.map(() => state.messages));
  expect((await streams.info(STREAM)).config.retention).toBe(RetentionPolicy.Limits);
  expect(await trailAt(cluster.url)).toEqual(WHOLE);
}, 120_000);

test("the doctor warns about a killed prune until the next one", async () => {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.use(await startBroker());
  const mesh = await killPrune(stack, url);
  const doctor = async () => (await plexus(["doctor", "--server", url])).stdout;
  expect(await doctor()).toMatch(/^warning +audit trail .* was killed.*\n.*plexus prune/m);
  await mesh.prune({ audit: "1d" });
  expect(await doctor()).not.toContain("audit trail");
});

test.each([
  ["a broker", startBroker],
  ["a cluster", startCluster],
])(
  "it outlasts a backup and a restore into %s",
  async (_, start) => {
    await using stack = new AsyncDisposableStack();
    const broker = stack.use(await startBroker());
    await killPrune(stack, broker.url);
    const folder = await backUp(stack, broker.url);
    const { url } = stack.use(await start());
    await restoreMesh(folder, access(url));
    expect(await trailAt(url)).toEqual(WHOLE);
    const { streams } = await jetstreamManager(stack.use(await connectNats(access(url))));
    expect((await streams.info(STREAM)).config.retention).toBe(RetentionPolicy.Limits);
  },
  120_000,
);
