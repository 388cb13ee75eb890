import { jetstream, jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { agent, sleep, topic } from "@plexus/core";
import type { Logger } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const POLL = { timeout: 30_000 };
const schema = z.object({ region: z.string(), n: z.number() });

/** The first token of this test's subjects, and the name of its stream. */
const shop = () => `shop-${meshes.name}`;

async function existing(config: Partial<StreamConfig> = {}) {
  const nats = await meshes.nats();
  const { streams, consumers } = await jetstreamManager(nats);
  const create = () => streams.add({ name: shop(), subjects: [`${shop()}.*`], ...config });
  await create();
  const warnings: string[] = [];
  const log: Logger = { ...silent, warn: (_, text) => void warnings.push(text), child: () => log };
  const mesh = await meshes.join({ log });
  const Orders = topic("orders.{region}", {
    schema,
    subject: `${shop()}.{region}`,
    stream: shop(),
  });
  const Reader = agent("reader", {
    capabilities: { take: { on: { topic: Orders, from: "all" } } },
  });
  const got = { listener: [] as number[], named: [] as number[] };
  return {
    mesh,
    streams,
    consumers,
    create,
    warnings,
    Orders,
    got,
    send: (n: number, region = "eu", options = {}) =>
      jetstream(nats).publish(`${shop()}.${region}`, JSON.stringify({ n }), options),
    expired: async () => (await mesh.topics.lag(Orders)).map(({ expired }) => expired),
    /** Starts a listener and a named subscription, and returns a function that stops both. */
    read: async () => {
      const both = [
        await mesh.host(Reader, { take: ({ n }) => void got.listener.push(n) }),
        await mesh.subscribe(Orders, ({ n }) => got.named.push(n), { name: "ledger", from: "new" }),
      ];
      return () => Promise.all(both.map(async (one) => one[Symbol.asyncDispose]()));
    },
  };
}

test.each<[string, () => Partial<StreamConfig>]>([
  ["inactive_threshold", () => ({ consumer_limits: { inactive_threshold: 30e9 } })],
  ["in memory", () => ({ storage: "memory" })],
  ["duplicate_window", () => ({ sources: [{ name: "MISSING" }] })],
  ["subject_transform", () => ({ subject_transform: { src: ">", dest: "archive.>" } })],
  ["stores only", () => ({ subjects: [`${shop()}.eu`] })],
  ["without being counted", () => ({ subjects: [`${shop()}.>`], max_msgs_per_subject: 1 })],
])("the readers of a risky stream get one warning: %s", async (words, config) => {
  const { read, warnings } = await existing(config());
  await read();
  expect(warnings).toEqual([expect.stringContaining(words)]);
});

test("a stream that takes the topic's subjects is named, unless it is a source", async () => {
  const { mesh, streams, Orders, warnings } = await existing({
    subjects: [],
    sources: [{ name: "eu" }],
  });
  for (const name of ["eu", "us"]) await streams.add({ name, subjects: [`${shop()}.${name}`] });
  await mesh.publish(Orders, { region: "us", n: 1 });
  expect(warnings).toEqual([expect.stringContaining("has no source us, which takes")]);
});

test("a stream with limits for its consumers is read", async () => {
  const consumer_limits = { inactive_threshold: 30e9, max_ack_pending: 1 };
  const { read, send, got } = await existing({ consumer_limits });
  await read();
  for (const n of [1, 2]) await send(n);
  await expect.poll(() => got, POLL).toEqual({ listener: [1, 2], named: [1, 2] });
});

test("the broker's expiry markers are no events", async () => {
  const { mesh, streams, Orders, read, send, got, warnings } = await existing({
    allow_msg_ttl: true,
    subject_delete_marker_ttl: 60e9,
    max_msgs_per_subject: 1,
  });
  await send(1);
  await send(2, "us", { ttl: "1s" });
  await expect.poll(async () => (await streams.info(shop())).state.last_seq, POLL).toBe(3);
  expect(await mesh.topics.last(Orders)).toMatchObject({ value: { n: 1 } });
  await send(3, "asia");
  const replayed: number[] = [];
  await (
    await mesh.subscribe(Orders, ({ n }) => replayed.push(n), { from: "all" })
  ).caughtUp;
  expect(replayed).toEqual([1, 3]);
  await mesh.subscribe(Orders, ({ n }) => got.named.push(n), { name: "ledger", from: "all" });
  await read();
  await expect
    .poll(() => [new Set(got.listener), got.named], POLL)
    .toEqual([new Set([1, 3]), [1, 3]]);
  const done = { pending: 0, ackPending: 0, givenUp: 0, expired: 0 };
  await expect.poll(() => mesh.topics.lag(Orders), POLL).toMatchObject([done, done]);
  expect(warnings).toEqual([]);
});

test("unread events that are deleted in the middle and at the end are counted once", async () => {
  const { mesh, streams, Orders, read, send, got, expired } = await existing();
  const stop = await read();
  for (const n of [1, 2]) await send(n);
  await expect.poll(() => got, POLL).toEqual({ listener: [1, 2], named: [1, 2] });
  await stop();
  for (const n of [3, 4, 5, 6]) await send(n);
  for (const sequence of [2, 3, 4, 6]) await streams.deleteMessage(shop(), sequence);
  await read();
  await expect.poll(expired, POLL).toEqual([3, 3]);
  await expect.poll(() => got, POLL).toEqual({ listener: [1, 2, 5], named: [1, 2, 5] });
  for (const name of ["ledger", "reader.take"]) await mesh.topics.rewind(Orders.name, name, "all");
  const twice = [1, 2, 5, 1, 5];
  await expect.poll(() => got, POLL).toEqual({ listener: twice, named: twice });
  expect(await expired()).toEqual([3, 3]);
});

test("the messages of other subjects do not count as expired", async () => {
  const { streams, read, send, got, expired } = await existing({ subjects: [`${shop()}.>`] });
  await read();
  await send(1);
  await expect.poll(() => got.listener, POLL).toEqual([1]);
  for (const n of [2, 3]) await send(n, "eu.refunds");
  await streams.deleteMessage(shop(), 2);
  await send(4);
  await expect.poll(() => got, POLL).toEqual({ listener: [1, 4], named: [1, 4] });
  expect(await expired()).toEqual([0, 0]);
});

test("an event that is deleted while its handler fails is counted", async () => {
  const { mesh, streams, Orders, send, expired } = await existing();
  await send(1);
  await mesh.subscribe(Orders, () => Promise.reject(new Error("no")), {
    name: "ledger",
    from: "new",
  });
  await send(2);
  await expect.poll(() => mesh.topics.lag(Orders), POLL).toMatchObject([{ redelivered: 1 }]);
  await streams.deleteMessage(shop(), 2);
  await expect.poll(expired, POLL).toEqual([1]);
});

test("readers miss nothing of a stream that returns, and are not ready meanwhile", async () => {
  const { mesh, streams, create, read, send, got } = await existing();
  const stalled = async () => (await mesh.metrics.metrics()).includes('{reason="stalled"} 1');
  await read();
  await send(1);
  await expect.poll(() => got, POLL).toEqual({ listener: [1], named: [1] });
  await streams.delete(shop());
  await expect.poll(stalled, { timeout: 20_000 }).toBe(true);
  await create();
  for (const n of [2, 3]) await send(n);
  await expect.poll(() => got, POLL).toEqual({ listener: [1, 2, 3], named: [1, 2, 3] });
  await expect.poll(stalled, POLL).toBe(false);
});

test("a running subscription whose consumer is deleted continues where it was", async () => {
  const { consumers, read, send, got } = await existing();
  await send(1);
  await read();
  await send(2);
  await expect.poll(() => got.named, POLL).toEqual([2]);
  for await (const { name } of consumers.list(shop())) await consumers.delete(shop(), name);
  await send(3);
  await expect.poll(() => got, POLL).toEqual({ listener: [1, 2, 3], named: [2, 3] });
});

test("a mirror's events that are older than the mirror are not repeated either", async () => {
  const { mesh, streams, consumers, send, got } = await existing();
  await send(1);
  const stream = `${shop()}-copy`;
  await sleep(5); // stored times are compared in milliseconds
  await streams.add({ name: stream, mirror: { name: shop() } });
  const Copies = topic("copies.{region}", { schema, subject: `${shop()}.{region}`, stream });
  await mesh.subscribe(Copies, ({ n }) => got.named.push(n), { name: "ledger", from: "all" });
  await expect.poll(() => got.named, POLL).toEqual([1]);
  for await (const { name } of consumers.list(stream)) await consumers.delete(stream, name);
  await send(2);
  await expect.poll(() => got.named, POLL).toContain(2);
  expect(got.named).toEqual([1, 2]);
});

test("a stopped subscription warns once of the events that it skips in a new stream", async () => {
  const { mesh, streams, create, Orders, send, warnings } = await existing({ allow_direct: true });
  const visit = async () =>
    (await mesh.subscribe(Orders, () => {}, { name: "ledger", from: "new" })).unsubscribe();
  await send(1);
  await visit();
  await streams.delete(shop());
  await create();
  for (const n of [2, 3]) await send(n);
  await visit();
  await visit();
  expect(warnings).toEqual([expect.stringContaining("passes over 2 stored events")]);
});
