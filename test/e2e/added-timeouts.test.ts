import type { Duration } from "@plexus/core";
import {
  Command,
  END,
  START,
  StateGraph,
  hostGraph,
  remoteGraph,
  type CompiledGraph,
  type NodeContext,
} from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { gate, useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const thread = "t";
type Options = { timeout: Duration };
const UNTIMED = {} as Options; // the overloads of `interrupt` take no optional timeout
type Node = (ctx: NodeContext, options: Options) => unknown;

const channels = { got: z.unknown().optional() };
const graphOf = (node: Node) => (options: Options) =>
  new StateGraph(channels, { name: "refund" })
    .addNode("ask", async (_, ctx) => ({ got: (await node(ctx, options)) ?? "nothing" }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
const ask: Node = (ctx, options) => ctx.interrupt("Refund?", z.boolean(), options);

/** Lets a run wait under a graph without a timeout, and then hosts the graph with one. */
async function deploy(graph: (options: Options) => CompiledGraph, timeout: Duration) {
  const mesh = await meshes.join();
  const before = await hostGraph(mesh, graph(UNTIMED));
  const remote = remoteGraph(mesh, "refund");
  await remote.invoke({}, { thread });
  await before.drain();
  await hostGraph(mesh, graph({ timeout }));
  const answer = (resume: unknown) => remote.invoke(new Command({ resume }), { thread });
  return { mesh, remote, answer, state: () => remote.getState(thread) };
}

test.each([{}, { name: "approval" }])(
  "a question with %o gets its deadline once, keeps its id and repeats no effect",
  async (named) => {
    const quote = vi.fn<() => number>(() => 40);
    const graph = graphOf(async (ctx, options) => {
      ctx.sleep(1);
      return ctx.interrupt(await ctx.effect("quote", quote), z.boolean(), { ...named, ...options });
    });
    const { mesh, remote, state } = await deploy(graph, "1h");
    const [question] = (await mesh.questions.list()).questions;
    const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
    const { stdout } = await plexus(["workflow", "apply-timeouts", "refund", thread], {
      env,
      alone: false,
    });
    expect(stdout).toBe("Timeouts applied on thread t: 1.\n");
    const timed = await state();
    const { until } = timed.interrupts[0]!;
    expect(until).toBeCloseTo(Date.now() + 3_600_000, -5);
    expect((await mesh.questions.list()).questions).toEqual([{ ...question, expiresAt: until }]);

    expect(await remote.applyTimeouts(thread)).toBe(0);
    expect(await state()).toEqual(timed);
    await mesh.questions.answer(question!.id, true);
    await expect.poll(state).toMatchObject({ status: "completed", values: { got: true } });
    expect(quote).toHaveBeenCalledOnce();
    await expect(remote.applyTimeouts(thread)).rejects.toMatchObject({ code: "NO_RUN" });
  },
);

test.each<[string, Node]>([
  ["a question", ask],
  ["a wait for an event", (ctx, options) => ctx.waitFor("paid", options)],
])("%s in a subgraph times out", async (_, node) => {
  const outer = (options: Options) =>
    new StateGraph(channels, { name: "refund" })
      .addSubgraph("inner", graphOf(node)(options), {
        map: () => ({}),
        merge: ({ got }) => ({ got }),
      })
      .addEdge(START, "inner")
      .addEdge("inner", END)
      .compile();
  const { remote, state } = await deploy(outer, 300);
  expect(await remote.applyTimeouts(thread)).toBe(1);
  await expect
    .poll(state, { timeout: 10_000 })
    .toMatchObject({ status: "completed", values: { got: "nothing" } });
});

const withSleep = (options: Options) =>
  new StateGraph(channels, { name: "refund" })
    .addNode("ask", (_, ctx) => void ask(ctx, options))
    .addNode("sleep", (_, ctx) => ctx.sleep("1h"))
    .addEdge(START, "ask")
    .addEdge(START, "sleep")
    .addEdge("ask", END)
    .addEdge("sleep", END)
    .compile();

test("a sleep beside the question does not restart", async () => {
  const { remote, state } = await deploy(withSleep, "2h");
  const { waits } = await state();
  expect(await remote.applyTimeouts(thread)).toBe(1);
  expect((await state()).waits).toEqual(waits);
});

const pay = vi.fn<() => void>();
test.each<[string, Node]>([
  ["asks another question", (ctx, options) => ctx.interrupt("Sure?", z.boolean(), options)],
  ["needs a new effect", (ctx, options) => ctx.effect("pay", pay).then(() => ask(ctx, options))],
  ["no longer waits", () => true],
  ["throws", () => Promise.reject(new Error("broken"))],
])("a node that %s leaves the run as it was", async (_, changed) => {
  const graph = graphOf((ctx, options) => (options.timeout ? changed : ask)(ctx, options));
  const { remote, state } = await deploy(graph, "1h");
  const before = await state();
  await expect(remote.applyTimeouts(thread)).rejects.toMatchObject({ code: "GRAPH_CHANGED" });
  expect(await state()).toEqual(before);
  expect(pay).not.toHaveBeenCalled();
});

test("an answer during the command counts, and the next question does not get the deadline", async () => {
  const [began, answered] = [gate(), gate()];
  let executions = 0;
  const graph = graphOf(async (ctx, options) => {
    if (++executions === 2) await (began.open(), answered.opened);
    return [ask(ctx, options), ctx.interrupt("Refund?", z.boolean(), { key: ["again"] })];
  });
  const { remote, answer } = await deploy(graph, "1h");
  const applied = remote.applyTimeouts(thread);
  await began.opened;
  await answer(true);
  answered.open();
  expect(await applied).toBe(0);
  expect((await answer(false)).output).toEqual({ got: [true, false] });
});
