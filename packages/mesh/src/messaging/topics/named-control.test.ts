import { jetstreamManager } from "@nats-io/jetstream";
import { agent, topic, type Topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { subscriptionsIn } from "./consumers.ts";
import { planRewind } from "./rewind.ts";

const meshes = useMeshes();
const schema = z.object({ account: z.string(), n: z.number() });
const Fills = topic("fills.{account}", { schema, durable: { partitions: 4 } });
const name = "ledger";

const publish = (mesh: Mesh, count: number, account = "acme", to: Topic = Fills) =>
  inTurn(upTo(count), (n) => mesh.publish(to, { account, n }));
const lagOf = async (mesh: Mesh) => (await mesh.topics.lag(Fills))[0]!;
const stored = async (mesh: Mesh) => (await mesh.topics())[0]!.events;
const caughtUp = (mesh: Mesh) =>
  expect.poll(() => lagOf(mesh)).toMatchObject({ pending: 0, ackPending: 0 });

async function member(mesh: Mesh, of: Topic = Fills, where = {}) {
  const got: number[] = [];
  const subscription = await mesh.subscribe(of, (_, { sequence }) => void got.push(sequence), {
    name,
    where,
  });
  return { got, stop: () => subscription.unsubscribe() };
}

test("a failing event shows as stuck, and the events behind it cannot run", async () => {
  const mesh = await meshes.join();
  await mesh.subscribe(Fills, () => Promise.reject(new Error("no")), { name, maxDeliveries: 99 });
  await publish(mesh, 5, "a.b");
  await expect
    .poll(() => mesh.topics.stuck(Fills, name))
    .toMatchObject([{ key: "a.b", sequence: 1, waiting: 4, state: "retrying" }]);
  const least = Date.now() - (await mesh.topics())[0]!.firstAt!;
  const { oldestMs, runnable } = await lagOf(mesh);
  expect(oldestMs).toBeGreaterThanOrEqual(least);
  expect(runnable).toBe(1);
});

test("a pause outlasts a new member and a rewind", async () => {
  const mesh = await meshes.join();
  const first = await member(mesh);
  await publish(mesh, 2);
  await caughtUp(mesh);
  await mesh.topics.pause(Fills, name);
  await publish(mesh, 1);
  await first.stop();
  const { got } = await member(mesh);
  await mesh.topics.rewind(Fills, name, { sequence: 2 });
  expect(await lagOf(mesh)).toMatchObject({ paused: true, pending: 2, runnable: 0 });
  expect([first.got, got]).toEqual([[1, 2], []]);
  await mesh.topics.resume(Fills, name);
  await expect.poll(() => got).toEqual([2, 3]);
});

test("a resume names the halt or the wider pause that still holds the subscription", async () => {
  const mesh = await meshes.join();
  await member(mesh);
  await mesh.host(agent("books", { capabilities: { post: { on: Fills } } }), { post() {} });
  await mesh.topics.pause(Fills, "books.post");
  await mesh.queues.pause("*");
  await expect(mesh.topics.resume(Fills, "books.post")).rejects.toThrow(
    "plexus queue resume --all",
  );
  await mesh.topics.resume(Fills, name);
  await mesh.queues.resume("*");
  expect(mesh.queues.pauses()).toEqual([]);
  await mesh.halt("books");
  await expect(mesh.topics.resume(Fills, "books.post")).rejects.toThrow("plexus resume books");
  await mesh.halt("*");
  await expect(mesh.topics.resume(Fills, name)).rejects.toMatchObject({ code: "CONFLICT" });
});

test("a subscription is removed only when no member runs, and a wrong name gets a suggestion", async () => {
  const mesh = await meshes.join();
  const { stop } = await member(mesh);
  await expect(mesh.topics.remove(Fills, "leger")).rejects.toThrow("Did you mean ledger?");
  await expect(mesh.topics.remove(Fills, name)).rejects.toMatchObject({ code: "CONFLICT" });
  await stop();
  await mesh.topics.remove(Fills, name);
  expect(await mesh.topics()).toMatchObject([{ consumers: 0 }]);
});

test("a replaced subscription says so, cannot be resumed, and is removed despite its open delivery", async () => {
  const mesh = await meshes.join();
  const failing = await mesh.subscribe(Fills, () => Promise.reject(new Error("no")), {
    name,
    maxDeliveries: 99,
  });
  await publish(mesh, 2);
  await expect.poll(() => lagOf(mesh)).toMatchObject({ redelivered: 1 });
  await failing.unsubscribe();
  const Books = agent("books", {
    capabilities: { post: { on: { topic: Fills, replaces: name } } },
  });
  await mesh.host(Books, { post: () => undefined });
  await expect
    .poll(() => lagOf(mesh))
    .toMatchObject({ replacedBy: "books.post", ackPending: 1, runnable: 0, oldestMs: 0 });
  await expect(mesh.topics.resume(Fills, name)).rejects.toMatchObject({ code: "CONFLICT" });
  await mesh.topics.remove(Fills, name);
  expect(await mesh.topics.lag(Fills)).toMatchObject([{ subscription: "books.post" }]);
});

test("a paused subscription is not removed under a member whose slots are full", async () => {
  const mesh = await meshes.join();
  const [started, ended] = [gate(), gate()];
  const handle = () => {
    started.open();
    return ended.opened;
  };
  await mesh.subscribe(Fills, handle, { name, concurrency: 1 });
  await publish(mesh, 1);
  await started.opened;
  await mesh.topics.pause(Fills, name);
  await expect(mesh.topics.remove(Fills, name).finally(() => ended.open())).rejects.toMatchObject({
    code: "CONFLICT",
  });
});

describe("a rewind", () => {
  test("takes a running member back before the subscription's start, with new effects", async () => {
    const mesh = await meshes.join();
    await publish(mesh, 2);
    const got: number[] = [];
    await mesh.subscribe(
      Fills,
      (_, context) => context.effect("note", () => got.push(context.sequence)),
      { name, from: "new" },
    );
    await publish(mesh, 1);
    await caughtUp(mesh);
    await mesh.topics.rewind(Fills, name, { time: 0 });
    await expect.poll(() => got).toEqual([3, 1, 2, 3]);
    await caughtUp(mesh);
    await mesh.topics.rewind(Fills, name, "all");
    await expect.poll(() => got).toEqual([3, 1, 2, 3, 1, 2, 3]);
  });

  test("skips no open event, even one that is delivered", async () => {
    const mesh = await meshes.join();
    const failing = await mesh.subscribe(
      Fills,
      ({ n }) => n > 0 && Promise.reject(new Error("no")),
      { name, maxDeliveries: 99 },
    );
    await publish(mesh, 4);
    await expect.poll(() => lagOf(mesh)).toMatchObject({ redelivered: 1 });
    await failing.unsubscribe();
    await mesh.topics.rewind(Fills, name, { sequence: 4 });
    const { got } = await member(mesh);
    await expect.poll(() => got).toEqual([2, 3, 4]);
  });

  test.each(["member", "operator"])(
    "whose operator died after deleting the consumers is finished by the next %s",
    async (next) => {
      const mesh = await meshes.join();
      await (await member(mesh)).stop();
      await publish(mesh, 3);
      const { link } = sessionOf(mesh).requireOpen();
      const { streams, consumers } = await jetstreamManager(link.connection);
      const stream = `${meshes.name}-evt-fills+{account}`;
      const all = await consumers.list(stream).next();
      const js = new JetStream(link, "_INBOX.operator");
      await planRewind(js, subscriptionsIn(Fills.name, await streams.info(stream), all)[0]!, 2, 0);
      js.close();
      await inTurn(all, (one) => consumers.delete(stream, one.name));
      if (next === "operator") await mesh.topics.resume(Fills, name);
      expect(await lagOf(mesh)).toMatchObject({ partitions: next === "operator" ? 4 : 0 });
      const { got } = await member(mesh);
      await expect.poll(() => got).toEqual([1, 2, 3]);
    },
  );
});

/** Makes the broker drop the oldest events, as it does until a stream is migrated. */
async function dropOldest(): Promise<void> {
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.update(`${meshes.name}-evt-fills+{account}`, {
    max_bytes: 2_000,
    discard: "old",
  });
}

describe("events that expire unhandled", () => {
  const durable = { partitions: 4, deleteUnhandledAfter: "1s" } as const;
  const Brief = topic("fills.{account}", { schema, durable });

  test("are counted while no process looks, logged by the next member, and remembered after a rewind", async () => {
    const warnings: unknown[] = [];
    const mesh = await meshes.join({
      log: { ...silent, warn: (_, text) => void warnings.push(text) },
    });
    await (await member(mesh, Brief)).stop();
    await publish(mesh, 5, "acme", Brief);
    await expect.poll(() => stored(mesh)).toBe(0);
    expect(await lagOf(await meshes.join())).toMatchObject({ expired: 5, oldestMs: 0 });
    await member(mesh, Brief);
    await expect.poll(() => warnings.join()).toContain("deleted 5 events");
    await mesh.topics.rewind(Fills, name, "all");
    expect(await lagOf(await meshes.join())).toMatchObject({ expired: 5 });
  });

  test("are those that a slow member never got", async () => {
    const mesh = await meshes.join();
    const slow = gate();
    const got = new Set<number>();
    await mesh.subscribe(Fills, ({ n }) => slow.opened.then(() => got.add(n)), { name });
    await dropOldest();
    await Promise.all(upTo(100).map((n) => mesh.publish(Fills, { account: "acme", n })));
    slow.open();
    await caughtUp(mesh);
    await expect.poll(async () => (await lagOf(mesh)).expired + got.size).toBe(100);
  });

  test("are only those that match the filter, also while more arrive", async () => {
    const mesh = await meshes.join();
    await (await member(mesh, Fills, { account: "acme" })).stop();
    await dropOldest();
    await publish(mesh, 30, "else");
    expect(await lagOf(mesh)).toMatchObject({ expired: 0 });
    await inTurn(upTo(10), async (round) => {
      await publish(mesh, 2, "acme");
      await publish(mesh, 2, "else");
      const { expired, pending } = await lagOf(mesh);
      expect(expired + pending).toBe(2 * round + 2);
    });
    expect((await lagOf(mesh)).expired).toBeGreaterThan(10);
  });

  test("do not include handled events, although other partitions are idle", async () => {
    const mesh = await meshes.join();
    const { got } = await member(mesh, Fills);
    await dropOldest();
    await inTurn(upTo(8), async (round) => {
      await publish(mesh, 4, "acme");
      await expect.poll(() => got.length).toBe(4 * round + 4);
    });
    expect(await stored(mesh)).toBeLessThan(32);
    expect(await lagOf(mesh)).toMatchObject({ expired: 0 });
  });
});
