import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AckPolicy, jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent, sleep, state, topic } from "@plexus/core";
import { startBroker, startCluster } from "@plexus/testing";
import { test } from "vitest";
import { z } from "zod";
import { silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../index.ts";
import { cursorName } from "../stores/cursor-store.ts";
import { backUpMesh } from "./back-up.ts";
import { partsOf, readManifest } from "./folder.ts";
import { restoreMesh } from "./restore.ts";

const News = topic("news", { schema: z.number(), durable: true });
const Counts = state("counts", { schema: z.number() });
const Desk = agent("desk", {
  capabilities: { work: { input: z.string(), output: z.string(), durable: true } },
});
const joinAt = (servers: string) => connect({ servers, http: false, log: silent });
const access = (url: string) => ({ servers: url.split(","), timeoutMs: 5_000 });
const PATIENT = { timeout: 60_000 };

test.concurrent.for(["kill", "pause"] as const)(
  "after a %s of the cluster's leader, which holds cursors, a backup under load has all work",
  { timeout: 240_000 },
  async (fault, { expect, onTestFinished }) => {
    const folder = await mkdtemp(join(tmpdir(), "plexus-lost-broker-"));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    await using cluster = await startCluster();
    const lost = await cluster.ready();
    const others = cluster.urls.filter((url) => url !== lost.url).join();
    await using mesh = await joinAt(others);
    const read: number[] = [];
    const reader = await mesh.subscribe(News, (n) => void read.push(n), { name: "reader" });
    for (const n of upTo(3)) await mesh.publish(News, n);
    await expect.poll(() => read, PATIENT).toEqual([0, 1, 2]);
    await reader[Symbol.asyncDispose]();
    await mesh.publish(News, 3);
    await mesh.state(Counts).set("n", 0);
    const { id } = await mesh.submit(Desk, "work", "queued");
    await addCursorsEverywhere(others);

    await lost[fault]();
    // The writes go on as soon as their stream has a leader, so the backup has tails to read.
    let confirmed = 0;
    const ended = new AbortController();
    const load = (async () => {
      for (let n = 1; !ended.signal.aborted; n++, await sleep(20))
        await mesh
          .state(Counts)
          .set("n", n)
          .then(
            () => (confirmed = n),
            () => undefined,
          );
    })();
    await expect.poll(() => confirmed, PATIENT).toBeGreaterThan(0);
    const before = confirmed;
    await backUpMesh("plexus", folder, access(`${lost.url},${others}`)).finally(() =>
      ended.abort(),
    );
    await load;
    const { streams } = await readManifest(folder);
    const files = streams.flatMap(partsOf).map(({ file }) => file);
    expect((await readdir(folder)).toSorted()).toEqual([...files, "backup.json"].toSorted());

    await using broker = await startBroker();
    await restoreMesh(folder, access(broker.url));
    await using restored = await joinAt(broker.url);
    expect((await restored.state(Counts).get("n"))?.value).toBeGreaterThanOrEqual(before);
    const unread: number[] = [];
    await restored.subscribe(News, (n) => void unread.push(n), { name: "reader" });
    await expect.poll(() => unread, PATIENT).toEqual([3]);
    await restored.host(Desk, { work: (text) => `${text}, done` });
    expect(await restored.tasks.get(id).result()).toBe("queued, done");
  },
);

/** Gives the topic and the results of tasks a cursor on each broker, as readers do by chance. */
async function addCursorsEverywhere(servers: string): Promise<void> {
  await using nats = await connectNats({ servers: servers.split(",") });
  const { consumers, streams } = await jetstreamManager(nats);
  for await (const stream of streams.names()) {
    if (!/evt-news|results/.test(stream)) continue;
    for (const holders = new Set(); holders.size < 3;) {
      const name = cursorName();
      const { cluster } = await consumers.add(stream, {
        name,
        ack_policy: AckPolicy.None,
        num_replicas: 1,
        mem_storage: true,
        inactive_threshold: 300e9,
      });
      holders.add(cluster!.leader);
    }
  }
}
