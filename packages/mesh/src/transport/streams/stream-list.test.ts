import { jetstreamManager, type PeerInfo, type StreamInfo } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { topic } from "@plexus/core";
import { startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../../../../test/support/cli.ts";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import { monitorMesh } from "../../observation/monitor/monitor.ts";
import { sessionOf } from "../../session-of.ts";
import { shortages } from "./replicas.ts";
import { LIST_MS } from "./stream-list.ts";
import { Streams } from "./streams.ts";

const PATIENT = { timeout: 60_000, interval: 500 };

test.for<[string, Partial<PeerInfo>, boolean]>([
  ["is a few writes behind", { current: false, active: 2e6, lag: 12 }, true],
  ["rests", { current: true, active: 9e8 }, true],
  ["has hung for 6 s at rest", { current: true, active: 6e9 }, false],
  ["has not answered its new leader", { current: false, active: 0, lag: 3 }, false],
  ["catches up after a restart", { current: false, active: 2e6, lag: 40_000 }, false],
  ["has just been stopped", { current: true, active: 2e6, offline: true }, false],
])("a follower that %s: %o is a copy: %s", ([, peer, isCopy]) => {
  const cluster = { leader: "a", replicas: [{ current: true, active: 1e6 }, peer] };
  const info = { config: { name: "s", num_replicas: 3 }, cluster } as StreamInfo;
  expect(shortages({ found: [info], silent: [] })).toMatchObject(isCopy ? [] : [{ current: 2 }]);
});

test("a hanging broker is a missing copy, and no list omits a stream that only it has", async () => {
  await using cluster = await startCluster();
  await cluster.ready();
  const lone = "plexus-lone";
  const holder = await addLoneStream(cluster.urls, lone);
  const hanging = cluster.brokers.find((_, index) => holder === `plexus-${index + 1}`)!;
  const { url } = cluster.brokers.find((one) => one !== hanging)!;
  await using mesh = await connect({ servers: url, http: false, log: silent });
  await mesh.publish(topic("news", { schema: z.number(), durable: true }), 1);
  const streams = new Streams(sessionOf(mesh).requireOpen().link, LIST_MS, 0);
  monitorMesh(mesh);
  const copies = async () => {
    const { values } = await mesh.metrics.getSingleMetric("plexus_stream_copies")!.get();
    return Object.fromEntries(values.map(({ labels, value }) => [labels["stream"], value]));
  };
  await expect.poll(copies, PATIENT).toMatchObject({ "plexus-evt-news": 3, [lone]: 1 });

  await hanging.pause();
  await expect.poll(copies, PATIENT).toMatchObject({ "plexus-evt-news": 2, [lone]: 0 });
  await expect(streams.list("plexus.>")).rejects.toThrow(new RegExp(`answers for .*${lone}`));
  // That stream stops neither a prune nor the figures of the store.
  await mesh.prune({ results: "1h" });
  const stores = async () => {
    const { values } = await mesh.metrics.getSingleMetric("plexus_store_bytes")!.get();
    return values.map(({ labels }) => labels["store"]);
  };
  await expect.poll(stores, PATIENT).toContain("plexus-evt-news");
  const { stdout, code } = await plexus(["doctor", "--server", url, "--timeout", "10s"]);
  expect(stdout).toMatch(/^problem +replicas .*plexus-evt-news 2 of 3/m);
  expect(stdout).toMatch(new RegExp(`without a leader: .*${lone}`));
  expect(code).toBe(1);
}, 180_000);

/** Creates a stream with one replica, and resolves with the name of the broker that has it. */
async function addLoneStream(servers: readonly string[], name: string): Promise<string> {
  await using nats = await connectNats({ servers: [...servers] });
  const { streams } = await jetstreamManager(nats, { timeout: PATIENT.timeout });
  // A count that someone else has chosen is not raised.
  const byHand = { num_replicas: 1, metadata: { "plexus-replicas": "3" } };
  const { cluster } = await streams.add({ name, subjects: ["plexus.lone"], ...byHand });
  return cluster!.leader!;
}
