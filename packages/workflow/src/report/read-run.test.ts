import { MeshError } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  Send,
  StateGraph,
  append,
  readRun,
  readStep,
  reduced,
  sum,
} from "../index.ts";

const checkpointer = new MemoryCheckpointer();
const fail = (): never => {
  throw new MeshError("AGENT_FAILED", "No luck.", { retryable: true });
};
const stepsOf = async (thread: string) =>
  (await readRun(checkpointer, thread)).steps.map(
    ({ node, state, undoes }) => `${undoes ? "undo " : ""}${node} ${state}`,
  );

test("steps tell what they were sent, did and wrote, also beside a reducer that is not at hand", async () => {
  const best = reduced(z.number(), { initial: () => 0, reducer: (a: number, b) => Math.max(a, b) });
  const graph = new StateGraph({ best, notes: append(z.string()) })
    .addNode(
      "bid",
      async ({ n }, ctx) => (n === 2 ? fail() : { best: await ctx.effect("quote", () => n) }),
      {
        input: z.object({ n: z.number() }),
        retry: { attempts: 2, first: 1 },
        failures: { instead: () => ({ notes: ["none"] }) },
      },
    )
    .addNode("ask", (_, ctx) => ({ notes: [ctx.interrupt("Take it?", z.string())] }))
    .addConditionalEdges(START, () => [1, 2].map((n) => new Send("bid", { n })), ["bid"])
    .addEdge("bid", "ask")
    .addEdge("ask", END)
    .compile({ checkpointer });
  await graph.invoke({}, { thread: "bids" });
  expect(await stepsOf("bids")).toEqual(["bid done", "bid tolerated", "ask waiting"]);
  await graph.invoke(new Command({ resume: "yes" }), { thread: "bids" });
  const { steps, unreduced, state } = await readRun(checkpointer, "bids");
  expect([unreduced, state.values["notes"]]).toEqual([["best"], ["none", "yes"]]);
  expect(
    await Promise.all(steps.map((step) => readStep(checkpointer, "bids", step))),
  ).toMatchObject([
    { input: { n: 1 }, output: { best: 1 }, happened: [{ name: "quote", value: 1 }] },
    {
      input: { n: 2 },
      output: { notes: ["none"] },
      happened: [{ what: "failed" }, { what: "failed" }],
    },
    { input: { notes: ["none"] }, happened: [{ value: "Take it?" }, { value: "yes" }] },
  ]);
});

test("a failure in a subgraph fails the step around it, and what is undone is a step", async () => {
  const inner = new StateGraph({ n: sum() })
    .addNode("pay", fail)
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  const graph = new StateGraph({ n: sum() })
    .addNode("book", () => ({ n: 1 }), { compensate: () => {} })
    .addSubgraph("settle", inner, { map: () => ({}), merge: () => ({}) })
    .addEdge(START, "book")
    .addEdge("book", "settle")
    .addEdge("settle", END)
    .compile({ checkpointer });
  await expect(graph.invoke({}, { thread: "trip" })).rejects.toThrow("No luck.");
  expect(await stepsOf("trip")).toEqual([
    "book done",
    "settle failed",
    "settle/pay failed",
    "undo book done",
  ]);
  expect(await readRun(checkpointer, "trip")).toMatchObject({
    retriable: false,
    shapes: [{ path: "" }, { path: "settle/" }],
  });
});

test("a long thread is read in parts that leave no step out", async () => {
  const graph = new StateGraph({ n: sum() }, { maxSteps: 10_000 })
    .addNode("count", () => ({ n: 1 }))
    .addEdge(START, "count")
    .addConditionalEdges("count", ({ n }) => (n < 3_000 ? "count" : END), ["count", END])
    .compile({ checkpointer });
  await graph.invoke({}, { thread: "long" });
  const late = await readRun(checkpointer, "long", { from: 2_900 });
  const early = await readRun(checkpointer, "long", { checkpoint: late.since });
  expect(late.steps.length).toBeLessThan(3_000);
  expect(new Set([...early.steps, ...late.steps].map(({ task }) => task)).size).toBe(3_000);
  expect(await readStep(checkpointer, "long", late.steps[0]!)).toMatchObject({
    input: early.state.values,
    output: { n: 1 },
  });
  await expect(readRun(checkpointer, "long", { checkpoint: 9_999 })).rejects.toThrow(
    "no checkpoint",
  );
  await expect(readRun(checkpointer, "none")).rejects.toMatchObject({ code: "NO_RUN" });
});
