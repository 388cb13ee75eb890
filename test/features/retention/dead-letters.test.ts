import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, entity, topic } from "@plexus/core";
import { budgetBucket, listBudgets, setBudget } from "@plexus/llm";
import { END, START, StateGraph, graphTask, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const DAY_NS = 86_400e9;
const SOON = { timeout: 15_000 };
const bug = () => new MeshError("BUDGET_EXCEEDED", "The budget is spent.");
const Press = agent("press", {
  capabilities: { print: { input: z.void(), output: z.void(), durable: true } },
});
const streams = async () => (await jetstreamManager(await meshes.nats())).streams;
const daysOfLetters = async () =>
  (await (await streams()).info(`${meshes.name}-dead`)).config.max_age / DAY_NS;
const open = async (options = {}) =>
  (await meshes.join(options)).submit(Press, "print", undefined, { delay: "1h" });

test("dead letters have no age, and lose only the one that nobody has chosen", async () => {
  await open();
  expect(await daysOfLetters()).toBe(0);
  await (await streams()).update(`${meshes.name}-dead`, { max_age: 14 * DAY_NS });
  await open();
  expect(await daysOfLetters()).toBe(0);
  await open({ tasks: { deadLetters: "14d" } });
  await open();
  expect(await daysOfLetters()).toBe(14);
});

test("an age of 14 days that a new stream has got from the option stays", async () => {
  await open({ tasks: { deadLetters: "14d" } });
  await open();
  expect(await daysOfLetters()).toBe(14);
});

test("a failed command waits while its letter finds no room", async () => {
  const Meter = entity("meter", {
    partitions: 1,
    state: z.number(),
    initial: 0,
    events: { read: z.number() },
    fold: { read: (_, value) => value },
    commands: { read: { input: z.number(), output: z.void() } },
  });
  await open();
  const resize = async (max_bytes: number) =>
    (await streams()).update(`${meshes.name}-dead`, { max_bytes });
  await resize(10);
  const mesh = await meshes.join();
  await mesh.host(Meter, {
    read() {
      throw bug();
    },
  });
  await mesh.get(Meter, "m1").read.send(4);
  await expect.poll(() => mesh.metrics.metrics(), SOON).toContain('{reason="stalled"} 1');
  await resize(-1);
  await expect.poll(() => mesh.tasks.deadLetters.list(), SOON).toMatchObject([{ agent: "meter" }]);
});

test("a prune spares the threads and budgets of dead letters, until these are discarded", async () => {
  const mesh = await meshes.join();
  const graph = new StateGraph({ jams: z.boolean().default(false) }, { name: "bind" })
    .addNode("glue", ({ jams }) => {
      if (jams) throw bug();
      return {};
    })
    .addEdge(START, "glue")
    .addEdge("glue", END)
    .compile();
  const input = z.object({ jams: z.boolean() });
  const Bindery = agent("bindery", {
    capabilities: { bind: { input, output: z.unknown(), durable: true } },
  });
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);
  await mesh.host(Bindery, { bind: graphTask(mesh, graph) });
  await setBudget(budgetBucket(mesh), "run:atlas", { usd: 1 });
  await remote.invoke({ jams: false }, { thread: "novel" });
  await mesh.schedules.set("atlas", { every: "365d", graph: "bind", input: { jams: true } });
  const thread = await mesh.schedules.trigger("atlas");
  await mesh.submit(Bindery, "bind", { jams: true });
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list(), SOON).toHaveLength(2);
  const prune = async () =>
    (await mesh.prune({ threads: "0s", budgets: "0s" })).places.map(
      ({ deleted, problem }) => problem ?? deleted,
    );

  await expect.poll(async () => (await remote.getState(thread))?.status).toBe("failed");
  expect(await prune()).toEqual([1, 0]);
  expect(await listBudgets(budgetBucket(mesh))).toHaveLength(1);
  for (const { id } of await deadLetters.list()) await deadLetters.discard(id);
  expect(await prune()).toEqual([2, 1]);
});

test("a prune spares the runs that dead work has started, so that its retry repeats none", async () => {
  const mesh = await meshes.join();
  const glued: string[] = [];
  const graph = new StateGraph({ title: z.string() }, { name: "bind" })
    .addNode("glue", ({ title }) => {
      glued.push(title);
      return {};
    })
    .addEdge(START, "glue")
    .addEdge("glue", END)
    .compile();
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);
  const Titles = topic("titles", { schema: z.string(), durable: true });
  const Shop = agent("shop", {
    capabilities: {
      order: { input: z.string(), output: z.void(), durable: true },
      stock: { on: Titles },
    },
  });
  let isBroken = true;
  const bind = async (title: string) => {
    await remote.invoke({ title });
    if (isBroken) throw bug();
  };
  await mesh.host(Shop, { order: bind, stock: bind });
  await bind("novel").catch(() => undefined);
  await mesh.submit(Shop, "order", "atlas");
  await mesh.publish(Titles, "bible");
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list(), SOON).toHaveLength(2);

  expect((await mesh.prune({ threads: "0s" })).places).toMatchObject([{ deleted: 1 }]);
  isBroken = false;
  for (const { id } of await deadLetters.list()) await (await deadLetters.retry(id)).result();
  expect(glued.toSorted()).toEqual(["atlas", "bible", "novel"]);
});

test("a prune spares the threads that dead and waiting work has named, until that work ends", async () => {
  const mesh = await meshes.join();
  const glued: string[] = [];
  const graph = new StateGraph({ title: z.string() }, { name: "bind" })
    .addNode("glue", ({ title }) => (glued.push(title), {}))
    .addEdge(START, "glue")
    .addEdge("glue", END)
    .compile();
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);
  const durable = { retry: { first: "1h", max: "1h" } } as const;
  const Shop = agent("shop", {
    capabilities: { order: { input: z.string(), output: z.void(), durable } },
  });
  let isBroken = true;
  await mesh.host(Shop, {
    async order(title, { id }) {
      await remote.invoke({ title }, { thread: `shelf of ${title}` });
      await remote.invoke({ title: `${title} II` }, { id });
      if (isBroken) throw title === "atlas" ? bug() : new Error("The glue is wet.");
    },
  });
  const dead = await mesh.submit(Shop, "order", "atlas");
  const waiting = await mesh.submit(Shop, "order", "bible");
  await expect(dead.result()).rejects.toThrow("budget");
  await expect.poll(async () => (await waiting.status()).attempt, SOON).toBe(2);
  const prune = async () => (await mesh.prune({ threads: "0s" })).places;

  expect(await prune()).toMatchObject([{ deleted: 0 }]);
  isBroken = false;
  await (await mesh.tasks.deadLetters.retry(dead.id)).result();
  await waiting.cancel();
  expect(glued).toHaveLength(4);
  await expect
    .poll(
      () =>
        prune()
          .then(() => remote.getState("shelf of bible"))
          .catch(({ code }) => code),
      SOON,
    )
    .toBe("NO_RUN");
});
