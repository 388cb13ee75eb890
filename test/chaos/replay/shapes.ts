import { runInThisContext } from "node:vm";
import { toMeshError } from "@plexus/core";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  type NodeContext,
} from "@plexus/workflow";
import { z } from "zod";
import { POOLS } from "./pools.ts";
import { draws } from "./programs.ts";
import type { Rewriting } from "./rewriting.ts";

type Work = (item: string) => Promise<void>;
type Shape = (items: string[], work: Work, isReplay: boolean) => Promise<unknown>;

const sleep = (ms: number) => new Promise<void>((resolve) => void setTimeout(resolve, ms));
const halves = (items: string[]) => [items.slice(0, 3), items.slice(3)];
const inTurn = async <T>(items: T[], work: (item: T) => Promise<unknown>) => {
  for (const item of items) await work(item);
};
const settled = async (items: string[], work: Work) => {
  for (const one of await Promise.allSettled(items.map(work)))
    if (one.status === "rejected") throw one.reason;
};

async function retrying(work: () => Promise<void>): Promise<void> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!String(error).includes("offline")) throw error;
      await sleep(5);
    }
  }
}

/** Two versions of one file. The second has another branch in front of its items. */
const VERSIONS = ["", "Promise.resolve(),"].map(
  (first) =>
    runInThisContext(
      `async (items, work) => await Promise.all([${first} ...items.map(work)])`,
    ) as Shape,
);

/** The ways in which a handler goes through its items. From `raisedMap` on, a condition or a deploy changes the concurrency or the list before a replay. */
const SHAPES = {
  loop: inTurn,
  all: (items, work) => Promise.all(items.map(work)),
  batches: (items, work) => inTurn(halves(items), (half) => Promise.all(half.map(work))),
  nested: (items, work) => Promise.all(halves(items).map((half) => Promise.all(half.map(work)))),
  loops: (items, work) => Promise.all(halves(items).map((half) => inTurn(half, work))),
  async settledBatches(items, work) {
    const errors: unknown[] = [];
    await inTurn(halves(items), (half) => settled(half, work).catch((error) => errors.push(error)));
    if (errors.length > 0) throw errors[0];
  },
  awaitedLater(items, work) {
    const started = items.map(work);
    for (const one of started) one.catch(() => undefined);
    return inTurn(started, (one) => one);
  },
  loopsAwaitedLater(items, work) {
    const started = halves(items).map((half) => inTurn(half, work));
    for (const one of started) one.catch(() => undefined);
    return inTurn(started, (one) => one);
  },
  pMap: (items, work) => POOLS["p-map"](items, 2, work),
  pLimit: (items, work) => POOLS["p-limit"](items, 2, work),
  pQueue: (items, work) => POOLS["p-queue"](items, 2, work),
  queuedLoops: (_, work) =>
    POOLS["p-limit"](["a b", "c d", "e"], 2, (group) => inTurn(group.split(" "), work)),
  oneWorker: (items, work) => POOLS["p-limit"](items, 1, work),
  serialQueue: (items, work) => POOLS["p-queue"](items, 1, work),
  workers: (items, work) => POOLS.workers(items, 2, work),
  raisedMap: (items, work, isReplay) => POOLS["p-map"](items, isReplay ? 3 : 1, work),
  raisedQueue: (items, work, isReplay) => POOLS["p-queue"](items, isReplay ? 3 : 1, work),
  thirdWorker: (items, work, isReplay) => POOLS["p-map"](items, isReplay ? 3 : 2, work),
  loweredMap: (items, work, isReplay) => POOLS["p-map"](items, isReplay ? 2 : 3, work),
  loweredLimit: (items, work, isReplay) => POOLS["p-limit"](items, isReplay ? 1 : 3, work),
  addedBranch: (items, work, isReplay) =>
    Promise.all([...(isReplay ? [sleep(1)] : []), ...items.map(work)]),
  removedBranch: (items, work, isReplay) =>
    Promise.all([...(isReplay ? [] : [sleep(1)]), ...items.map(work)]),
  deployAdds: (items, work, isReplay) => VERSIONS[Number(isReplay)]!(items, work, isReplay),
  deployRemoves: (items, work, isReplay) => VERSIONS[Number(!isReplay)]!(items, work, isReplay),
} satisfies Record<string, Shape>;

/**
 * What each item does. `ask` is a question of every third item.
 * `login` awaits one effect that all items share. `io` is plain I/O, `someIo` is that for the same few items in
 * each execution, and `cache` for others each time. `fallback` and `skip` catch one failure of an item's effect, and `declined`
 * a failure in every execution. After one failure, `retry` calls the effect again, `retryLoop` does so with the same key,
 * and `report` awaits plain I/O.
 */
const BODIES = [
  "charge",
  "charge ship",
  "charge charge",
  "both ship",
  "inner",
  "login charge",
  "login charge io",
  "login ask charge",
  "fallback ship",
  "skip",
  "declined",
  "retry",
  "retry ship",
  "retryLoop ship",
  "report ship",
  "charge io charge",
  "charge io ask charge",
  "charge io ask ship",
  "io charge",
  "charge io",
  "io charge io",
  "charge io ship",
  "someIo charge",
  "charge someIo",
  "cache charge",
] as const;

/** What causes the replays, besides a question at the node's end. */
const TRIGGERS = [
  "nothing",
  "effectFails",
  "itemFails",
  "oneAsksFirst",
  "oneAsksLast",
  "allAskFirst",
  "allAskLast",
] as const;

export interface Program {
  readonly shape: keyof typeof SHAPES;
  readonly body: (typeof BODIES)[number];
  readonly trigger: (typeof TRIGGERS)[number];
  readonly seed: number;
}

/** Returns every combination of a shape, a body and a trigger. */
export function programs(seed: number): Program[] {
  return (Object.keys(SHAPES) as Program["shape"][]).flatMap((shape) =>
    BODIES.flatMap((body) => TRIGGERS.map((trigger) => ({ shape, body, trigger, seed }))),
  );
}

const ITEMS = ["a", "b", "c", "d", "e"];

const asking = (id: string) => ({ key: ["ask", id] }) as const;

/** Returns the program's node. Each result names its item, so `wrong` gets a line where a swap happens. */
function nodeOf({ shape, body, trigger, seed }: Program, wrong: string[], rewriting: Rewriting) {
  const draw = draws(seed);
  const odd = ITEMS[seed % ITEMS.length];
  const slow = new Set(ITEMS.filter(() => draw(2) === 0));
  /** The work of each idempotency key, and the key of each work. */
  const pairs = new Map<string, string>();
  const done = new Set<string>();
  const failed = new Set<string>();
  const failOnce = (what: string): void => {
    if (failed.size < failed.add(what).size) throw new Error("The bank is offline.");
  };
  const check = (own: string, got = own) => got === own || wrong.push(`${own} got ${got}`);
  let executions = 0;

  return async (_: unknown, context: NodeContext) => {
    rewriting.begin(context);
    let login: Promise<void> | undefined;
    const step = async (name: string, item: string, inside?: () => unknown): Promise<void> => {
      const work = `${name} ${item}`;
      const run = async (key: string): Promise<string> => {
        check(work, pairs.get(key));
        check(key, pairs.get(work));
        pairs.set(key, work).set(work, key);
        await sleep(draw(20));
        await inside?.();
        if (trigger === "effectFails" && item[0] === odd) failOnce("effect");
        if (done.size === done.add(work).size) wrong.push(`${work} ran twice`);
        return work;
      };
      check(work, await rewriting.effect(context, name, item, run));
    };
    const work: Work = async (item) => {
      const asks = trigger.startsWith("all") || item === odd;
      const ask = () => check(item, context.interrupt(item, z.string(), asking(item)));
      const flaky = () => item === odd && failOnce(body === "declined" ? `${executions}` : "quote");
      const guess = (id: string) => step("guess", id, () => check(item, odd));
      if (asks && trigger.endsWith("First")) ask();
      for (const [at, part] of body.split(" ").entries()) {
        const id = item + at;
        if (part === "charge" || part === "ship") await step(part, id);
        if (part === "ask" && (ITEMS.indexOf(item) + seed) % 3 === 0)
          check(id, context.interrupt(id, z.string(), asking(id)));
        if (part === "both") await Promise.all([step("charge", id), step("charge", `${id}tax`)]);
        if (part === "inner") await step("order", id, () => step("charge", id));
        if (part === "login") await (login ??= step("login", ""));
        if (part === "fallback") await step("quote", id, flaky).catch(() => guess(id));
        if (part === "retryLoop") await retrying(() => step("quote", id, flaky));
        if (part === "retry" || part === "report") {
          try {
            await step("quote", id, flaky);
          } catch (error) {
            if (!String(error).includes("offline")) throw error;
            await (part === "retry" ? step("quote", id) : sleep(1 + draw(30)));
          }
        }
        if (part === "skip" || part === "declined") {
          try {
            await step("quote", id, flaky);
            await step("charge", id);
          } catch (error) {
            if (!String(error).includes("offline")) throw error;
          }
        }
        const isMiss = part === "cache" ? draw(2) === 0 : part === "someIo" && slow.has(item);
        if (part === "io" || isMiss) await sleep(1 + draw(30));
      }
      if (asks && trigger.endsWith("Last")) ask();
      if (trigger === "itemFails" && item === odd) failOnce("item");
    };
    await SHAPES[shape](ITEMS, work, executions++ > 0);
    context.interrupt("end", z.string(), asking("end"));
    return { done: true };
  };
}

/** Runs a program as a node, and answers its questions. */
export async function runProgram(program: Program, rewriting: Rewriting) {
  const wrong: string[] = [];
  const thread = "t";
  const [node, checkpointer] = [nodeOf(program, wrong, rewriting), new MemoryCheckpointer()];
  const graph = new StateGraph({ done: z.boolean() })
    .addNode("bill", node, { retry: { attempts: 4, first: 0, max: 0 } })
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile({ checkpointer, log: { warn() {} } });
  try {
    await graph.invoke({}, { thread });
    for (let answers = 0; answers < 100; answers++) {
      const [question] = (await graph.getState(thread)).interrupts;
      if (question === undefined) return { wrong };
      await graph.invoke(new Command({ resume: question.value }), { thread });
    }
    return { wrong, error: "It never ends." };
  } catch (error) {
    return { wrong, error: toMeshError(error).message };
  }
}
