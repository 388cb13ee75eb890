import { setTimeout as sleep } from "node:timers/promises";
import { runInThisContext } from "node:vm";
import { agent, topic } from "@plexus/core";
import type { TaskContext } from "@plexus/mesh";
import pMap from "p-map";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import {
  POOLS,
  asNode,
  asTasks,
  scheduleOf,
  tryPools,
  type Schedule,
} from "../../../../../test/chaos/replay/pools.ts";

const meshes = useMeshes();
const SLOW = 900_000;
const schedules = (length: number) => Array.from({ length }, (_, seed) => scheduleOf(seed));
const changed = (all: Schedule[], change: Partial<Schedule>) =>
  all.map((one) => Object.assign(one, change));
const NO_IO = { delaysBefore: false, delaysAfter: false };
const REWORDED: Partial<Schedule> = { ...NO_IO, rewords: true, asks: "never", steps: ["ship"] };

/** Hand-written workers that state no input, and wait for something before their effect, look exactly like independent loops. */
function needsStrictReplay({ pool, mark, delaysBefore, asks }: Schedule) {
  return pool === "workers" && mark === "nothing" && (delaysBefore || asks !== "never");
}

test(
  "no item of a pool in a node gets the result, the key or the answer of another",
  async () => {
    const all = schedules(sized(32, 2_000)).filter((one) => !needsStrictReplay(one));
    const tally = await tryPools(all, asNode);
    expect(tally.wrong).toEqual([]);
    expect(Math.min(tally.kills, tally.answers, tally.stopped)).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "a strict replay also stops the workers that look like independent loops",
  async () => {
    vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
    const tally = await tryPools(schedules(sized(480, 2_000)).filter(needsStrictReplay), asNode);
    vi.unstubAllEnvs();
    expect(tally.wrong).toEqual([]);
    expect(tally.stopped).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "no item of a pool in a task gets the result or the key of another",
  async () => {
    const all = schedules(sized(32, 320)).filter((one) => !needsStrictReplay(one));
    const tally = await tryPools(all, await asTasks(await meshes.join()));
    expect(tally.wrong).toEqual([]);
    expect(tally.kills).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "a pool without plain I/O swaps nothing when one of its items asks or fails",
  async () => {
    const unmarked = schedules(sized(64, 4_000)).filter(({ mark }) => mark === "nothing");
    const tally = await tryPools(changed(unmarked, NO_IO), asNode);
    expect(tally.wrong).toEqual([]);
    expect(tally.answers).toBeGreaterThan(0);
  },
  SLOW,
);

test.for([
  ["has no plain I/O", NO_IO],
  ["has one worker", { size: 1 }],
] as const)("a pool that %s needs no input", { timeout: SLOW }, async ([, change]) => {
  const unmarked = schedules(sized(32, 1_000)).filter(({ mark }) => mark === "nothing");
  const all = changed(unmarked, { ...change, asks: "never" });
  expect(await tryPools(all, asNode)).toMatchObject({ wrong: [], stopped: 0 });
});

test(
  "a cache that makes the I/O of items come and go swaps nothing that has an input, a name or a prompt",
  async () => {
    const marked = schedules(sized(32, 1_000)).filter(({ mark }) => mark !== "nothing");
    const tally = await tryPools(changed(marked, { hits: "random" }), asNode);
    expect(tally.wrong).toEqual([]);
  },
  SLOW,
);

test(
  "a strict replay stops a library's pool without inputs before such a cache swaps its items",
  async () => {
    vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
    const all = schedules(sized(64, 3_000)).filter(
      ({ mark, pool }) => mark === "nothing" && pool.startsWith("p-"),
    );
    const tally = await tryPools(changed(all, { hits: "random" }), asNode);
    vi.unstubAllEnvs();
    expect(tally.wrong).toEqual([]);
    expect(tally.kills).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "hand-written workers with a name for each item complete when a cache moves their items",
  async () => {
    const further = [11_085, 11_757, 11_789, 17_261, 20_525, 20_685, 22_509, 33_389];
    const moving = [205, 877, ...sized([], further)].map(scheduleOf);
    expect((await tryPools(changed(moving, { hits: "random" }), asNode)).wrong).toEqual([]);
  },
  SLOW,
);

test(
  "a library's pool without inputs stops before a swap if its retry finds a warm cache",
  async () => {
    const all = schedules(sized(64, 3_000)).filter(
      ({ mark, pool }) => mark === "nothing" && pool !== "workers",
    );
    const tally = await tryPools(changed(all, { hits: "replays" }), asNode);
    expect(tally.wrong).toEqual([]);
    expect(tally.stopped).toBeGreaterThan(0);
  },
  SLOW,
);

test(
  "a library's pool without plain I/O keeps its model calls when every prompt has changed",
  async () => {
    const all = schedules(sized(32, 500)).filter(
      ({ mark, pool }) => mark === "prompt" && pool !== "workers",
    );
    const failingTwice = [279, 375, 438].map(scheduleOf); // the retry fails while items are queued
    const reworded = changed([...all, ...failingTwice], REWORDED);
    expect((await tryPools(reworded, asNode)).wrong).toEqual([]);
  },
  SLOW,
);

test(
  "hand-written workers complete or stop, and swap nothing, when every prompt has changed",
  async () => {
    const all = schedules(sized(256, 2_000)).filter(
      ({ mark, pool }) => mark === "prompt" && pool === "workers",
    );
    const { wrong, completed } = await tryPools(changed(all, REWORDED), asNode);
    expect(wrong.filter((one) => !one.includes("Give each call a key"))).toEqual([]);
    expect(completed).toBeGreaterThan(0);
  },
  SLOW,
);

const Atlas = agent("atlas", {
  capabilities: { draw: { input: z.void(), output: z.array(z.string()), durable: true } },
});

/** Runs `work` in a task that fails once, and returns what it returns in the retry. */
async function retried(work: (context: TaskContext) => Promise<string[]>): Promise<string[]> {
  const mesh = await meshes.join();
  await using _ = await mesh.host(Atlas, {
    async draw(_input, context) {
      const drawn = await work(context);
      if (context.attempt === 1) throw new Error("The plotter has no ink.");
      return drawn;
    },
  });
  return await (await mesh.submit(Atlas, "draw", undefined, { retry: { first: 1 } })).result();
}

test("a branch that outlives its failed attempt starts no effect beside the retry", async () => {
  const retrying = Promise.withResolvers<void>();
  const ranIn: number[] = [];
  let leftOver: Promise<unknown> | undefined;
  await retried(async (context) => {
    const draw = () => context.effect("sheet", () => ranIn.push(context.attempt), { input: 1 });
    leftOver ??= retrying.promise.then(draw).catch((error: unknown) => error);
    if (context.attempt === 1) return [];
    retrying.resolve();
    await leftOver;
    return [String(await draw())];
  });
  expect(await leftOver).toMatchObject({ code: "CANCELED" });
  expect(ranIn).toEqual([2]);
});

test("independent loops under p-map keep their own records", async () => {
  const drawn = await retried((context) =>
    pMap(["north", "south"], async (region, index) => {
      const sheets = [];
      for (const sheet of [1, 2, 3]) {
        sheets.push(await context.effect("sheet", () => `${region}${sheet}/${context.attempt}`));
        await sleep(index + 1 === context.attempt ? 5 : 40);
      }
      return sheets.join();
    }),
  );
  expect(drawn).toEqual(["north1/1,north2/1,north3/1", "south1/1,south2/1,south3/1"]);
});

test.for(["p-map", "p-limit", "p-queue"] as const)(
  "%s keeps its records when a retry has more workers",
  async (pool) => {
    const drawn = await retried(async (context) => {
      const sheets: string[] = [];
      await POOLS[pool](["a", "b", "c"], context.attempt, async (sheet) => {
        sheets.push(sheet + (await context.effect("sheet", () => sheet + context.attempt)));
      });
      return sheets;
    });
    expect(drawn).toEqual(["aa1", "bb1", "cc1"]);
  },
);

test("a library that only wraps each effect of a batch is no pool", async () => {
  const filename = "/node_modules/tracing/index.js";
  const traced = runInThisContext("(run) => run()", { filename }) as <T>(run: () => T) => T;
  const drawn = await retried(async (context) => {
    const draw = (sheet: string) =>
      traced(() => context.effect("sheet", () => `${sheet}/${context.attempt}`));
    const first = await Promise.all(["a", "b"].map(draw));
    await sleep(5);
    return [...first, ...(await Promise.all(["c", "d"].map(draw)))];
  });
  expect(drawn).toEqual(["a/1", "b/1", "c/1", "d/1"]);
});

test.for(["p-map", "nested p-map", "bundled p-map"] as const)(
  "%s with workers that are seconds apart stops before it uses a record",
  async (pool) => {
    const used: string[] = [];
    const drawn = retried((context) =>
      POOLS[pool](["north", "south"], 2, async (region) => {
        await sleep((region === "north") === (context.attempt === 1) ? 5 : 2_500);
        used.push(await context.effect("sheet", () => region));
      }).then(() => used),
    );
    await expect(drawn).rejects.toThrow("Give each call a key");
    expect(used).toEqual(["north", "south"]);
  },
);

test("a named subscription matches records by their input", async () => {
  const mesh = await meshes.join();
  const Carts = topic("carts", { schema: z.array(z.string()), durable: true });
  const packed = Promise.withResolvers<string[]>();
  await using _ = await mesh.subscribe(
    Carts,
    async (items, context) => {
      const labels = [];
      for (const input of context.deliveries === 1 ? items : items.toReversed()) {
        await sleep(1);
        labels.push(
          await context.effect("pack", () => `${input} ${context.deliveries}`, { input }),
        );
      }
      if (context.deliveries === 1) throw new Error("The belt has stopped.");
      packed.resolve(labels);
    },
    { name: "packers" },
  );
  await mesh.publish(Carts, ["tea", "jam"]);
  expect(await packed.promise).toEqual(["jam 1", "tea 1"]);
});
