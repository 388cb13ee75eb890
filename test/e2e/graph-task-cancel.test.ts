import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, role } from "@plexus/core";
import type { HostOptions, SubmitOptions, TaskHandle } from "@plexus/mesh";
import {
  END,
  START,
  StateGraph,
  graphTask,
  hostGraph,
  remoteGraph,
  taskNode,
  taskThread,
  type NodeContext,
} from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, upTo, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";

const meshes = useMeshes();
const state = { seats: z.number() };
const spec = { input: z.object(state), output: z.object(state), durable: true } as const;
const Travel = agent("travel", { capabilities: { book: spec, quote: spec } });
const SOON = { timeout: 20_000, interval: 100 };

/** A graph that holds seats, waits as `wait` does, and then issues tickets. Its hosts and the client are three connections. */
async function openTravel(wait: (context: NodeContext) => unknown, options: HostOptions = {}) {
  const did: string[] = [];
  const graph = new StateGraph(state, { name: "trip" })
    .addNode("hold", () => void did.push("hold"), {
      compensate: (_, context) => context.effect("release", () => void did.push("release")),
    })
    .addNode("wait", async (_, context) => {
      did.push("wait");
      await wait(context);
      await context.effect("pay", () => did.push("pay"));
    })
    .addNode("issue", () => void did.push("issue"))
    .addEdge(START, "hold")
    .addEdge("hold", "wait")
    .addEdge("wait", "issue")
    .addEdge("issue", END)
    .compile();
  const [graphs, desk, client] = [await meshes.join(), await meshes.join(), await meshes.join()];
  const hosted = await hostGraph(graphs, graph);
  const handlers = { book: graphTask(desk, graph), quote: (input: { seats: number }) => input };
  const host = await desk.host(Travel, handlers, { drainTimeout: 1, ...options });
  const run = async ({ id }: TaskHandle) =>
    (await remoteGraph(client, graph).getState(taskThread(id))).status;
  const begun = (count = 1) =>
    expect.poll(() => did.filter((one) => one === "wait").length, SOON).toBe(count);
  return { did, graph, graphs, hosted, host, client, run, begun };
}

const UNDONE = ["hold", "wait", "release"];

test.each(["lives", "is gone"])(
  "a canceled task's run begins nothing more and is compensated, when the task's host %s",
  async (fate) => {
    const slow = gate();
    const { did, host, client, run, begun } = await openTravel(() => slow.opened);
    const task = await client.submit(Travel, "book", { seats: 2 });
    await begun();
    if (fate === "is gone") await host.drain();
    expect(await client.tasks.get(task.id).cancel()).toBe(true);
    slow.open();
    await expect.poll(() => run(task), SOON).toBe("canceled");
    expect(did).toEqual(UNDONE);
  },
);

test.each<[string, (context: NodeContext) => unknown]>([
  ["a person", (context) => context.interrupt("Window or aisle?")],
  ["a timer", (context) => context.sleep("2h")],
])(
  "a run that waits for %s is canceled with its task, without the task's host",
  async (_, wait) => {
    const { did, host, client, run, begun } = await openTravel(wait);
    const task = await client.submit(Travel, "book", { seats: 2 });
    await begun();
    await expect.poll(() => run(task), SOON).toBe("waiting");
    await host.drain();
    await task.cancel();
    await expect.poll(() => run(task), SOON).toBe("canceled");
    expect([did, (await client.questions.list()).questions]).toEqual([UNDONE, []]);
  },
);

test("a run whose graph has no host at the cancel is canceled when one is back", async () => {
  const { graph, graphs, hosted, client, run } = await openTravel((ctx) => ctx.interrupt("Sure?"));
  const task = await client.submit(Travel, "book", { seats: 2 });
  await expect.poll(() => task.status(), SOON).toMatchObject({ state: "input_required" });
  await hosted.drain();
  await task.cancel();
  await hostGraph(graphs, graph);
  await expect.poll(() => run(task), SOON).toBe("canceled");
});

test("a task that misses its deadline aborts the node of its run", async () => {
  const { did, client, run } = await openTravel(({ signal }) => fired(signal));
  const task = await client.submit(Travel, "book", { seats: 2 }, { deadline: "5s" });
  await expect(task.result()).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect.poll(() => run(task), SOON).toBe("canceled");
  expect(did).toEqual(UNDONE);
});

test("a run begins no effect after its task's deadline, although nobody tells it", async () => {
  const slow = gate();
  const { did, host, client, run, begun } = await openTravel(() => slow.opened);
  const task = await client.submit(Travel, "book", { seats: 2 }, { deadline: "5s" });
  const over = sleep(5_050);
  await begun();
  await host.drain();
  await over;
  slow.open();
  await expect.poll(() => run(task), SOON).toBe("canceled");
  expect(did).toEqual(UNDONE);
});

test("the tasks that a node waits for are canceled with its run, unless they are spared or shared", async () => {
  const Hotel = agent("hotel", { capabilities: { reserve: spec } });
  const children: TaskHandle[] = [];
  const reserve = (options: SubmitOptions = {}): Promise<TaskHandle> =>
    graphs.submit(Hotel, "reserve", { seats: 1 }, options);
  const { graphs, client, run } = await openTravel(async () => {
    const awaited = [await reserve(), await reserve({ cancelWithParent: false })];
    awaited.push(await reserve({ key: "theirs" }), await reserve({ key: "mine" }));
    const others = [await reserve(), await reserve({ cancelWithParent: true })];
    children.push(...awaited, ...others);
    await Promise.all(awaited.map((child) => child.result()));
  });
  await client.submit(Hotel, "reserve", { seats: 1 }, { key: "theirs" });
  const task = await client.submit(Travel, "book", { seats: 2 });
  await expect.poll(() => children.length, SOON).toBe(6);
  await client.submit(Hotel, "reserve", { seats: 1 }, { key: "mine" });
  await task.cancel();
  await expect.poll(() => run(task), SOON).toBe("canceled");
  const states = () => Promise.all(children.map(async (child) => (await child.status()).state));
  await expect
    .poll(states, SOON)
    .toEqual(["canceled", "submitted", "submitted", "submitted", "submitted", "canceled"]);
});

test("a canceler without a right on the child leaves it to the parent's host", async () => {
  const Hotel = agent("hotel", { capabilities: { reserve: spec } });
  await using secured = await startSecured([
    role("travel", { hosts: [Travel], submits: [Hotel] }),
    role("front", { submits: [Travel] }),
  ]);
  const travel = await secured.join("travel", "travel");
  const front = await secured.join("front", "front");
  const children: TaskHandle[] = [];
  const book = async (input: { seats: number }) => {
    children.push(await travel.submit(Hotel, "reserve", input, { cancelWithParent: true }));
    throw new MeshError("INPUT_REQUIRED", "Which hotel?");
  };
  await travel.host(Travel, { book, quote: (input) => input });
  const task = await front.submit(Travel, "book", { seats: 1 });
  await expect.poll(() => task.status(), SOON).toMatchObject({ state: "input_required" });
  expect(await task.cancel()).toBe(true);
  await expect.poll(() => children[0]!.status(), SOON).toMatchObject({ state: "canceled" });
});

test("a taskConcurrency that is set limits the runs, and leaves slots to other capabilities", async () => {
  const slow = gate();
  const { client, begun } = await openTravel(() => slow.opened, { taskConcurrency: 2 });
  const tasks = await Promise.all(upTo(7).map((seats) => client.submit(Travel, "book", { seats })));
  await begun(2);
  await (await client.submit(Travel, "quote", { seats: 1 })).result({ timeout: "20s" });
  await sleep(500);
  await begun(2);
  slow.open();
  const results = await Promise.all(tasks.map((task) => task.result({ timeout: "20s" })));
  expect(results.map(({ seats }) => seats)).toEqual(upTo(tasks.length));
});

test("without that limit, a host follows more runs than it has slots", async () => {
  const slow = gate();
  const { client, begun } = await openTravel(() => slow.opened);
  const tasks = await Promise.all(
    upTo(140).map((seats) => client.submit(Travel, "book", { seats })),
  );
  await begun(140);
  slow.open();
  const results = await Promise.all(tasks.map((task) => task.result({ timeout: "20s" })));
  expect(results.map(({ seats }) => seats)).toEqual(upTo(tasks.length));
});

test("at its limit, a run lends its place to a task of the same capability that its node waits for", async () => {
  const mesh = await meshes.join();
  const rest = taskNode(mesh, Travel, "book", {
    input: ({ seats }: { seats: number }) => ({ seats: seats - 1 }),
    output: ({ seats }) => ({ seats: seats + 1 }),
  });
  const graph = new StateGraph(state, { name: "trip" })
    .addNode("rest", (input, context) => (input.seats === 0 ? {} : rest(input, context)))
    .addEdge(START, "rest")
    .addEdge("rest", END)
    .compile();
  await hostGraph(mesh, graph);
  const handlers = { book: graphTask(mesh, graph), quote: (input: { seats: number }) => input };
  await mesh.host(Travel, handlers, { taskConcurrency: 1 });
  const task = await mesh.submit(Travel, "book", { seats: 2 });
  expect(await task.result({ timeout: "20s" })).toEqual({ seats: 2 });
});
