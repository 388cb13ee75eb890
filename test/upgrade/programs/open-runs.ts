import { agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, type NodeContext } from "@plexus/workflow";
import { z } from "zod";

/** The callee of all effects. It returns a receipt. */
export const Bank = agent("bank", {
  capabilities: {
    book: {
      input: z.object({ thread: z.string(), what: z.string(), key: z.string() }),
      output: z.string(),
    },
  },
});

/** What a node has in one execution. */
interface Tools {
  readonly ctx: NodeContext;
  readonly items: readonly string[];
  /** Returns the function of an effect that calls the bank. */
  readonly book: (what: string) => (key: string) => Promise<string>;
  /** Returns a string name, or the key that a deploy has put in its place. */
  readonly name: (name: string, ...ids: string[]) => string | [string, ...string[]];
  /** Returns the options of a wait: none, or the key that a deploy has added. */
  readonly key: (name: string, ...ids: string[]) => { key?: [string, ...string[]] };
  /** A time that the host which continues the run must not begin anew. */
  readonly once: (ms: number) => number;
}

const WAIT_MS = 4_000;

async function inTurn(items: readonly string[], work: (item: string) => unknown) {
  const results = [];
  for (const item of items) results.push(await work(item));
  return results;
}

const SHAPES = {
  "name used once": ({ ctx, book, name }) => ctx.effect(name("charge"), book("charge")),
  "name with input": ({ ctx, items, book }) =>
    inTurn(items, (item) => ctx.effect("charge", book(item), { input: item })),
  "repeated name": ({ ctx, items, book, name }) =>
    inTurn(items, (item) => ctx.effect(name("charge", item), book(item))),
  "nested effect": ({ ctx, book }) => ctx.effect("order", () => ctx.effect("charge", book("in"))),
  question: ({ ctx, key }) => ctx.interrupt("Sure?", z.number(), key("sure")),
  "named question": async ({ ctx, book }) => [
    ctx.interrupt("Sure?", z.number(), { name: "charge" }),
    await ctx.effect("charge", book("charge")),
  ],
  "name after a question": async ({ ctx, items, book }) => [
    ctx.interrupt("Sure?", z.number()),
    await inTurn(items, (item) => ctx.effect("charge", book(item))),
  ],
  "repeated questions": ({ ctx, items, book, name, key }) =>
    inTurn(items, async (item) => [
      ctx.interrupt("Sure?", z.number(), key("sure", item)),
      await ctx.effect(name("charge", item), book(item)),
    ]),
  "parallel questions": ({ ctx, items, book }) =>
    Promise.all(
      items.map(async (item) => {
        await ctx.effect(["look up", item], book(item));
        return ctx.interrupt(`Charge ${item}?`, z.number());
      }),
    ),
  event: ({ ctx, key }) => ctx.waitFor("paid", key("paid")),
  "repeated events": ({ ctx, items, key }) =>
    inTurn(items, (item) => ctx.waitFor("paid", key("paid", item))),
  sleep: ({ ctx, key, once }) => ctx.sleep(once(WAIT_MS), key("nap")),
  "repeated sleeps": ({ ctx, key, once }) => {
    ctx.sleep(once(1), key("nap", "first"));
    ctx.sleep(once(WAIT_MS), key("nap", "second"));
    ctx.sleep(1, key("nap", "third"));
  },
  until: ({ ctx, key, once }) =>
    ctx.until(() => false, { every: "1s", timeout: once(WAIT_MS), ...key("up") }),
  "parallel name": ({ ctx, items, book }) =>
    Promise.all(items.map((item) => ctx.effect("charge", book(item)))),
  "back-off": async ({ ctx, once }) => {
    await ctx.effect("fails", () => Promise.reject(new Error("503"))).catch(() => undefined);
    ctx.sleep(once(1));
  },
  "one question in parallel": ({ ctx, items }) =>
    Promise.all(items.map(async () => ctx.interrupt("Sure?", z.number()))),
} satisfies Record<string, (tools: Tools) => unknown>;

export type Shape = keyof typeof SHAPES;

/**
 * A saga whose second node has the shape that the input names, and then asks "Done?".
 * @param continues set in a host that finds the runs open. Those with `addsKeys` then get keys.
 */
export function openRuns(mesh: Mesh, continues: boolean) {
  const channels = {
    shape: z.string(),
    items: z.array(z.string()),
    addsKeys: z.boolean(),
    result: z.unknown(),
  };
  const booking = (thread: string) => (what: string) => (key: string) =>
    mesh.get(Bank).book({ thread, what, key }, { timeout: "2m" });
  return new StateGraph(channels, { name: "open-runs" })
    .addNode("reserve", () => ({}), {
      compensate: (_, ctx) => ctx.effect(["release"], booking(ctx.thread)("release")),
    })
    .addNode("work", async ({ shape, items, addsKeys }, ctx) => {
      const hasKeys = continues && addsKeys;
      const result = await SHAPES[shape as Shape]({
        ctx,
        items,
        book: booking(ctx.thread),
        name: (name, ...ids) => (hasKeys ? [name, ...ids] : name),
        key: (...key) => (hasKeys ? { key } : {}),
        once: (ms) => (continues ? 3_600_000 : ms),
      });
      ctx.interrupt("Done?");
      return { result: result ?? null };
    })
    .addEdge(START, "reserve")
    .addEdge("reserve", "work")
    .addEdge("work", END)
    .compile();
}
