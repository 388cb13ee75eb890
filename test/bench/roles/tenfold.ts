import { topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import {
  END,
  START,
  StateGraph,
  append,
  hostGraph,
  messages,
  remoteGraph,
  type Channel,
} from "@plexus/workflow";
import { z } from "zod";
import { now } from "../clock.ts";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const Feeds = topic("feeds.{reader}", { schema: z.object({ reader: z.number() }) });
/** Items that a step adds to a list. */
const ITEMS = 10;

let place: Place;
/** Where the thread with many runs goes on. */
let chat: ((n: number) => Promise<void>) | undefined;

function join(name: string) {
  const { servers, namespace } = place;
  return connect({ servers, mesh: namespace, name, http: false });
}

async function seconds(work: () => Promise<unknown>): Promise<number> {
  const begin = now();
  await work();
  return (now() - begin) / 1_000;
}

/** A run whose every step adds to the state. */
async function steps(count: number, kept: Channel, added: (n: number) => unknown) {
  const channels = { n: z.number(), kept: kept as Channel<readonly unknown[]> };
  const graph = new StateGraph(channels, { name: "steps", maxSteps: count + 1 })
    .addNode("add", ({ n }) => ({ n: n + 1, kept: added(n) }))
    .addEdge(START, "add")
    .addConditionalEdges("add", ({ n }) => (n < count ? "add" : END), ["add", END])
    .compile();
  const { output } = await graph.invoke({ n: 0 });
  return (output as { kept: readonly unknown[] }).kept.length;
}

function said(n: number) {
  return [{ role: "user", content: `message ${n}` }];
}

async function openChat(): Promise<(n: number) => Promise<void>> {
  const graph = new StateGraph({ n: z.number() }, { name: "chat" })
    .addNode("answer", ({ n }) => ({ n: n + 1 }))
    .addEdge(START, "answer")
    .addEdge("answer", END)
    .compile();
  await hostGraph(await join("host"), graph);
  const caller = remoteGraph(await join("caller"), graph);
  return async (n) => {
    const { output } = await caller.invoke({ n }, { thread: "one" });
    if (output.n !== n + 1) throw new Error(`run ${n} has come to ${output.n}`);
  };
}

const grower = {
  async open(at: Place) {
    place = at;
  },

  /** Seconds until so many who wait for a lock have had it, one after the other, once it is free. */
  async waiters(count: number) {
    await using holder = await join("holder");
    await using waiter = await join("waiter");
    const held = await holder.lock("one", { intent: "hold" });
    const all = Array.from({ length: count }, async (_, index) => {
      const lock = await waiter.lock("one", { intent: `wait ${index}`, wait: "80s" });
      await lock[Symbol.asyncDispose]();
    });
    const had = Promise.all(all);
    had.catch(() => undefined); // is told below
    await new Promise((resolve) => setTimeout(resolve, 3_000));
    return await seconds(async () => {
      await held[Symbol.asyncDispose]();
      await had;
    });
  },

  async messages(count: number) {
    return await seconds(async () => {
      const kept = await steps(count, messages(), said);
      if (kept !== count) throw new Error(`${kept} of ${count} messages are there`);
    });
  },

  async items(count: number) {
    return await seconds(async () => {
      const some = (n: number) => Array.from({ length: ITEMS }, (_, index) => n * ITEMS + index);
      const kept = await steps(count / ITEMS, append(z.number()), some);
      if (kept !== count) throw new Error(`${kept} of ${count} items are there`);
    });
  },

  /** Runs on one thread, each begun when the one before has ended. */
  async runs(from: number, to: number) {
    const run = (chat ??= await openChat());
    return await seconds(async () => {
      for (let n = from; n < to; n++) await run(n);
    });
  },

  /** Publishes to a subject each, each awaited. */
  async subjects(count: number) {
    await using mesh = await join("publisher");
    return await seconds(async () => {
      for (let reader = 0; reader < count; reader++) await mesh.publish(Feeds, { reader });
    });
  },

  /** Of this process, in MB. */
  async memory() {
    return process.memoryUsage().rss / 1e6;
  },
};

export type Grower = typeof grower;

serve(grower);
