import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, topic, type Listening } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();

const Ticket = z.object({ customer: z.string(), n: z.number(), text: z.string().optional() });
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
const triage = (options: Partial<Listening<typeof Tickets>> = {}) =>
  agent("triage", { capabilities: { sort: { on: { topic: Tickets, ...options } } } });
const KB = 1_024;

const streams = async () =>
  (await jetstreamManager(await meshes.nats(), { timeout: 15_000 })).streams;

/** Creates the subscription, limits the queue, and joins the mesh anew. */
async function withQueueOf(bytes: number) {
  await (await (await meshes.join()).host(triage(), { sort() {} })).drain();
  await (await streams()).update(`${meshes.name}-tasks`, { max_bytes: bytes });
  return meshes.join();
}

test.each([
  ["together exceed a message", 65_536 * KB, 20, 100 * KB],
  ["each exceed a quarter of it", 256 * KB, 2, 100 * KB],
  ["have a position that would fill it", 32 * KB, 60, 0],
])("a sized queue takes events that %s", async (_, limit, count, length) => {
  const mesh = await withQueueOf(limit);
  const text = "x".repeat(length);
  await Promise.all(upTo(count).map((n) => mesh.publish(Tickets, { customer: `c${n}`, n, text })));
  let handled = 0;
  await mesh.host(triage(), { sort: () => handled++ });
  await expect.poll(() => handled, { timeout: 60_000 }).toBe(count);
});

test("another agent's backlog in a sized queue does not stop a listener", async () => {
  const mesh = await withQueueOf(256 * KB);
  const file = { input: z.string(), output: z.void(), durable: true } as const;
  const Clerk = agent("clerk", { capabilities: { file } });
  for (const _ of upTo(2)) await mesh.submit(Clerk, "file", "x".repeat(40 * KB));
  const seen: number[] = [];
  await mesh.host(triage(), { sort: ({ n }) => seen.push(n) });
  for (const n of upTo(2)) await mesh.publish(Tickets, { customer: "a", n });
  await expect.poll(() => seen).toEqual([0, 1]);
});

test("a key waits for an edited retry of a dead letter that no dispatcher has seen", async () => {
  const mesh = await meshes.join();
  const Triage = triage({ afterDeadLetter: "wait" });
  const [started, failure, release] = [gate(), gate(), gate()];
  let running = 0;
  const broken = await mesh.host(Triage, {
    async sort() {
      if (++running === 2) started.open();
      await failure.opened;
      throw new MeshError("INVALID_INPUT", "Closed.");
    },
  });
  for (const n of upTo(4)) await mesh.publish(Tickets, { customer: n % 2 ? "b" : "a", n });
  await started.opened;
  const drained = broken.drain();
  failure.open();
  await drained;
  const { deadLetters } = mesh.tasks;
  for (const { id } of await deadLetters.list()) {
    const { customer } = Ticket.parse((await deadLetters.get(id)).input);
    if (customer === "a") await deadLetters.retry(id, { input: { customer, n: 7 } });
    else await deadLetters.discard(id);
  }
  const seen: number[] = [];
  await mesh.host(Triage, {
    sort: async ({ n }) => (n === 7 && (await release.opened), seen.push(n)),
  });
  await mesh.publish(Tickets, { customer: "b", n: 5 });
  await expect.poll(() => seen).toContain(5);
  release.open();
  await expect.poll(() => seen).toEqual([3, 5, 7, 2]);
});

test("a listener that has had no event yet notices that its topic's stream is new", async () => {
  const mesh = await meshes.join();
  const seen: number[] = [];
  const host = () => mesh.host(triage(), { sort: ({ n }) => seen.push(n) });
  for (const n of [8, 9]) await mesh.publish(Tickets, { customer: "a", n });
  await (await host()).drain();
  await (await streams()).delete(`${meshes.name}-evt-tickets+{customer}`);
  for (const n of upTo(3)) await mesh.publish(Tickets, { customer: "a", n });
  await host();
  await expect.poll(() => seen).toEqual([0, 1, 2]);
});

test("an event on which the schema throws holds up no other", async () => {
  const mesh = await meshes.join();
  const link = z.object({ url: z.string().transform((text) => new URL(text).host) });
  const schema = z.union([link, z.object({ n: z.number() })]);
  const Links = topic("links", { schema, durable: true });
  const seen: unknown[] = [];
  await mesh.host(agent("reader", { capabilities: { read: { on: Links } } }), {
    read: (value) => seen.push(value),
  });
  const untyped = await mesh.topics.get(Links.name);
  await mesh.publish(untyped, { url: "no URL", more: 1 });
  await mesh.publish(untyped, { n: 1 });
  await expect.poll(() => seen).toEqual([{ n: 1 }]);
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
});

test("a forgettable agent warns that the tasks of events are about nobody", async () => {
  const warnings: unknown[] = [];
  const log = { ...silent, warn: (_: unknown, text?: string) => void warnings.push(text) };
  const mesh = await meshes.join({ log: { ...log, child: () => log } });
  await mesh.host(agent("triage", { ...triage(), forgettable: true }), { sort() {} });
  expect(warnings).toContainEqual(expect.stringContaining("plexus forget"));
});
