import { jetstreamManager } from "@nats-io/jetstream";
import { agent, entity, role, topic, type Listening } from "@plexus/core";
import { consoleRole } from "@plexus/gateway";
import { explain } from "@plexus/gateway/why";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const Seeds = topic("seeds", { schema: z.number(), durable: true });
const Shoots = topic("shoots", { schema: z.number(), durable: true });
const sower = (options: Pick<Listening, "budget"> = {}) =>
  agent("sower", { capabilities: { sow: { on: { topic: Seeds, ...options } } } });
const Grower = agent("grower", { capabilities: { grow: { on: Shoots } } });
const Helper = agent("helper", {
  capabilities: { water: { input: z.number(), output: z.void(), durable: true } },
});
const counts = (mesh: Mesh) =>
  expect.poll(async () => (await mesh.tasks.search()).counts, { timeout: 30_000 });
const sow = (mesh: Mesh, contract = sower()) =>
  mesh.host(contract, { sow: (n, context) => context.emit(Shoots, n) });

test.each([
  ["no budget writes only its outbox", {}, 1],
  ["a budget also writes a count and an admission", { budget: { calls: 5 } }, 3],
])("an event with %s", async (_, options, writes) => {
  const mesh = await meshes.join();
  await sow(mesh, sower(options));
  await mesh.publish(Seeds, 0);
  await counts(mesh).toMatchObject({ completed: 1 });
  const { streams } = await jetstreamManager(await meshes.nats());
  expect((await streams.info(`${meshes.name}-effects`)).state.messages).toBe(writes);
});

test("an event keeps the budget that it arrives with", async () => {
  const mesh = await meshes.join();
  await sow(mesh, sower({ budget: { calls: 0 } }));
  await mesh.publish(Seeds, 1, { budget: { calls: 1 } });
  await mesh.publish(Seeds, 2);
  await counts(mesh).toMatchObject({ completed: 1, dead: 1 });
  expect(await mesh.tasks.deadLetters.list()).toMatchObject([{ reason: "BUDGET_EXCEEDED" }]);
});

test.each([{ calls: -1 }, { call: 1 }, { time: "soon" }, 5, null])("%j is no budget", (budget) => {
  expect(() => sower({ budget: budget as never })).toThrow(/^sower.sow: /);
});

test("another role's count outlives a deploy, and only an operator stops a cascade", async () => {
  const Sower = sower({ budget: { calls: 5 } });
  const roles = [
    role("sowing", { hosts: [Sower], publishes: [Seeds, Shoots] }),
    role("growing", { hosts: [Grower], publishes: [Shoots] }),
  ];
  await using secured = await startSecured([...roles, consoleRole("ops", roles, { write: true })], {
    log: silent,
  });
  const [old, next] = [await secured.join("old", "sowing"), await secured.join("next", "sowing")];
  const [growing, ops] = [
    await secured.join("growing", "growing"),
    await secured.join("ops", "ops"),
  ];
  const [seen, deployed, gone] = [[] as number[], gate(), gate()];
  await sow(old, Sower);
  await growing.host(Grower, {
    async grow(n, context) {
      seen.push(n);
      if (n === 3) await deployed.opened;
      if (n === 10) await fired(context.signal);
      if (n === 20) await gone.opened;
      context.emit(Shoots, n + 1);
    },
  });
  await old.publish(Seeds, 1);
  await expect.poll(() => seen).toContain(3);
  await sow(next, Sower);
  await old.close();
  deployed.open();
  await counts(ops).toMatchObject({ dead: 1 });
  expect(seen.splice(0)).toEqual([1, 2, 3, 4, 5]);

  await next.publish(Seeds, 10, { id: "weed" });
  await expect.poll(() => seen).toContain(10);
  await expect(next.tasks.stopCascade("seeds#2")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await ops.tasks.stopCascade("weed");
  await counts(ops).toMatchObject({ canceled: 1 });

  // Without a host of the first agent, the second counts from zero.
  await next.publish(Seeds, 20);
  await expect.poll(() => seen).toContain(20);
  await next.close();
  gone.open();
  await counts(ops).toMatchObject({ dead: 2 });
  expect(seen).toEqual([10, 20, 21, 22, 23, 24, 25]);
}, 60_000);

test("a stop by an ended task reaches a delayed task, and hosts that start later", async () => {
  const mesh = await meshes.join();
  let task = "";
  await mesh.host(sower(), {
    async sow(n, context) {
      task ||= context.id;
      await mesh.submit(Helper, "water", n, { key: context.id, delay: "1h" });
      context.emit(Shoots, n);
    },
  });
  for (const n of [1, 2]) await mesh.publish(Seeds, n);
  await counts(mesh).toMatchObject({ completed: 2 });
  await expect(mesh.tasks.stopCascade("unknown")).rejects.toMatchObject({ code: "NO_TASK" });
  await mesh.tasks.stopCascade(task);
  await counts(mesh).toMatchObject({ canceled: 1 });

  const [late, seen] = [await meshes.join(), [] as unknown[]];
  await late.subscribe(Shoots, (n) => void seen.push(n), { name: "log", from: "all" });
  await expect.poll(() => seen).toEqual([2]);
  const reap = { on: { topic: Shoots, from: "all", gather: true } } as const;
  await late.host(agent("reaper", { capabilities: { reap } }), { reap: (all) => seen.push(all) });
  await expect.poll(() => seen).toEqual([2, [2]]);
  await counts(mesh).toMatchObject({ canceled: 2 });
});

test("a queued group loses only its stopped events, and its own events go on", async () => {
  const mesh = await meshes.join();
  const seen: unknown[] = [];
  for (const n of [1, 2, 3]) await mesh.publish(Seeds, n, { id: `s${n}` });
  await mesh.host(Grower, { grow: (n) => seen.push(n) });
  const durable = { retry: { attempts: 3, first: 10 } };
  const reap = { on: { topic: Seeds, from: "all", gather: true }, durable } as const;
  await mesh.host(agent("reaper", { capabilities: { reap } }), {
    async reap(all, context) {
      seen.push(`${all.join()} ${context.event?.ids?.join()}`);
      if (context.attempt === 3) return context.emit(Shoots, 9);
      await mesh.tasks.stopCascade(`s${context.attempt}`);
      throw new Error("Not yet.");
    },
  });
  await expect.poll(() => seen).toEqual(["1,2,3 s1,s2,s3", "2,3 s2,s3", "2,3 s2,s3", 9]);
  await counts(mesh).toMatchObject({ completed: 2 });
  expect((await mesh.tasks.search({ text: "s1" })).events).toMatchObject([{ outcome: "skipped" }]);
  expect((await mesh.tasks.search({ text: "s2" })).events).toBeUndefined();
  expect((await explain(mesh, "s1")).request?.steps).toMatchObject([{}, { state: "skipped" }]);
  const { steps } = (await explain(mesh, "shoots#1")).request!;
  expect(steps.slice(0, 2)).toMatchObject([{ eventId: "s2" }, { input: [2, 3] }]);
});

test("a stop cancels a run, whose compensation still reaches other agents", async () => {
  const mesh = await meshes.join();
  const [waits, seen] = [gate(), [] as number[]];
  const graph = new StateGraph({ n: z.number() }, { name: "planting" })
    .addNode("dig", () => ({}), { compensate: () => mesh.publish(Shoots, -1) })
    .addNode("wait", async (_, { signal }) => {
      waits.open();
      throw await fired(signal);
    })
    .addEdge(START, "dig")
    .addEdge("dig", "wait")
    .addEdge("wait", END)
    .compile();
  const Plots = topic("plots", { schema: z.object({ n: z.number() }), durable: true });
  await mesh.host(Grower, { grow: (n) => seen.push(n) });
  await hostGraph(mesh, graph);
  await mesh.host(agent("planter", { capabilities: { plant: { on: Plots } } }), {
    plant: graphTask(mesh, graph),
  });
  await mesh.publish(Plots, { n: 1 });
  await waits.opened;
  await mesh.tasks.stopCascade("plots#1");
  await expect.poll(() => seen).toEqual([-1]);
});

test("of a run that fails after a stop, only the compensation reaches other agents", async () => {
  const mesh = await meshes.join();
  const seen: number[] = [];
  const graph = new StateGraph({ n: z.number() }, { name: "weeding" })
    .addNode("dig", () => ({}), { compensate: () => mesh.publish(Shoots, -1) })
    .addNode("fail", async () => {
      await counts(mesh).toMatchObject({ completed: 1 });
      await mesh.tasks.stopCascade("seeds#1");
      await mesh.publish(Shoots, 1);
      throw new Error("Frost.");
    })
    .addEdge(START, "dig")
    .addEdge("dig", "fail")
    .addEdge("fail", END)
    .compile();
  const Weeds = topic("weeds", { schema: z.number() });
  await mesh.host(Grower, { grow: (n) => seen.push(n) });
  await hostGraph(mesh, graph);
  await mesh.subscribe(Weeds, async (n) => void (await remoteGraph(mesh, graph).invoke({ n })));
  await mesh.host(sower(), { sow: (n) => mesh.publish(Weeds, n) });
  await mesh.publish(Seeds, 0);
  await expect.poll(() => seen).toEqual([-1]);
});

test("a stop cancels a stored command, and other commands of its key go on", async () => {
  const mesh = await meshes.join();
  const seen: number[] = [];
  const Bed = entity("bed", {
    partitions: 1,
    state: z.number(),
    initial: () => 0,
    events: {},
    fold: {},
    commands: { fill: { input: z.number(), output: z.void() } },
  });
  await mesh.host(sower(), {
    sow: async (n, { id }) => void (await mesh.get(Bed, "b").fill.send(n, { id })),
  });
  for (const n of [1, 2]) await mesh.publish(Seeds, n);
  await counts(mesh).toMatchObject({ completed: 2 });
  await mesh.tasks.stopCascade("seeds#1");
  await mesh.host(Bed, { fill: (n) => void seen.push(n) });
  await expect.poll(() => seen).toEqual([2]);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test("each event of a group brings its listener's budget", async () => {
  const mesh = await meshes.join();
  const Beds = topic("beds", { schema: z.number(), durable: true });
  for (const n of upTo(5)) await mesh.publish(Beds, n);
  const on = { topic: Beds, from: "all", gather: true, budget: { calls: 1 } } as const;
  const grown: number[] = [];
  await mesh.host(Grower, { grow: (n) => void grown.push(n) });
  await mesh.host(agent("planter", { capabilities: { plant: { on } } }), {
    plant(beds, context) {
      for (const n of beds) context.emit(Shoots, n);
    },
  });
  await expect.poll(() => grown).toHaveLength(5);
});

test("without a listener's budget, a group has only that of its oldest event", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[][]];
  for (const n of upTo(3)) await mesh.publish(Seeds, n, { budget: { calls: 2 } });
  await mesh.publish(Seeds, 3);
  const reap = { on: { topic: Seeds, from: "all", gather: true } } as const;
  await mesh.host(agent("reaper", { capabilities: { reap } }), {
    reap(all, context) {
      seen.push(all);
      for (const n of all) context.emit(Seeds, n);
    },
  });
  await counts(mesh).toHaveProperty("dead");
  expect(seen).toEqual([[0, 1, 2, 3]]);
});

test("a group gets the budgets of all its events, and a loop does not renew them", async () => {
  const mesh = await meshes.join();
  const seen: number[][] = [];
  for (const n of upTo(3)) await mesh.publish(Seeds, n, { budget: { calls: 2 } });
  await mesh.publish(Seeds, -1);
  const reap = { on: { topic: Seeds, from: "all", gather: true, budget: { hops: 9 } } } as const;
  await mesh.host(agent("reaper", { capabilities: { reap } }), {
    reap(all, context) {
      seen.push(all);
      for (const n of all) if (n >= 0) context.emit(Seeds, n);
    },
  });
  await counts(mesh).toHaveProperty("dead");
  expect(seen.slice(0, 2)).toEqual([[0, 1, 2], [-1]]);
  expect(seen.slice(2).flat().length).toBeGreaterThanOrEqual(3);
  expect(seen.slice(2).flat().length).toBeLessThanOrEqual(6);
});
