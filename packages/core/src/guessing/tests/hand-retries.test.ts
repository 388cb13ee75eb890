import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import pMap from "p-map";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const Till = agent("till", {
  capabilities: { bill: { input: z.void(), output: z.void(), durable: true } },
});
const ITEMS = ["a", "b", "c"];
const cache = new Set<string>();
type Charge = (item: string, options?: { input: string }) => Promise<void>;

/** Runs `work` as a task whose first two attempts fail. The bank refuses the charges with the given numbers. */
async function bill(refused: number[], work: (charge: Charge) => Promise<unknown>) {
  const mesh = await meshes.join();
  const [sent, swapped]: [string[], string[]] = [[], []];
  await using _ = await mesh.host(Till, {
    async bill(_input, context) {
      await work(async (item, options) => {
        const paid = await context.effect(
          "charge",
          (key) => {
            if (refused.includes(sent.push(`${item} ${key.split(":").at(-1)}`)))
              throw new Error("The bank is offline.");
            return item;
          },
          options,
        );
        if (paid !== item) swapped.push(item);
      });
      if (context.attempt < 3) throw new Error("The printer has no paper.");
    },
  });
  const task = await mesh.submit(Till, "bill", undefined, { retry: { first: 1, attempts: 4 } });
  const error = await task.result().catch((thrown: unknown) => thrown);
  expect(swapped).toEqual([]);
  return { sent: sent.join(", "), error };
}

async function withRetries(run: () => Promise<void>): Promise<void> {
  for (let left = 2; ; left--) {
    try {
      return await run();
    } catch (error) {
      if (left === 0) throw error;
    }
  }
}

async function retryEach(charge: Charge): Promise<void> {
  for (const item of ITEMS) await withRetries(() => charge(item));
}

test.for([
  ["result", [1]],
  ["key", [1, 2, 3]],
] as const)(
  "a strict replay does not give the next item the %s of a retry",
  async ([, refused]) => {
    vi.stubEnv("PLEXUS_STRICT_REPLAY", "1");
    onTestFinished(() => void vi.unstubAllEnvs());
    const { error, sent } = await bill([...refused], retryEach);
    expect(error).toMatchObject({ code: "INVALID_CONTRACT" });
    expect(sent).not.toContain("b charge#2");
  },
);

test.for([1, 3])(
  "a retry with an input keeps its key, and no replay repeats it, with %i workers",
  async (concurrency) => {
    const { sent, error } = await bill([1, 2, 3, 4], (charge) =>
      pMap(ITEMS, (input) => withRetries(() => charge(input, { input })), { concurrency }),
    );
    expect(error).toBeUndefined();
    expect(sent.split(", ")).toHaveLength(4 + ITEMS.length);
    expect(new Set(sent.split(", ")).size).toBe(ITEMS.length);
  },
);

test("a later call with the input of a failed one is no retry", async () => {
  const { sent } = await bill([1], async (charge) => {
    for (const input of ["a", "b", "a"]) await charge(input, { input }).catch(() => undefined);
  });
  expect(sent.replaceAll(/@[\w-]+/g, "")).toBe("a charge, b charge, a charge#2, a charge");
});

test("a loop that polls through a retry helper replays", async () => {
  const { error } = await bill([1], (charge) => retryEach(() => charge("a")));
  expect(error).toBeUndefined();
});

test.for([
  [
    "a loop",
    async (charge: Charge) => {
      for (const item of ITEMS) await charge(item).catch(() => undefined);
    },
  ],
  [
    "a loop with a cache",
    async (charge: Charge) => {
      const cached = async (item: string) => {
        if (cache.size < cache.add(item).size) await sleep(1);
        await charge(item);
      };
      for (const item of ITEMS) await cached(item).catch(() => undefined);
    },
  ],
  [
    "p-map",
    (charge: Charge) => pMap(ITEMS, (item) => charge(item), { concurrency: 1, stopOnError: false }),
  ],
] as const)("%s that goes on after a failure repeats only the failed items", async ([, work]) => {
  expect(await bill([1, 2], work)).toEqual({
    sent: "a charge, b charge#2, c charge#3, a charge, b charge#2",
  });
});

test("no retry of a task repeats a call that a fallback has made up for", async () => {
  const { sent } = await bill([1], async (charge) => {
    try {
      await charge("card", { input: "a" });
    } catch {
      await charge("invoice", { input: "a" });
    }
  });
  expect(sent.replaceAll(/@[\w-]+/g, "")).toBe("card charge, invoice charge#2");
});

test("the retry of a task repeats the call whose error has ended its attempt", async () => {
  const { sent } = await bill([1], async (charge) => {
    try {
      await charge("card", { input: "a" });
    } finally {
      await charge("fee", { input: "a" });
    }
  });
  expect(sent.replaceAll(/@[\w-]+/g, "")).toBe("card charge, fee charge#2, card charge");
});
