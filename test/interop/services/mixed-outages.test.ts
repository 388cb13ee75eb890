import { setTimeout as sleep } from "node:timers/promises";
import { agent, entity, topic } from "@plexus/core";
import {
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  graphTask,
  hostGraph,
  remoteGraph,
} from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { warningLog } from "../imports/log.ts";

const meshes = useMeshes();

const Parcel = z.object({ id: z.string() });
const Parcels = topic("parcels.{id}", { schema: Parcel, durable: true });
const QUICK = { first: 1, max: 1 };
const shape = { input: Parcel, output: z.unknown() };
const depot = () =>
  agent("depot", {
    capabilities: { ship: { on: Parcels, durable: { retry: QUICK } } },
  });

/** A service that answers with these statuses, and then works. */
function carrier(...statuses: number[]) {
  const service = {
    booked: 0,
    book: (): null => {
      const status = statuses.shift();
      if (status) throw new Error("No pickup.", { cause: new Response(null, { status }) });
      service.booked++;
      return null;
    },
  };
  return service;
}

type Mesh = Awaited<ReturnType<typeof meshes.join>>;
const booking = (book: () => null) =>
  new StateGraph(Parcel.shape, { name: "booking" })
    .addNode("book", () => (book(), {}), { retry: QUICK })
    .addEdge(START, "book")
    .addEdge("book", END);

/** Each hosts work that calls `book` for a parcel. */
const KINDS: Record<string, (mesh: Mesh, book: () => null) => Promise<unknown>> = {
  "a listener": (mesh, book) => mesh.host(depot(), { ship: book }),
  "a named subscription": (mesh, book) =>
    mesh.subscribe(Parcels, () => void book(), { name: "pickups", retry: QUICK }),
  async "a listener that calls another agent"(mesh, book) {
    const Rates = agent("rates", { capabilities: { quote: { ...shape, idempotent: true } } });
    await (await meshes.join()).host(Rates, { quote: book });
    await mesh.host(depot(), { ship: (parcel) => mesh.get(Rates).quote(parcel) });
  },
  async "a node"(mesh, book) {
    const graph = booking(book).compile();
    await hostGraph(mesh, graph);
    await mesh.host(depot(), { ship: graphTask(mesh, graph) });
  },
  async "a listener's local run"(mesh, book) {
    const graph = booking(book).compile({ checkpointer: new MemoryCheckpointer() });
    await mesh.host(depot(), {
      ship: async (parcel, { id }) => void (await graph.invoke(parcel, { thread: id, id })),
    });
  },
  async "a listener's hosted run"(mesh, book) {
    await hostGraph(mesh, booking(book).compile());
    const graph = remoteGraph(mesh, booking(book).compile());
    await mesh.host(depot(), {
      ship: async (parcel, { id }) => void (await graph.invoke(parcel, { thread: id, id })),
    });
  },
};

test.each(Object.entries(KINDS))("%s outlasts the stray answers of an outage", async (_, host) => {
  const mesh = await meshes.join();
  const service = carrier(503, 503, 503, 503, 503, 500, 504, 500, 504, 500, 504);
  await host(mesh, service.book);
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => service.booked, { timeout: 60_000 }).toBe(1);
});

test("a stored command outlasts the stray answers of an outage", async () => {
  const [mesh, service] = [await meshes.join(), carrier(503, 500, 504, 500, 504)];
  const Van = entity("van", {
    state: z.number(),
    initial: 0,
    events: { loaded: z.null() },
    fold: { loaded: (n) => n + 1 },
    commands: { load: shape },
  });
  await mesh.host(Van, { load: service.book });
  await (await mesh.get(Van, "1").load.send({ id: "a" })).result({ timeout: "1m" });
  expect(service.booked).toBe(1);
});

test.each(["effect", "answer"])("a new %s restarts the clock of a wait", async (progress) => {
  const [mesh, first, second] = [await meshes.join(), carrier(503), carrier(503)];
  const retry = { ...QUICK, attempts: 1, wait: 3_000 };
  const capabilities = { ship: { on: Parcels, durable: { retry } } };
  await mesh.host(agent("depot", { capabilities }), {
    async ship(_, context) {
      first.book();
      if (progress === "effect") await context.effect(["pack"], () => sleep(3_100));
      else await mesh.questions.ask("Ship it?", { key: context.id });
      second.book();
    },
  });
  await mesh.publish(Parcels, { id: "a" });
  if (progress === "answer") {
    const open = async () => (await mesh.questions.list()).questions;
    await vi.waitUntil(async () => (await open()).length > 0, 15_000);
    await sleep(3_100);
    await mesh.questions.answer((await open())[0]!.id, true);
  }
  await expect.poll(() => second.booked).toBe(1);
});

test.each([
  [{ attempts: 3 }, 1],
  [{ attempts: 3, wait: 0 }, 0],
  [{ first: 1 }, 0],
])("a listener with the policy %o gets %i warnings about its wait", async (retry, count) => {
  const { log, warnings } = warningLog();
  const mesh = await meshes.join({ log });
  const capabilities = { ship: { on: Parcels, durable: { retry } } };
  await mesh.host(agent("depot", { capabilities }), { ship: () => null });
  expect(warnings.filter(({ text }) => text.includes("retry.wait"))).toHaveLength(count);
});
