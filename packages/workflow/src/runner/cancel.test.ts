import { describe, expect, test } from "vitest";
import { z } from "zod";
import { StateGraph } from "../graph/graph.ts";
import { reduced, sum, type Channels } from "../model/channel.ts";
import { Command, END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { readQuestions } from "../report/questions.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

const thread = "t";
const yes = new Command({ resume: true });
const best = reduced(z.number(), { initial: () => 0, reducer: Math.max });
const CHANNELS: Channels = { guest: z.string(), stars: best };
const input = { guest: "Ada", stars: 4 };

/** Versions of a trip that books a flight and a hotel, and then asks. */
function trips({ undoingAsks = false, fails = false } = {}) {
  const checkpointer = new MemoryCheckpointer();
  const undone: string[] = [];
  const warnings: string[] = [];
  const log = { warn: (_: object, text: string) => void warnings.push(text) };
  const booking = (name: string) => ({
    compensate: (_: unknown, ctx: NodeContext) => {
      if (undoingAsks) ctx.interrupt(`Undo ${name}?`);
      undone.push(name);
    },
  });
  const version = ({ hotel = "hotel", ask = "ask", channels = CHANNELS } = {}) =>
    new StateGraph<Channels, z.ZodType<object, object>>(channels)
      .addNode("flight", () => ({}), booking("flight"))
      .addNode(hotel, () => ({}), booking(hotel))
      .addNode(ask, (_, ctx) => {
        if (fails) throw new Error("sold out");
        ctx.interrupt("Go?");
      })
      .addEdge(START, "flight")
      .addEdge("flight", hotel)
      .addEdge(hotel, ask)
      .addEdge(ask, END)
      .compile({ checkpointer, log });
  const open = async () =>
    (await readQuestions(checkpointer, thread, true)).all
      .filter(({ closed }) => !closed)
      .map(({ value }) => value);
  return { version, undone, warnings, open };
}

const refusing = reduced(z.number(), {
  initial: () => 0,
  reducer: () => {
    throw new Error("no");
  },
});

const CHANGES = [
  ["its node is gone", { ask: "confirm" }],
  ["a value has another type", { channels: { ...CHANNELS, guest: z.number() } }],
  ["a channel is of another kind", { channels: { ...CHANNELS, stars: sum() } }],
  ["a reducer is gone", { channels: { guest: z.string(), rating: z.number() } }],
  ["a reducer throws", { channels: { ...CHANNELS, stars: refusing } }],
] as const;

describe.each(CHANGES)("a run that cannot continue because %s", (_, change) => {
  test("is canceled and undone, and its values stay for the earlier version", async () => {
    const { version, undone, open } = trips();
    await version().invoke(input, { thread });
    const next = version(change);
    await expect(next.invoke(yes, { thread })).rejects.toMatchObject({ code: "GRAPH_CHANGED" });
    expect(await next.cancel(thread, "Not this one.", { run: "another" })).toBe(false);
    expect(await open()).toEqual(["Go?"]);
    expect(await next.cancel(thread)).toBe(true);
    expect(await next.cancel(thread)).toBe(false);
    expect(undone).toEqual(["hotel", "flight"]);
    expect(await open()).toEqual([]);
    expect(await version().getState(thread)).toMatchObject({ status: "canceled", values: input });
  });

  test.each([
    ["interrupt", []],
    ["rollback", ["hotel", "flight"]],
  ] as const)("is replaced by an input with busy: %s", async (busy, expected) => {
    const { version, undone, open } = trips();
    await version().invoke(input, { thread });
    const next = version(change);
    expect(await next.invoke({}, { thread, busy })).toMatchObject({ status: "waiting" });
    expect(undone).toEqual(expected);
    expect(await open()).toEqual(["Go?"]);
    expect(await next.invoke(yes, { thread })).toMatchObject({ status: "completed" });
  });
});

test("what can no longer be undone is named, and the rest is undone", async () => {
  const { version, undone, warnings } = trips();
  await version().invoke(input, { thread });
  const next = version({ hotel: "room" });
  expect(await next.cancel(thread, "Too late.")).toBe(true);
  expect(undone).toEqual(["flight"]);
  expect((await next.getState(thread)).error?.message).toBe(
    "Too late. The graph has changed, and cannot undo hotel.",
  );
  expect(warnings).toEqual([expect.stringContaining("could not undo hotel")]);
  await expect(next.resume(thread)).rejects.toMatchObject({
    details: { uncompensated: ["hotel"] },
  });
});

test("a compensation of such a run may ask, and is answered", async () => {
  const { version, undone, open } = trips({ undoingAsks: true });
  await version().invoke(input, { thread });
  const next = version({ hotel: "room", channels: { ...CHANNELS, guest: z.number() } });
  await next.cancel(thread);
  expect(await open()).toEqual(["Undo flight?"]);
  await expect(next.invoke(yes, { thread })).rejects.toMatchObject({ code: "CANCELED" });
  expect(undone).toEqual(["flight"]);
});

test("a failed run that waits in a compensation that is gone is got going by a cancel", async () => {
  const { version, open } = trips({ undoingAsks: true, fails: true });
  await version().invoke(input, { thread });
  const next = version({ hotel: "room" });
  await expect(next.invoke(yes, { thread })).rejects.toMatchObject({ code: "GRAPH_CHANGED" });
  expect(await next.cancel(thread)).toBe(true);
  expect(await open()).toEqual(["Undo flight?"]);
});

test("a replacing run keeps the values that fit, and the others are named", async () => {
  const { version, warnings } = trips();
  await version().invoke(input, { thread });
  const next = version({ channels: { ...CHANNELS, guest: z.number().default(0) } });
  const { output } = await next.invoke({}, { thread, busy: "interrupt" });
  expect(output).toEqual({ guest: 0, stars: 4 });
  expect(warnings).toEqual([expect.stringContaining("channel guest does not take its value")]);
});

test("a thread whose run has completed loses no value to busy: interrupt", async () => {
  const { version } = trips();
  await version().invoke(input, { thread });
  await version().invoke(yes, { thread });
  const next = version({ channels: { ...CHANNELS, guest: z.number() } });
  await expect(next.invoke({}, { thread, busy: "interrupt" })).rejects.toMatchObject({
    code: "GRAPH_CHANGED",
  });
});

test("neither a refused nor a repeated input ends or executes a run that cannot continue", async () => {
  const { version, open } = trips();
  await version().invoke(input, { thread, id: "first" });
  const next = version({ ask: "confirm" });
  const options = { thread, busy: "interrupt" } as const;
  await expect(next.invoke({ guest: 5 }, options)).rejects.toMatchObject({ code: "INVALID_INPUT" });
  await expect(next.invoke(input, { ...options, id: "first" })).rejects.toMatchObject({
    code: "GRAPH_CHANGED",
  });
  expect(await open()).toEqual(["Go?"]);
});

test("a run that its process has left in a subgraph is canceled by a graph that shares only its name", async () => {
  const checkpointer = new MemoryCheckpointer();
  const begun = Promise.withResolvers<void>();
  const inner = new StateGraph({})
    .addNode("hold", () => ({}), { compensate: () => undefined })
    .addNode("pay", () => (begun.resolve(), new Promise<object>(() => undefined)))
    .addEdge(START, "hold")
    .addEdge("hold", "pay")
    .addEdge("pay", END)
    .compile();
  const first = new StateGraph<Channels, z.ZodType<object, object>>(CHANNELS)
    .addSubgraph("booking", inner, { map: () => ({}), merge: () => ({}) })
    .addEdge(START, "booking")
    .addEdge("booking", END)
    .compile({ checkpointer, durability: "sync" });
  const left = first.invoke(input, { thread }).catch(() => undefined);
  await begun.promise;
  checkpointer.revoke(thread);
  await left;
  const other = new StateGraph({})
    .addNode("nothing", () => ({}))
    .addEdge(START, "nothing")
    .addEdge("nothing", END)
    .compile({ checkpointer });
  expect(await other.cancel(thread)).toBe(true);
  expect(await first.getState(thread)).toMatchObject({
    status: "canceled",
    values: input,
    error: { message: expect.stringContaining("cannot undo booking/hold") },
  });
});
