import { setImmediate as turn } from "node:timers/promises";
import { connect as connectNats } from "@nats-io/transport-node";
import { sleep, topic } from "@plexus/core";
import { startCluster, type Cluster } from "@plexus/testing";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { meshName, silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";

const Ticks = topic("ticks", { schema: z.number() });
const Orders = topic("orders", { schema: z.number(), durable: true });

let cluster: Cluster;
beforeAll(async () => void (cluster = await startCluster()), 60_000);
afterAll(() => cluster[Symbol.asyncDispose]());

const join = (mesh: string, broker: number) =>
  connect({ servers: cluster.urls[broker]!, mesh, http: false, log: silent });

test("a subscriber misses nothing while members of a group leave another broker", async () => {
  const name = meshName();
  await using publisher = await join(name, 0);
  await using leaving = await join(name, 1);
  await using staying = await join(name, 2);
  const heard: number[] = [];
  const subscription = await staying.subscribe(Ticks, (n) => void heard.push(n));
  await staying.subscribe(Ticks, () => undefined, { group: "all" });
  await expect.poll(() => publisher.publish(Ticks, -1).then(() => heard)).not.toEqual([]);
  const stop = new AbortController();
  let sent = 0;
  const publishing = (async () => {
    for (; !stop.signal.aborted; await turn()) await publisher.publish(Ticks, sent++);
  })();
  for (let round = 0; round < 300; round++) {
    const member = await leaving.subscribe(Ticks, () => undefined, { group: "all" });
    await sleep(3);
    await member.unsubscribe();
  }
  stop.abort();
  await publishing;
  await expect.poll(() => heard.at(-1)).toBe(sent - 1);
  expect(subscription.lost).toBe(0);
  expect(heard.filter((n) => n >= 0)).toEqual(upTo(sent));
}, 60_000);

/** Records five events, and repeats their messages in this order to a new subscriber. */
async function receive(contract: typeof Ticks, order: number[], options = {}) {
  const name = meshName();
  await using mesh = await join(name, 0);
  const nats = await connectNats({ servers: cluster.urls[0]! });
  onTestFinished(() => nats.close());
  const messages = new Map<string, { subject: string; data: Uint8Array }>();
  nats.subscribe(`${name}.evt.>`, {
    callback: (_, one) => void messages.set(one.data.join(), one),
  });
  await nats.flush();
  for (const n of upTo(5)) {
    await mesh.publish(contract, n);
    await expect.poll(() => messages.size).toBe(n + 1);
  }
  const heard: number[] = [];
  const subscription = await mesh.subscribe(contract, (n) => void heard.push(n), options);
  const sent = [...messages.values()];
  for (const n of order) nats.publish(sent[n]!.subject, sent[n]!.data);
  await nats.flush();
  await subscription.unsubscribe();
  return { heard, lost: subscription.lost };
}

test.for([Ticks, Orders])("overtaken events of $name are handled in order", async (contract) => {
  expect(await receive(contract, [0, 2, 4, 1, 2, 0])).toEqual({ heard: [0, 1, 2, 4], lost: 1 });
});

test.for([Ticks, Orders])("an overtaken first event of $name counts as lost", async (contract) => {
  expect(await receive(contract, [2, 0, 1, 0, 2, 3])).toEqual({ heard: [2, 3], lost: 2 });
});

test("a group tells an overtaken event of a durable topic from a retry", async () => {
  const received = await receive(Orders, [0, 2, 1, 2, 0], { group: "all" });
  expect(received).toEqual({ heard: [0, 2, 1], lost: 0 });
});
