import type { PeerInfo, StreamInfo } from "@nats-io/jetstream";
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
  const leader = await cluster.ready();
  await using mesh = await connect({ servers: leader.url, http: false, log: silent });
  await mesh.publish(topic("news", { schema: z.number(), durable: true }), 1);
  const streams = new Streams(sessionOf(mesh).requireOpen().link, LIST_MS, 0);
  const { connection } = sessionOf(mesh).requireOpen().link;
  const hanging = cluster.brokers.find((one) => one !== leader)!;
  const holder = `plexus-${cluster.brokers.indexOf(hanging) + 1}`;
  let lone = "";
  for (let n = 0, placed = ""; placed !== holder; n++) {
    lone = `plexus-lone${n}`;
    const config = JSON.stringify({ name: lone, subjects: [`plexus.lone${n}`], num_replicas: 1 });
    const made = await connection.request(`$JS.API.STREAM.CREATE.${lone}`, config, PATIENT);
    placed = made.json<StreamInfo>().cluster!.leader!;
    // A count that someone else has chosen is not raised.
    await streams.update(lone, { metadata: { "plexus-replicas": "3" } });
  }
  monitorMesh(mesh);
  const copies = async () => {
    const { values } = await mesh.metrics.getSingleMetric("plexus_stream_copies")!.get();
    return Object.fromEntries(values.map(({ labels, value }) => [labels["stream"], value]));
  };
  await expect.poll(copies, PATIENT).toMatchObject({ "plexus-evt-news": 3, [lone]: 1 });

  await hanging.pause();
  await expect.poll(copies, PATIENT).toMatchObject({ "plexus-evt-news": 2, [lone]: 0 });
  await expect(streams.list("plexus.>")).rejects.toThrow(new RegExp(`answers for .*${lone}`));
  const { stdout, code } = await plexus(["doctor", "--server", leader.url, "--timeout", "10s"]);
  expect(stdout).toMatch(/^problem +replicas .*plexus-evt-news 2 of 3/m);
  expect(stdout).toMatch(new RegExp(`without a leader: .*${lone}`));
  expect(code).toBe(1);
}, 180_000);
