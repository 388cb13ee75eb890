import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AckPolicy, jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent, sleep, state, topic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { restoreMesh } from "@plexus/mesh/backup";
import { spawnNode, startBroker, startCluster, type Cluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { cursorName } from "../../packages/mesh/src/transport/stores/cursor-store.ts";
import { silent, upTo } from "../support/mesh.ts";
import { storedValues } from "../support/stored-events.ts";
import {
  FIFTH_RELEASE,
  FOURTH_RELEASE,
  NINTH_RELEASE,
  THIRD_RELEASE,
  hasRelease,
  releasedBuild,
  type Release,
} from "./released-build.ts";

const Latest = state("latest", { schema: z.number() });
const News = topic("news", { schema: z.number(), durable: true });
const Desk = agent("desk", {
  capabilities: { echo: { input: z.number(), output: z.number(), durable: true } },
});
const PATIENT = { timeout: 60_000 };

const joinAt = (servers: string) => connect({ servers, http: false, log: silent });

/** Adds a task and an event, and then stores their number. */
async function work(mesh: Mesh, ids: string[]): Promise<void> {
  const n = ids.length;
  ids.push((await mesh.submit(Desk, "echo", n)).id);
  await mesh.publish(News, n);
  await mesh.state(Latest).set("n", n);
}

/** Runs a release's `plexus backup`, and resolves with the format that it has written. */
async function backUp(release: Release, folder: string, servers: string): Promise<number> {
  const main = join(releasedBuild(release), "packages", "cli", "dist", "main.js");
  const args = ["backup", folder, "--server", servers, "--mesh", "plexus"];
  await using backup = spawnNode(main, { args, execArgv: [] });
  if ((await backup.exited).code !== 0) throw new Error(backup.stderr());
  const manifest = readFileSync(join(folder, "backup.json"), "utf8");
  return (JSON.parse(manifest) as { format: number }).format;
}

/** Expects each task up to the restored number, and events without a gap. */
async function expectWork(restored: Mesh, ids: readonly string[]): Promise<void> {
  await restored.host(Desk, { echo: (n) => n });
  const numbers = upTo((await restored.state(Latest).get("n"))!.value + 1);
  expect(await Promise.all(numbers.map((n) => restored.tasks.get(ids[n]!).result()))).toEqual(
    numbers,
  );
  // Format 1 has each stream as of another time, so the topic may end earlier than the state.
  const events = await storedValues(restored, News);
  expect(events).toEqual(upTo(Math.max(1, events.length)));
}

test.skipIf(!hasRelease).each([
  [1, "0.3.0", THIRD_RELEASE],
  [1, "0.4.0", FOURTH_RELEASE],
  [2, "0.5.0", FIFTH_RELEASE],
] as const)(
  "a backup of format %i, which %s has made of a working mesh, is restored",
  async (format, _, release) => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-released-"));
    await using source = await startBroker();
    await using mesh = await joinAt(source.url);
    const ids: string[] = [];
    await work(mesh, ids);
    // A backup has format 2 only if an event arrives between its instant and the topic's snapshot.
    let path = "";
    const backUpAtWork = async (): Promise<number> => {
      path = join(folder.path, String(ids.length));
      const backup = backUp(release, path, source.url);
      while (!(await Promise.race([backup, sleep(5)]))) await work(mesh, ids);
      return backup;
    };
    await expect.poll(backUpAtWork, PATIENT).toBe(format);

    await using broker = await startBroker();
    await restoreMesh(path, { servers: [broker.url], timeoutMs: 30_000 });
    await using restored = await joinAt(broker.url);
    await expectWork(restored, ids);
  },
  120_000,
);

test.skipIf(!hasRelease)(
  "a backup of format 3, which 0.9.0 has made while a broker was down, is restored",
  async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-released-"));
    await using cluster = await startCluster();
    await cluster.ready();
    const ids: string[] = [];
    {
      await using mesh = await joinAt(cluster.url);
      const reader = await mesh.subscribe(News, () => undefined, { name: "reader" });
      await reader[Symbol.asyncDispose]();
      for (const _ of upTo(3)) await work(mesh, ids);
    }
    const survivors = await killBrokerWithCursor(cluster);
    expect(await backUp(NINTH_RELEASE, folder.path, survivors)).toBe(3);

    await using broker = await startBroker();
    await restoreMesh(folder.path, { servers: [broker.url], timeoutMs: 30_000 });
    await using restored = await joinAt(broker.url);
    await expectWork(restored, ids);
    const unread: number[] = [];
    await restored.subscribe(News, (n) => void unread.push(n), { name: "reader" });
    await expect.poll(() => unread, PATIENT).toEqual([0, 1, 2]);
  },
  180_000,
);

/** A cursor that does not answer makes a backup list the topic's subscriptions in its manifest. */
async function killBrokerWithCursor(cluster: Cluster): Promise<string> {
  await using nats = await connectNats({ servers: [...cluster.urls] });
  const { consumers } = await jetstreamManager(nats);
  const cursor = await consumers.add("plexus-evt-news", {
    name: cursorName(),
    ack_policy: AckPolicy.None,
    num_replicas: 1,
    mem_storage: true,
    inactive_threshold: 300e9,
  });
  await nats.close();
  const holder = cluster.brokers[Number(cursor.cluster!.leader!.at(-1)) - 1]!;
  await holder.kill();
  return cluster.urls.filter((url) => url !== holder.url).join();
}
