import { jetstreamManager, type StreamInfo } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent, journal } from "@plexus/core";
import { startCluster, type Cluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { meshName, metric, silent } from "../../../../../test/support/mesh.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { shortStreams } from "./short-streams.ts";

const Desk = agent("desk", {
  capabilities: { double: { input: z.number(), output: z.number(), durable: true } },
});
const Ledger = journal("ledger", { events: { booked: z.number() } });
const PATIENCE = { timeout: 60_000, interval: 500 };
const SLOW = { timeout: 150_000 };

/** The streams of a mesh, with their replicas and how many of these are up to date. */
async function replicas(cluster: Cluster, mesh: string): Promise<Record<string, string>> {
  const nats = await connectNats({ servers: [...cluster.urls] });
  try {
    const { streams } = await jetstreamManager(nats);
    const found: StreamInfo[] = await Array.fromAsync(streams.list());
    const own = found.filter(({ config }) => config.name.includes(mesh));
    return Object.fromEntries(
      own.map(({ config: { name, num_replicas }, cluster: { replicas: peers = [] } = {} }) => [
        name.replace(mesh, "mesh"),
        `${num_replicas}/${1 + peers.filter(({ current }) => current).length}`,
      ]),
    );
  } finally {
    await nats.close();
  }
}

/** Whether other brokers are up to date with the consumers of tasks: nats-server 2.15 raises these some seconds after their stream. */
async function consumersFollow(cluster: Cluster, mesh: string): Promise<boolean> {
  const nats = await connectNats({ servers: [...cluster.urls] });
  try {
    const { consumers } = await jetstreamManager(nats);
    const found = await Array.fromAsync(consumers.list(`${mesh}-tasks`));
    return found.every(
      ({ cluster: { replicas: peers = [] } = {} }) =>
        peers.filter(({ current }) => current).length === 2,
    );
  } finally {
    await nats.close();
  }
}

const join = (cluster: Cluster, mesh: string): Promise<Mesh> =>
  connect({ servers: cluster.urls, mesh, http: false, log: silent, timeout: "20s" });

test(
  "streams that were made while a broker was missing are kept by three when it is there, and outlive the loss of any",
  SLOW,
  async () => {
    await using cluster = await startCluster();
    const [first, second, missing] = cluster.brokers;
    await missing!.stop();
    await Promise.all([first!.restart(), second!.restart()]); // now they know of no third one
    const mesh = meshName();
    await using early = await join(cluster, mesh);
    await early.host(Desk, { double: (n) => 2 * n });
    expect(await (await early.submit(Desk, "double", 1)).result()).toBe(2);
    await early.journal(Ledger).append("a", { type: "booked", data: 1 });
    await early.bucket("cache", { storage: "memory" }).put("a", 1);
    const options = { servers: cluster.urls, timeoutMs: 20_000 };
    const short = await shortStreams(mesh, options);
    expect(short).toContainEqual({ stream: `${mesh}-tasks`, wanted: 3, replicas: 1, current: 1 });
    expect(short).toContainEqual({
      stream: `KV_${mesh}-cache`,
      wanted: 3,
      replicas: 1,
      current: 1,
    });
    await expect
      .poll(
        () => metric(early, "plexus_stream_replicas_missing", { stream: `${mesh}-tasks` }),
        PATIENCE,
      )
      .toBe(2);

    await missing!.restart();
    await cluster.ready(PATIENCE.timeout);

    const counts = async (): Promise<string[]> => [
      ...new Set(Object.values(await replicas(cluster, mesh))),
    ];
    await expect.poll(() => counts().catch(() => []), PATIENCE).toEqual(["3/3"]);
    await expect.poll(() => metric(early, "plexus_stream_replicas_missing"), PATIENCE).toBe(0);
    await expect.poll(() => shortStreams(mesh, options), PATIENCE).toEqual([]);
    await expect.poll(() => consumersFollow(cluster, mesh), PATIENCE).toBe(true);
    await first!.kill();
    expect(await (await early.submit(Desk, "double", 2)).result()).toBe(4);
    const read = await Array.fromAsync(early.journal(Ledger).read(), ({ data }) => data);
    expect(read).toEqual([1]);
  },
);

test("a number of replicas that was set by hand stays as it is", SLOW, async () => {
  await using cluster = await startCluster({ size: 5 });
  const mesh = meshName();
  await using early = await join(cluster, mesh);
  await early.submit(Desk, "double", 1);
  const nats = await connectNats({ servers: [...cluster.urls] });
  const { streams } = await jetstreamManager(nats, { checkAPI: false });
  // What is asked of a stream during an election is never answered.
  for (const [name, num_replicas] of Object.entries({ tasks: 5, results: 1, dead: 2 })) {
    const update = () => streams.update(`${mesh}-${name}`, { num_replicas });
    await expect.poll(update, PATIENCE).toMatchObject({ config: { num_replicas } });
  }
  // As the last release left it where it found no place for three.
  const blobs = { name: `${mesh}-blobs`, subjects: [`${mesh}.blob.*.*`], num_replicas: 1 };
  const add = () => streams.add(blobs).catch(() => streams.info(blobs.name)); // it may be made, and raised, unconfirmed
  await expect.poll(add, PATIENCE).toMatchObject({ config: { name: blobs.name } });
  await nats.close();

  await using _ = await join(cluster, mesh);

  await expect
    .poll(() => replicas(cluster, mesh).catch(() => {}), PATIENCE)
    .toEqual({
      "KV_mesh-leases": "3/3",
      "KV_mesh-registry": "3/3",
      "mesh-blobs": "3/3",
      "mesh-dead": "2/2",
      "mesh-effects": "3/3",
      "mesh-results": "1/1",
      "mesh-tasks": "5/5",
    });
});
