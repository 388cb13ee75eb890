import { MeshError, agent, entity, topic } from "@plexus/core";
import type { EntityClient } from "@plexus/mesh";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { warningLog } from "../support/stored-events.ts";

const meshes = useMeshes();
const on = topic("deliveries", { schema: z.null(), durable: true });
const durable = { retry: { attempts: 3, first: 1, max: 1 } };
const Clerk = agent("clerk", { capabilities: { stock: { on, durable } } });
const Shelf = entity("shelf", {
  partitions: 1,
  state: z.number(),
  initial: 0,
  events: { added: z.number() },
  fold: { added: (sum, more) => sum + more },
  commands: {
    add: { input: z.number(), output: z.void() },
    count: { input: z.unknown(), output: z.number() },
  },
});

type Client = EntityClient<typeof Shelf>;
type Steps = (shelf: Client, more: { other: Client; attempt: number }) => Promise<unknown>;

async function hostShelves(onAdd?: () => void) {
  const mesh = await meshes.join();
  await mesh.host(Shelf, {
    add(count, context) {
      if (count < 0) throw new MeshError("CONFLICT", "The shelf is empty.");
      onAdd?.();
      context.emit("added", count);
    },
    count: (_, { state }) => state,
  });
  return mesh;
}

/** Returns what three attempts have seen. After each, another program adds 10. */
async function seenBy(steps: Steps, log = warningLog()): Promise<unknown[]> {
  const [owner, mesh] = await Promise.all([hostShelves(), meshes.join({ log })]);
  // Commands that arrive before the partition has its owner are sent again, in any order.
  await mesh.get(Shelf, "a").count(null);
  // Each attempt makes an idempotent call again.
  const add = { input: z.null(), output: z.void(), idempotent: true };
  const Porter = agent("porter", { capabilities: { add } });
  await owner.host(Porter, { add: () => owner.get(Shelf, "a").add(10) });
  const seen: unknown[] = [];
  await mesh.host(Clerk, {
    async stock(_, { attempt }) {
      seen.push(await steps(mesh.get(Shelf, "a"), { other: mesh.get(Shelf, "b"), attempt }));
      await owner.get(Porter).add(null);
      if (attempt < 3) throw new Error("Synthetic.");
    },
  });
  await (await mesh.submit(Clerk, "stock", null)).result();
  return seen;
}

const KEPT = [0, 0, 0];
const FRESH = [0, 10, 20];

test.each<[string, number[], Steps]>([
  ["a change", KEPT, (shelf) => shelf.add(1)],
  ["a stored command", KEPT, (shelf) => shelf.add.send(1)],
  ["another read and a change", KEPT, (shelf) => shelf.count(1).then(() => shelf.add(1))],
  [
    "a change in the second attempt",
    [0, 10, 10],
    async (shelf, { attempt }) => attempt > 1 && shelf.add(1),
  ],
  ["another read", FRESH, (shelf) => shelf.count(1)],
  ["a refused change", FRESH, (shelf) => shelf.add(-1).catch(() => undefined)],
  ["a change of another key", FRESH, (_, { other }) => other.add(1)],
])("a read before %s answers %j", async (_, expected, next) => {
  const steps: Steps = async (shelf, more) => [await shelf.count(null), await next(shelf, more)][0];
  expect(await seenBy(steps)).toEqual(expected);
});

test("a read after the last change stays fresh, and no read draws a warning", async () => {
  const log = warningLog();
  const seen = await seenBy(async (shelf) => {
    const [before] = await Promise.all([shelf.count(null), shelf.add(1, { id: "own" })]);
    return `${before} ${await shelf.count(null)}`;
  }, log);
  expect(seen).toEqual(["0 1", "0 11", "0 21"]);
  expect(log.warnings.filter((text) => text.includes("has no id"))).toEqual([]);
});

test.each([{ id: "own" }, {}])(
  "a read with a new input, before a change with %j, is fresh",
  async (options) => {
    const steps: Steps = async (shelf, { attempt }) =>
      [await shelf.count(attempt), await shelf.add(1, options)][0];
    expect(await seenBy(steps)).toEqual([0, 11, 21]);
  },
);

test("a read is kept if its host is gone before the change is answered", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [first, second] = await Promise.all([meshes.join({ servers: proxy.url }), meshes.join()]);
  const owner = await hostShelves(() => proxy.hold("toClient"));
  const seen: number[] = [];
  const host = (mesh: typeof first) => {
    const shelf = mesh.get(Shelf, "a");
    const stock = async () => {
      seen.push(await shelf.count(null));
      await shelf.add(1, { id: "own" });
    };
    return mesh.host(Clerk, { stock }, { drainTimeout: 1 });
  };
  await host(first);
  const task = await owner.submit(Clerk, "stock", null);
  await expect.poll(() => owner.get(Shelf, "a").count(null)).toBe(1);
  await proxy.cut();
  await first.close();
  await host(second);
  await task.result();
  expect(seen).toEqual([0, 0]);
});
