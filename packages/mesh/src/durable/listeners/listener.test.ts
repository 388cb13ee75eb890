import {
  MeshError,
  agent,
  currentWork,
  forTenant,
  sleep,
  topic,
  type Listening,
} from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();

const Ticket = z.object({ customer: z.string(), n: z.number(), text: z.string().optional() });
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
const triage = (options: Partial<Listening<typeof Tickets>> = {}) =>
  agent("triage", { capabilities: { sort: { on: { topic: Tickets, from: "all", ...options } } } });
const SORT = "triage.sort";

function publish(mesh: Mesh, customers: string[], each: number, to = Tickets) {
  return Promise.all(
    upTo(each).flatMap((n) => customers.map((customer) => mesh.publish(to, { customer, n }))),
  );
}

/** Collects the handled events of each customer. */
function ledger() {
  const seen: Record<string, number[]> = {};
  const sort = ({ customer, n }: z.infer<typeof Ticket>) => void (seen[customer] ??= []).push(n);
  return { seen, sort };
}

const all = (customers: string[], each: number) =>
  Object.fromEntries(customers.map((customer) => [customer, upTo(each)]));
const lag = async (mesh: Mesh) =>
  (await mesh.topics.lag(Tickets)).find(({ subscription }) => subscription === SORT);
const idle = (mesh: Mesh) =>
  expect.poll(() => lag(mesh)).toMatchObject({ pending: 0, ackPending: 0, oldestMs: 0 });

test("keys of one partition run side by side on all hosts, and each key in order", async () => {
  const { seen, sort } = ledger();
  const [customers, release, running] = [upTo(30).map(String), gate(), [0, 0, 0]];
  await publish(await meshes.join(), customers, 5);
  await inTurn(upTo(3), async (host) => {
    const slow = async (ticket: z.infer<typeof Ticket>) => {
      running[host]!++;
      await release.opened;
      await sleep((5 - ticket.n) * 3);
      sort(ticket);
    };
    await (await meshes.join()).host(triage(), { sort: slow }, { taskConcurrency: 4 });
  });
  await expect.poll(() => running).toEqual([4, 4, 4]);
  release.open();
  await expect.poll(() => seen).toEqual(all(customers, 5));
});

test("a listener can begin with new events, and its handler knows the event in every attempt", async () => {
  const mesh = await meshes.join();
  const on = { topic: Tickets, from: "new" } as const;
  const Triage = agent("triage", { capabilities: { sort: { on } } });
  await mesh.publish(Tickets, { customer: "early", n: 0 });
  const attempts: unknown[] = [];
  let paid = 0;
  await mesh.host(Triage, {
    async sort({ n }, context) {
      await context.effect("model", () => paid++);
      attempts.push({ n, sender: context.sender, ...context.event });
      if (context.attempt === 1) throw new Error("once more");
    },
  });
  const publisher = await meshes.join();
  await publisher.publish(Tickets, { customer: "Zoë & Co.", n: 1 }, { id: "t-1" });
  const event = { n: 1, sender: publisher.client, id: "t-1", key: "Zoë & Co.", sequence: 2 };
  await expect.poll(() => attempts).toMatchObject([event, event]);
  expect(paid).toBe(1);
});

test("a postponed key with a long backlog stops no other, and says what it waits for", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  await publish(mesh, ["flood"], 12_000);
  await publish(mesh, ["a", "b"], 3);
  await mesh.host(triage(), {
    sort(ticket) {
      if (ticket.customer !== "flood") return sort(ticket);
      throw new MeshError("RATE_LIMITED", "Not now.", { details: { retryAfterMs: 600_000 } });
    },
  });
  await expect.poll(() => seen, { timeout: 60_000 }).toEqual(all(["a", "b"], 3));
  await expect.poll(() => lag(mesh)).toMatchObject({ pending: 11_999, ackPending: 1, runnable: 0 });
  expect(await mesh.topics.stuck(Tickets, SORT)).toMatchObject([
    { key: "flood", state: "postponed", waiting: 11_999, reason: { code: "RATE_LIMITED" } },
  ]);
});

test("hosts that come and go, and a killed broker, neither repeat nor reorder events", async () => {
  const { seen, sort } = ledger();
  const customers = ["a", "b"];
  await publish(await meshes.join(), customers, 300); // enough steps to compact the log
  const host = async () =>
    (await meshes.join()).host(triage(), {
      sort: (ticket, context) => context.effect("note", () => sort(ticket)),
    });
  let current = await host();
  for (const reached of [20, 100, 200, 280]) {
    await expect.poll(() => seen["a"]?.length ?? 0, { timeout: 60_000 }).toBeGreaterThan(reached);
    const former = current;
    current = await host();
    await former.drain();
    if (reached === 100) await meshes.broker.restart({ signal: "SIGKILL" });
  }
  await expect.poll(() => seen, { timeout: 60_000 }).toEqual(all(customers, 300));
});

test("an event that ended with no dispatcher stays finished after its result is gone, until a rewind", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  const release = gate();
  await publish(mesh, ["a"], 3);
  const first = await mesh.host(triage(), { sort: (ticket) => (sort(ticket), release.opened) });
  await expect.poll(() => seen).toEqual({ a: [0] });
  const drained = first.drain();
  release.open();
  await drained;
  await expect.poll(() => lag(mesh)).toMatchObject({ pending: 2, ackPending: 0, runnable: 1 });
  await (
    await meshes.nats()
  ).request(`$JS.API.STREAM.PURGE.${meshes.name}-results`, "", { timeout: 15_000 });
  await mesh.host(triage(), { sort });
  await idle(mesh);
  expect(seen).toEqual({ a: [0, 1, 2] });
  await mesh.topics.rewind(Tickets, SORT, { sequence: 2 });
  await expect.poll(() => seen).toEqual({ a: [0, 1, 2, 1, 2] });
});

test("a key continues after a dead letter by default", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  await publish(mesh, ["a"], 3);
  const refusal = new MeshError("INVALID_INPUT", "Closed.");
  await mesh.host(triage(), { sort: (one) => (one.n === 1 ? Promise.reject(refusal) : sort(one)) });
  await expect.poll(() => seen).toEqual({ a: [0, 2] });
  expect(await lag(mesh)).toMatchObject({ givenUp: 1 });
});

test("with afterDeadLetter: wait, a key waits until its dead letter is retried, edited or discarded", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  const Triage = triage({ afterDeadLetter: "wait" });
  await publish(mesh, ["retried", "edited", "discarded"], 2);
  const refusal = new MeshError("INVALID_INPUT", "Closed.");
  const broken = await mesh.host(Triage, { sort: () => Promise.reject(refusal) });
  const stuck = () => mesh.topics.stuck(Tickets, SORT);
  const held = { state: "dead_letter", waiting: 1, reason: { message: "Closed." } };
  await expect.poll(stuck).toMatchObject([held, held, held]);
  await broken.drain();
  const release = gate();
  await mesh.host(Triage, {
    sort: async (one) => (one.n === 7 && (await release.opened), sort(one)),
  });
  const [retried, edited, discarded] = (await stuck()).map(({ task }) => task!);
  await mesh.tasks.deadLetters.retry(retried!);
  await mesh.tasks.deadLetters.retry(edited!, { input: { customer: "edited", n: 7 } });
  await mesh.tasks.deadLetters.discard(discarded!);
  await expect.poll(() => seen).toEqual({ retried: [0, 1], discarded: [1] });
  release.open();
  await expect.poll(() => seen["edited"]).toEqual([7, 1]);
});

test("an event that does not parse is a dead letter at once, even behind a busy key", async () => {
  const mesh = await meshes.join();
  const release = gate();
  await mesh.host(triage(), { sort: () => release.opened });
  await publish(mesh, ["a"], 1);
  await mesh.publish(await mesh.topics.get(Tickets.name), { customer: "a", n: "one" });
  (await meshes.nats()).publish(`${meshes.name}.evt.tickets.a`, "not an event");
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list()).toHaveLength(2);
  const letters = await Promise.all(
    (await deadLetters.list()).map(({ id }) => deadLetters.get(id)),
  );
  expect(Object.fromEntries(letters.map(({ reason, input }) => [reason, input]))).toEqual({
    INVALID_INPUT: { customer: "a", n: "one" },
    BAD_MESSAGE: new TextEncoder().encode("not an event"),
  });
  const retried = await deadLetters.retry(letters.find((one) => one.reason === "BAD_MESSAGE")!.id);
  await expect(retried.result()).rejects.toMatchObject({ code: "BAD_MESSAGE" });
  release.open();
  await idle(mesh);
});

test("an event as large as a message may be is handled", async () => {
  const mesh = await meshes.join();
  const length = (await meshes.nats()).info!.max_payload - 1_024;
  const lengths: unknown[] = [];
  await mesh.host(triage(), { sort: ({ text }) => lengths.push(text?.length) });
  await mesh.publish(Tickets, { customer: "a", n: 0, text: "x".repeat(length) });
  await expect.poll(() => lengths).toEqual([length]);
});

test("a listener takes over the position of a named subscription that is still at work", async () => {
  const [old, mesh] = [await meshes.join(), await meshes.join()];
  const Split = topic("tickets.{customer}", { schema: Ticket, durable: { partitions: 4 } });
  const { seen, sort } = ledger();
  const customers = upTo(8).map(String);
  await publish(old, customers, 20, Split);
  const named = await old.subscribe(
    Split,
    async (one) => {
      await sleep(20);
      if (one.n === 10) throw new Error("The named subscription gets no further.");
      sort(one);
    },
    { name: "old", from: "all", maxDeliveries: 1_000, retry: { max: "200ms" } },
  );
  await expect.poll(() => named.received).toBeGreaterThan(8);
  await mesh.host(triage({ topic: Split, replaces: "old" }), { sort });
  await expect.poll(() => seen, { timeout: 60_000 }).toEqual(all(customers, 20));
  expect(await mesh.topics.lag(Split)).toMatchObject([{ paused: true }, { replaces: "old" }]);
});

test("events that the topic deletes before their turn are counted, with or without a host", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  await mesh.queues.pause(SORT);
  const first = await mesh.host(triage(), { sort });
  await publish(mesh, ["a"], 4);
  await expect.poll(() => lag(mesh)).toMatchObject({ ackPending: 1, pending: 3, paused: true });
  await first.drain();
  await publish(mesh, ["b"], 2);
  const stream = `${meshes.name}-evt-tickets+{customer}`;
  await (await meshes.nats()).request(`$JS.API.STREAM.PURGE.${stream}`, "", { timeout: 15_000 });
  expect(await lag(mesh)).toMatchObject({ expired: 5, pending: 0, runnable: 0 });
  await mesh.publish(Tickets, { customer: "a", n: 9 });
  await mesh.topics.resume(Tickets, SORT);
  await mesh.host(triage(), { sort });
  await expect.poll(() => seen).toEqual({ a: [0, 9] });
  expect(await lag(mesh)).toMatchObject({ expired: 5 });
});

test("where selects the events, and a subscription is removed only without hosts", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  const hosted = await mesh.host(triage({ where: { customer: "a" } }), { sort });
  await publish(mesh, ["a", "b"], 2);
  await idle(mesh);
  expect(seen).toEqual({ a: [0, 1] });
  await expect(mesh.topics.remove(Tickets, SORT)).rejects.toMatchObject({ code: "CONFLICT" });
  await hosted.drain();
  await publish(mesh, ["b", "a", "c"], 2);
  expect(await lag(mesh)).toMatchObject({ pending: 2, runnable: 1, expired: 0 });
  await mesh.topics.remove(Tickets, SORT);
  expect(await mesh.topics.lag(Tickets)).toEqual([]);
});

test("a topic whose stream is created anew is read from its beginning", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  await mesh.host(triage(), { sort });
  await publish(mesh, ["a"], 3);
  await idle(mesh);
  const stream = `${meshes.name}-evt-tickets+{customer}`;
  await (await meshes.nats()).request(`$JS.API.STREAM.DELETE.${stream}`, "", { timeout: 15_000 });
  await publish(mesh, ["b"], 5);
  await expect.poll(() => seen).toEqual({ a: upTo(3), b: upTo(5) });
});

test("the position moves with an agent that is isolated", async () => {
  const mesh = await meshes.join();
  const { seen, sort } = ledger();
  const hosted = await mesh.host(triage(), { sort });
  await publish(mesh, ["a"], 2);
  await idle(mesh);
  await mesh.topics.pause(Tickets, SORT);
  await publish(mesh, ["b"], 2);
  await expect.poll(() => lag(mesh)).toMatchObject({ ackPending: 1 });
  await hosted.drain();
  await mesh.topics.resume(Tickets, SORT);
  const isolated = await meshes.join({ isolated: true });
  await isolated.isolate({ agents: ["triage"] });
  await isolated.host(triage(), { sort });
  await idle(isolated);
  expect(seen).toEqual(all(["a", "b"], 2));
  const keys = async () =>
    (await isolated.tasks.search({})).tasks.map((one) => one.handles?.key ?? "");
  await expect.poll(async () => (await keys()).toSorted().join("")).toBe("aabb");
});

test("a key that waits for a person holds no slot, says so, and asks once across a deploy", async () => {
  const [old, mesh] = [await meshes.join(), await meshes.join()];
  const { seen, sort } = ledger();
  const host = (on: Mesh) =>
    on.host(
      triage(),
      {
        async sort(one, { signal }) {
          if (one.customer === "a" && one.n === 0) await on.questions.ask("Refund?", { signal });
          sort(one);
        },
      },
      { taskConcurrency: 1, drainTimeout: 1 },
    );
  const asks = () =>
    expect
      .poll(() => mesh.topics.stuck(Tickets, SORT))
      .toMatchObject([{ key: "a", state: "input_required", waiting: 1 }]);
  await publish(mesh, ["a", "b"], 2);
  const first = await host(old);
  await expect.poll(() => seen).toEqual({ b: [0, 1] });
  await asks();
  await expect.poll(() => lag(mesh)).toMatchObject({ runnable: 0 });
  const [question] = (await mesh.questions.list()).questions;
  await first.drain();
  await host(mesh);
  await asks();
  await mesh.questions.answer(question!.id, true);
  await expect.poll(() => seen).toEqual(all(["a", "b"], 2));
});

test("tenantConcurrency limits the events of each publishing tenant", async () => {
  const mesh = await meshes.join();
  const Triage = agent("triage", {
    capabilities: { sort: { on: Tickets, durable: { tenantConcurrency: 1 } } },
  });
  const [running, release] = [[] as unknown[], gate()];
  await mesh.host(Triage, { sort: () => (running.push(currentWork().tenant), release.opened) });
  await forTenant("big", () => publish(mesh, ["a", "b", "c"], 1));
  await expect.poll(() => running).toEqual(["big"]);
  await forTenant("small", () => publish(mesh, ["d"], 1));
  await expect.poll(() => running).toEqual(["big", "small"]);
  release.open();
  await expect.poll(() => running).toHaveLength(4);
});
