import { describe, expect, test } from "vitest";
import { z } from "zod";
import { StateGraph } from "../graph/graph.ts";
import { append, reduced, type Channels } from "../model/channel.ts";
import { Command, END, START } from "../model/command.ts";
import { MemoryCheckpointer } from "./memory-checkpointer.ts";

/* Fields and channels that one version of a graph has and another one has not. */

type State = Record<string, unknown>;
type Node = (state: State) => object;

const thread = "t";
const yes = new Command({ resume: "yes" });
const nothing: Node = () => ({});
const asItIs: Node = (state) => state;

/** `beside` is done while the first question is open; `between` runs before the second. */
const shape = (channels: Channels, { beside = nothing, between = nothing } = {}) =>
  new StateGraph<Channels, z.ZodType<object, object>>(channels)
    .addNode("beside", beside)
    .addNode("first", (_, ctx): object => (ctx.interrupt("First?"), {}))
    .addNode("between", between)
    .addNode("second", (_, ctx): object => (ctx.interrupt("Second?"), {}))
    .addEdge(START, "beside")
    .addEdge(START, "first")
    .addEdge("beside", END)
    .addEdge("first", "between")
    .addEdge("between", "second")
    .addEdge("second", END);

function versions() {
  const checkpointer = new MemoryCheckpointer();
  return (...args: Parameters<typeof shape>) => shape(...args).compile({ checkpointer });
}

const Seat = z.object({ row: z.number() });
const ClassedSeat = Seat.extend({ class: z.string().default("economy") });
const [seat, classed] = [{ row: 7 }, { row: 7, class: "economy" }];

const priced = (one: z.ZodObject) => ({ seat: one.transform((it) => ({ ...it, cents: 900 })) });

const merging = (one: z.ZodObject): Channels => ({
  seats: append(one),
  classes: reduced(one, {
    initial: () => "",
    reducer: (all, next) => all + String(next["class"]),
  }),
});

/** Adds a seat, and moves the one that is there. */
const reseat: Node = ({ seats }) => ({ seats: [seat, { ...(seats as object[])[0], row: 2 }] });

describe("the default of a new field", () => {
  test.each<[string, (seat: z.ZodObject) => z.ZodType, (seat: object) => unknown]>([
    ["an object", (one) => one, (one) => one],
    ["a deeper object", (one) => z.object({ a: one.optional() }), (one) => ({ a: one })],
    ["a list", (one) => z.array(one).nullable(), (one) => [one, one]],
    ["a record", (one) => z.record(z.string(), one), (one) => ({ ada: one })],
    ["a map", (one) => z.map(z.string(), one), (one) => new Map([["ada", one]])],
    ["a set", (one) => z.set(one), (one) => new Set([one])],
    ["a union", (one) => z.union([z.string(), one]), (one) => one],
  ])("applies to a waiting run, in %s", async (_, schema, value) => {
    const version = versions();
    await version({ trip: schema(Seat) }).invoke({ trip: value(seat) }, { thread });
    const { output } = await version({ trip: schema(ClassedSeat) }).invoke(yes, { thread });
    expect(output).toEqual({ trip: value(classed) });
  });

  test("applies to items, to reducers, and to what the open step has written", async () => {
    const version = versions();
    const update = { seats: [seat], classes: seat };
    await version(merging(Seat), { beside: () => update }).invoke(update, { thread });
    const { output } = await version(merging(ClassedSeat)).invoke(yes, { thread });
    expect(output).toEqual({ seats: [classed, classed], classes: "economyeconomy" });
  });

  test("applies inside a subgraph", async () => {
    const checkpointer = new MemoryCheckpointer();
    const version = (one: z.ZodType) =>
      new StateGraph({ all: z.unknown() })
        .addSubgraph("inner", shape({ seat: one }).compile(), {
          map: () => ({ seat }),
          merge: (all) => ({ all }),
        })
        .addEdge(START, "inner")
        .addEdge("inner", END)
        .compile({ checkpointer });
    await version(Seat).invoke({}, { thread });
    await version(ClassedSeat).invoke(yes, { thread });
    expect((await version(ClassedSeat).invoke(yes, { thread })).output.all).toEqual({
      seat: classed,
    });
  });

  test("does not transform the other fields a second time", async () => {
    const version = versions();
    const Fare = z.object({
      cents: z.number().transform((euros) => euros * 100),
      day: z.string().transform((text) => new Date(text)),
    });
    await version({ fare: Fare }).invoke({ fare: { cents: 3, day: "2030-01-02" } }, { thread });
    const next = version({ fare: Fare.extend({ tax: z.number().default(19) }) });
    const { output } = await next.invoke(yes, { thread });
    expect(output).toEqual({ fare: { cents: 300, day: new Date("2030-01-02"), tax: 19 } });
  });

  test("cannot pass a transform, so the run waits for a migration", async () => {
    const version = versions();
    await version(priced(Seat)).invoke({ seat }, { thread });
    await expect(version(priced(ClassedSeat)).invoke(yes, { thread })).rejects.toThrow(
      /channel seat has come out of a transform.*Register a migration/,
    );
    const optional = version(priced(Seat.extend({ class: z.string().optional() })));
    expect((await optional.invoke(yes, { thread })).output).toEqual({
      seat: { row: 7, cents: 900 },
    });
  });

  test.each([
    ["is required", Seat.extend({ class: z.string() })],
    ["has become a transform", z.object({ row: z.string().transform((text) => text.trim()) })],
  ])("is not made up for a field that %s", async (_, schema) => {
    const version = versions();
    await version({ seat: Seat }).invoke({ seat }, { thread });
    await expect(version({ seat: schema }).invoke(yes, { thread })).rejects.toMatchObject({
      code: "GRAPH_CHANGED",
    });
  });
});

describe("a rollback", () => {
  const best = reduced(z.number(), { initial: () => 0, reducer: Math.max });
  const base = { seat: Seat };

  test.each<[string, Channels[string], unknown, unknown, unknown]>([
    ["an optional value", z.string().optional(), "early", "late", "late"],
    ["a list", append(z.string()), ["early"], ["late"], ["early", "late"]],
    ["a reducer", best, 9, 4, 9],
  ])(
    "continues without %s, and the next roll forward has it",
    async (_, added, early, late, end) => {
      const version = versions();
      const next = version({ ...base, added }, { beside: () => ({ added: late }) });
      await next.invoke({ seat, added: early }, { thread });
      expect((await version(base).invoke(yes, { thread })).output).toEqual({ seat });
      expect((await version(base).getState(thread)).values).toEqual({ seat });
      expect((await next.invoke(yes, { thread })).output).toEqual({ seat, added: end });
    },
  );

  test("keeps a value through later runs and snapshots of the older version", async () => {
    const version = versions();
    const older = version({ text: z.string() });
    const next = version({ text: z.string(), meal: z.string().default("none") });
    await next.invoke({ meal: "vegan" }, { thread });
    await older.invoke({ text: "x".repeat(200_000) }, { thread, busy: "interrupt" });
    await older.invoke(yes, { thread });
    expect((await next.invoke(yes, { thread })).output["meal"]).toBe("vegan");
  });

  test.each([
    ["an object", Seat],
    ["a strict object", Seat.strict()],
  ])("keeps a new field of %s that the older code passes on", async (_, older) => {
    const version = versions();
    const next = version({ seats: z.array(ClassedSeat) });
    await next.invoke({ seats: [{ row: 1, class: "first" }] }, { thread });
    await version({ seats: z.array(older) }, { between: reseat }).invoke(yes, { thread });
    const { output } = await next.invoke(yes, { thread });
    expect(output).toEqual({ seats: [classed, { row: 2, class: "first" }] });
  });

  test("keeps a new field in a map, which does not change the graph's hash", async () => {
    const version = versions();
    const next = version({ seats: z.map(z.string(), ClassedSeat) });
    const seats = new Map([["ada", { row: 1, class: "first" }]]);
    await next.invoke({ seats }, { thread });
    await version({ seats: z.map(z.string(), Seat) }, { between: asItIs }).invoke(yes, { thread });
    expect((await next.invoke(yes, { thread })).output).toEqual({ seats });
  });

  test("is told from a renamed channel, whose value would be missed", async () => {
    const version = versions();
    await version({ name: z.string().optional() }).invoke({ name: "Ada" }, { thread });
    await expect(version({ guest: z.string().optional() }).invoke(yes, { thread })).rejects.toThrow(
      "channel name is gone",
    );
  });

  test("does not hand a value to a later version whose channel of that name does not take it", async () => {
    const version = versions();
    await version({ ...base, gate: z.string() }).invoke({ gate: "B" }, { thread });
    await version(base).invoke(yes, { thread });
    await expect(version({ ...base, gate: z.number() }).invoke(yes, { thread })).rejects.toThrow(
      "channel gate does not take its value",
    );
  });
});

test("a graph with transforms has the hash that earlier releases give it", () => {
  const inner = shape({ size: z.string().transform((text) => text.length) }).compile();
  const outer = new StateGraph({ size: z.string().transform((text) => text.length) })
    .addSubgraph("inner", inner, { map: () => ({}), merge: () => ({}) })
    .addEdge(START, "inner")
    .addEdge("inner", END);
  expect(outer.compile().plan.hash).toBe("d5f432fcc7a1603993467b15a973de23");
});
