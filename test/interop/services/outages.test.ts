import { agent, entity, topic, type RetryPolicy } from "@plexus/core";
import { hostRecorded } from "@plexus/frameworks";
import { breaker } from "@plexus/llm";
import {
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  graphTask,
  hostGraph,
  remoteGraph,
} from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();

const Parcel = z.object({ id: z.string() });
const Parcels = topic("parcels.{id}", { schema: Parcel, durable: true });
const QUICK = { first: 1, max: 1 };
const shape = { input: Parcel, output: z.unknown() };
const depot = (retry: RetryPolicy = {}) =>
  agent("depot", {
    capabilities: { ship: { on: Parcels, durable: { retry: { ...QUICK, ...retry } } } },
  });
const Labels = agent("labels", {
  capabilities: { print: { ...shape, durable: { retry: QUICK } } },
});
const Rates = agent("rates", { capabilities: { quote: { ...shape, idempotent: true } } });

/** A service that refuses its first requests. */
function carrier(failures: number, status = 503) {
  const service = {
    failures,
    asked: 0,
    booked: 0,
    book: (): null => {
      if (++service.asked <= service.failures)
        throw new Error("No pickup.", { cause: new Response(null, { status }) });
      service.booked++;
      return null;
    },
  };
  return service;
}

test("an event waits in its last attempt, and says for what", async () => {
  const [mesh, service, attempts] = [await meshes.join(), carrier(Infinity), [] as number[]];
  await mesh.host(depot(), { ship: (_, { attempt }) => (attempts.push(attempt), service.book()) });
  await mesh.publish(Parcels, { id: "a" });
  await expect
    .poll(() => mesh.topics.stuck(Parcels, "depot.ship"))
    .toMatchObject([
      { state: "postponed", reason: { message: expect.stringContaining("HTTP 503") } },
    ]);
  service.failures = 0;
  await expect.poll(() => service.booked).toBe(1);
  expect(attempts.slice(0, 6)).toEqual([1, 2, 3, 4, 5, 5]);
});

test.each([{ attempts: 2 }, { wait: 0 }, { wait: 300 }])(
  "with %o, an event is given up",
  async (retry) => {
    const mesh = await meshes.join();
    await mesh.host(depot(retry), { ship: carrier(Infinity).book });
    await mesh.publish(Parcels, { id: "a" });
    await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
  },
);

test.each(["handler", "graph"])(
  "a task's %s waits if a listener has submitted it, and not for a caller",
  async (kind) => {
    const [mesh, service] = [await meshes.join(), carrier(Infinity)];
    const graph = new StateGraph(Parcel.shape, { name: "printing" })
      .addNode("book", () => (service.book(), {}))
      .addEdge(START, "book")
      .addEdge("book", END)
      .compile();
    await using _ = await hostGraph(mesh, graph);
    await mesh.host(Labels, { print: kind === "graph" ? graphTask(mesh, graph) : service.book });
    const awaited = await mesh.submit(Labels, "print", { id: "a" });
    await expect(awaited.result()).rejects.toMatchObject({ code: "AGENT_FAILED" });

    service.failures = 2 * service.asked + 1;
    await mesh.host(depot(), {
      ship: async (parcel, { id: key }) =>
        void (await mesh.submit(Labels, "print", parcel, { key })),
    });
    await mesh.publish(Parcels, { id: "b" });
    await expect.poll(() => service.booked).toBe(1);
  },
);

/** A graph that pays, and then books a pickup. */
function shipping(service: ReturnType<typeof carrier>, retry?: RetryPolicy) {
  const paid: string[] = [];
  const builder = new StateGraph(Parcel.shape, { name: "shipping" })
    .addNode("pay", ({ id }) => (paid.push(id), {}))
    .addNode("book", () => (service.book(), {}), retry ? { retry } : {})
    .addEdge(START, "pay")
    .addEdge("pay", "book")
    .addEdge("book", END);
  return { paid, builder };
}

test.each(["local", "hosted"])("a listener's %s run continues after an outage", async (kind) => {
  const [mesh, service] = [await meshes.join(), carrier(7)];
  const { paid, builder } = shipping(service);
  await using _ = await hostGraph(mesh, builder.compile());
  const local = builder.compile({ checkpointer: new MemoryCheckpointer() });
  const graph = kind === "local" ? local : remoteGraph(mesh, builder.compile());
  await mesh.host(depot(), {
    ship: async (parcel, { id }) => void (await graph.invoke(parcel, { thread: id, id })),
  });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => service.booked).toBe(1);
  expect(paid).toEqual(["a"]);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test("a listener starts a run again that had finished nothing", async () => {
  const [mesh, service] = [await meshes.join(), carrier(7)];
  const graph = new StateGraph(Parcel.shape)
    .addNode("book", () => (service.book(), {}))
    .addEdge(START, "book")
    .addEdge("book", END)
    .compile();
  await mesh.host(depot(), { ship: async (parcel) => void (await graph.invoke(parcel)) });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => service.booked).toBe(1);
});

test.each([
  ["would pay again", undefined, /would repeat finished steps/],
  ["states its node's attempts", { attempts: 1 }, /HTTP 503/],
])("a listener does not wait for a run that %s", async (_, retry, message) => {
  const [mesh, service] = [await meshes.join(), carrier(1)];
  const { paid, builder } = shipping(service, retry);
  const graph = builder.compile({ checkpointer: new MemoryCheckpointer() });
  await mesh.host(depot(), {
    ship: async (parcel, { id }) => void (await graph.invoke(parcel, retry && { thread: id, id })),
  });
  await mesh.publish(Parcels, { id: "a" });
  await expect
    .poll(async () => (await mesh.tasks.deadLetters.list()).map((letter) => letter.message))
    .toEqual([expect.stringMatching(message)]);
  expect([paid, service.asked]).toEqual([["a"], 1]);
});

test("a listener does not wait again for a task that has given up", async () => {
  const mesh = await meshes.join();
  await mesh.host(Labels, { print: carrier(Infinity).book });
  await mesh.host(depot(), {
    ship: async (parcel, { id: key }) =>
      (await mesh.submit(Labels, "print", parcel, { key, retry: { attempts: 1 } })).result(),
  });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(2);
});

test("a listener waits for the outage of an agent that it calls", async () => {
  const [mesh, other, service] = [await meshes.join(), await meshes.join(), carrier(6)];
  await other.host(Rates, { quote: service.book });
  await mesh.host(depot(), { ship: (parcel) => mesh.get(Rates).quote(parcel) });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => service.booked).toBe(1);
});

test("a hosted agent waits for the outage of an agent that it calls, unless a caller waits", async () => {
  const [mesh, other, service] = [await meshes.join(), await meshes.join(), carrier(4)];
  await other.host(Rates, { quote: service.book });
  await using clerk = await hostRecorded(mesh, "clerk", async (id: string) => {
    await mesh.get(Rates).quote({ id });
    return id;
  });
  await expect(clerk.run("a")).rejects.toMatchObject({ code: "AGENT_FAILED" });
  expect(service.asked).toBe(1);
  await mesh.host(depot(), { ship: ({ id }, { id: key }) => clerk.run(id, { key }) });
  await mesh.publish(Parcels, { id: "b" });
  await expect.poll(() => service.booked, { timeout: 30_000 }).toBe(1);
});

test.each(["listener", "subscription"])(
  "a %s's tries in an outage do not use up its calls",
  async (kind) => {
    const [mesh, service] = [await meshes.join(), carrier(kind === "listener" ? 7 : 2)];
    const Sorted = topic("sorted", { schema: Parcel, durable: true });
    const ask = { ...shape, idempotent: true };
    const Broker = agent("broker", { capabilities: { ask, weigh: shape } });
    const sort = { on: { topic: Parcels, budget: { calls: 4 } } };
    const ship = (parcel: z.infer<typeof Parcel>) =>
      Promise.all([mesh.get(Broker).weigh(parcel), mesh.get(Broker).ask(parcel)]);
    await mesh.host(Rates, { quote: service.book });
    await mesh.host(Broker, { weigh: () => 1, ask: (parcel) => mesh.get(Rates).quote(parcel) });
    await mesh.host(agent("sorter", { capabilities: { sort } }), {
      sort: (parcel, context) => context.emit(Sorted, parcel),
    });
    const capabilities = { ship: { on: Sorted, durable: { retry: QUICK } } };
    if (kind === "listener") await mesh.host(agent("depot", { capabilities }), { ship });
    else await mesh.subscribe(Sorted, ship, { name: "depot" });
    await mesh.publish(Parcels, { id: "a" });
    await expect.poll(() => service.booked).toBe(1);
  },
);

test("a named subscription waits in its last delivery", async () => {
  const [mesh, service] = [await meshes.join(), carrier(10)];
  await mesh.subscribe(Parcels, () => void service.book(), { name: "pickups", retry: QUICK });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => service.booked).toBe(1);
});

test("a stored command waits in its last attempt", async () => {
  const [mesh, service] = [await meshes.join(), carrier(5)];
  const Van = entity("van", {
    state: z.number(),
    initial: 0,
    events: { loaded: z.null() },
    fold: { loaded: (n) => n + 1 },
    commands: { load: shape },
  });
  await mesh.host(Van, { load: service.book });
  const sent = await mesh.get(Van, "1").load.send({ id: "a" });
  await sent.result({ timeout: "30s" });
  expect(service.booked).toBe(1);
});

test("a lone event outlasts the failures that open a breaker, and its trials", async () => {
  const [mesh, service] = [await meshes.join(), carrier(8, 500)];
  using book = breaker(service.book, { reset: 20 });
  await mesh.host(depot(), { ship: () => book() });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => service.booked).toBe(1);
});

test("an event that fails behind a breaker while other calls succeed is given up", async () => {
  const [mesh, service] = [await meshes.join(), carrier(Infinity, 500)];
  using book = breaker((isSound: boolean) => isSound || service.book());
  await mesh.host(depot(), { ship: () => book(true).then(() => book(false)) });
  await mesh.publish(Parcels, { id: "a" });
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
});

test("a caller's timeout names the absent agent, and wait: 0 fails the task", async () => {
  const mesh = await meshes.join();
  await mesh.host(Labels, { print: (parcel) => mesh.get(Rates).quote(parcel) });
  const waiting = await mesh.submit(Labels, "print", { id: "a" });
  await expect
    .poll(() => waiting.result({ timeout: 50 }).catch(String))
    .toMatch(/within 50 ms.*wait: 0.*rates/);
  const hasty = await mesh.submit(
    Labels,
    "print",
    { id: "b" },
    { retry: { attempts: 1, wait: 0 } },
  );
  await expect(hasty.result()).rejects.toMatchObject({ code: "NO_AGENT" });
});

test("a waiting node's tries do not use up a budget of calls", async () => {
  const [mesh, service] = [await meshes.join(), carrier(7)];
  const retry = { ...QUICK, attempts: 1, wait: "1m" } as const;
  const graph = new StateGraph(Parcel.shape)
    .addNode(
      "quote",
      (parcel) =>
        mesh
          .get(Rates)
          .quote(parcel)
          .then(() => ({})),
      { retry },
    )
    .addEdge(START, "quote")
    .addEdge("quote", END)
    .compile();
  await mesh.host(Rates, { quote: service.book });
  await mesh.host(depot(), { ship: async (parcel) => void (await graph.invoke(parcel)) });
  await mesh.publish(Parcels, { id: "a" }, { budget: { calls: 1 } });
  await expect.poll(() => service.booked).toBe(1);
});
