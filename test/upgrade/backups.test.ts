import { AckPolicy, jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import * as today from "@plexus/core";
import { connect } from "@plexus/mesh";
import { restoreMesh } from "@plexus/mesh/backup";
import { startBroker, startCluster, type Cluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { cursorName } from "../../packages/mesh/src/transport/stores/cursor-store.ts";
import { silent, upTo } from "../support/mesh.ts";
import { fixture, readFiles, temporaryFolder, writeFiles, type Files } from "./support/fixtures.ts";
import { OldRelease, oldPlexus } from "./support/old-release.ts";
import { since, type Release } from "./support/releases.ts";

const PATIENT = { timeout: 60_000 };

/** The backups are restored as they were written, so nothing in them may have an age. */
const contractsOf = ({ agent, state, topic }: typeof today) => ({
  Latest: state("latest", { schema: z.number() }),
  News: topic("news", { schema: z.number(), durable: { keep: "36500d" } }),
  Desk: agent("desk", {
    capabilities: { echo: { input: z.number(), output: z.number(), durable: true } },
  }),
});

const formatOf = (files: Files) => (JSON.parse(files["backup.json"]!) as { format: number }).format;

async function backUp(release: Release, servers: string): Promise<Files> {
  const folder = temporaryFolder();
  await oldPlexus(release, "backup", folder, "--server", servers, "--mesh", "plexus");
  return readFiles(folder);
}

/** Fills a mesh, and lets the release back it up in a way that leads to this format. */
async function writeBackup(release: Release, format: number) {
  await using broker = await (format === 3 ? startCluster() : startBroker());
  if ("ready" in broker) await broker.ready();
  await using old = await OldRelease.open(release, { broker, name: "plexus" });
  const [mesh, ids] = [await old.join(), [] as string[]];
  const { Desk, Latest, News } = contractsOf(old.core);
  await (await mesh.subscribe(News, () => undefined, { name: "reader" })).unsubscribe();
  async function work(): Promise<void> {
    const n = ids.length;
    ids.push((await mesh.submit(Desk, "echo", n)).id);
    await mesh.publish(News, n);
    await mesh.state(Latest).set("n", n);
  }
  for (const _ of upTo(3)) await work();
  if ("ready" in broker) {
    await mesh.close();
    return { ids, files: await backUp(release, await killBrokerWithCursor(broker)) };
  }
  // A backup has format 2 only if an event arrives between its instant and the topic's snapshot.
  const isBusy = format === 2 || release === "0.4.0";
  for (;;) {
    const backup = backUp(release, broker.url);
    while (!(await Promise.race([backup, today.sleep(20)]))) if (isBusy) await work();
    const files = await backup;
    if (formatOf(files) === format) return { ids, files };
  }
}

const FORMATS: Partial<Record<Release, number>> = { "0.5.0": 2, "0.9.0": 3 };

// Earlier releases had no backups.
test.for(since("0.3.0").map((release) => [release, FORMATS[release] ?? 1] as const))(
  "a backup of %s, in format %i, is restored and migrated",
  async ([release, format]) => {
    const { ids, files } = await fixture(release, "backup", () => writeBackup(release, format));
    expect(formatOf(files)).toBe(format);
    await using broker = await startBroker();
    await restoreMesh(writeFiles(files), { servers: [broker.url], timeoutMs: 30_000 });
    await using mesh = await connect({ servers: broker.url, http: false, log: silent });
    await using nats = await connectNats({ servers: broker.url });
    const { config } = await (await jetstreamManager(nats)).streams.info("KV_plexus-leases");
    expect(config.metadata).toMatchObject({ "plexus.version": "2" });

    const { Desk, Latest, News } = contractsOf(today);
    await mesh.host(Desk, { echo: (n) => n });
    const numbers = upTo((await mesh.state(Latest).get("n"))!.value + 1);
    expect(await Promise.all(numbers.map((n) => mesh.tasks.get(ids[n]!).result()))).toEqual(
      numbers,
    );
    // Format 1 has each stream as of another time, so the topic may end earlier than the state.
    const { events } = (await mesh.topics.list())[0]!;
    expect(events).toBeGreaterThanOrEqual(3);
    const unread: number[] = [];
    await mesh.subscribe(News, (n) => void unread.push(n), { name: "reader" });
    await expect.poll(() => unread, PATIENT).toEqual(upTo(events));
  },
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
