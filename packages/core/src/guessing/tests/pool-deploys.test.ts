import PQueue from "p-queue";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import type { NodeContext } from "@plexus/workflow";
import { deploying, sleep } from "../../../../../test/chaos/replay/deploying.ts";
import { onManualClock } from "../../../../../test/chaos/replay/manual-clock.ts";
import { POOLS } from "../../../../../test/chaos/replay/pools.ts";

test.for(["one name", "own names"])(
  "a queue with %s repeats nothing after a deploy has put a question before it",
  async (names) => {
    const charged: number[] = [];
    await deploying(async (context, isNew) => {
      if (isNew) context.interrupt("Charge all?", z.boolean());
      const charge = (item: number) => async () => {
        const name = names === "one name" ? "charge" : `charge ${item}`;
        expect(await context.effect(name, () => (charged.push(item), sleep(5, item)))).toBe(item);
      };
      await new PQueue({ concurrency: 2 }).addAll([0, 1, 2].map(charge));
    });
    expect(charged).toEqual([0, 1, 2]);
  },
);

test("branches keep their results after a deploy has put a question before them", async () => {
  const charged: number[] = [];
  await deploying(async (context, isNew) => {
    if (isNew) context.interrupt("Charge all?", z.boolean());
    const charge = (item: number) =>
      context.effect("charge", () => (charged.push(item), sleep(5, item)));
    expect(await Promise.all([0, 1, 2].map(charge))).toEqual([0, 1, 2]);
  });
  expect(charged).toEqual([0, 1, 2]);
});

test.for([[1], [0, 1, 2]].map((asking) => ({ asking })))(
  "a queue stops before a swap or a second charge if the items $asking now ask first",
  async ({ asking }) => {
    const [charged, swapped]: [number[], number[]] = [[], []];
    const run = deploying((context, isNew) => {
      const charge = (item: number) => async () => {
        if (isNew && asking.includes(item)) context.interrupt(`Charge ${item}?`, z.boolean());
        const got = await context.effect("charge", () => (charged.push(item), sleep(5, item)));
        if (got !== item) swapped.push(item);
      };
      return new PQueue({ concurrency: 2 }).addAll([0, 1, 2].map(charge));
    });
    await expect(run).rejects.toThrow("Give each call a key");
    expect({ charged, swapped }).toEqual({ charged: [0, 1, 2], swapped: [] });
  },
);

test("the questions of one queue do not stop another", async () => {
  await deploying(async (context) => {
    const charge = (item: number) => () => context.effect("charge", () => sleep(5, item));
    const approve = async () => {
      context.interrupt("Begin?", z.boolean());
      await new PQueue().add(() => context.interrupt("Ship?", z.boolean()));
    };
    const charging = new PQueue({ concurrency: 2 }).addAll([0, 1, 2, 3].map(charge));
    expect(await Promise.all([charging, approve()])).toEqual([[0, 1, 2, 3], undefined]);
  });
});

test("an added effect that changes the order of the branches repeats no later effect", async () => {
  const charged: number[] = [];
  const run = deploying((context, isNew) => {
    const logins: Promise<void>[] = [];
    const charge = async (item: number) => {
      if (isNew) await context.effect("check", () => sleep(5));
      await (logins[item % 2] ??= context.effect(`login ${item % 2}`, () => sleep(5)));
      await context.effect("charge", () => (charged.push(item), sleep(5)));
    };
    return Promise.all([0, 1, 2].map(charge));
  });
  await expect(run).rejects.toThrow("Give each call a key");
  expect(charged).toEqual([0, 2, 1]);
});

test("an effect that is added to the first item stops a list that has another branch beside it", async () => {
  const swapped: number[] = [];
  const run = deploying((context, isNew) => {
    const charge = async (item: number) => {
      if (isNew && item === 0) await context.effect("check", () => sleep(5));
      if ((await context.effect("charge", () => sleep(5, item))) !== item) swapped.push(item);
    };
    return Promise.all([...[0, 1, 2].map(charge), context.effect("audit", () => sleep(5))]);
  });
  await expect(run).rejects.toThrow("Give each call a key");
  expect(swapped).toEqual([]);
});

const LISTS = {
  "Promise.all": (items, _, work) => Promise.all(items.map(work)),
  "p-map": POOLS["p-map"],
  "p-limit": POOLS["p-limit"],
  "p-queue": POOLS["p-queue"],
} satisfies Record<string, (typeof POOLS)["p-map"]>;

interface Change {
  checks(item: number, isNew: boolean): boolean;
  /** The items whose first charge fails. */
  readonly failing?: readonly number[];
  readonly crashes?: true;
}

/** Charges three items, whose checks end in reverse order. */
async function checking(list: keyof typeof LISTS, change: Change) {
  const wrong: string[] = [];
  const keys = new Map<number, string>();
  const error = await deploying((context, isNew, crash) =>
    LISTS[list](["0", "1", "2"], 3, async (id) => {
      const item = Number(id);
      if (change.checks(item, isNew)) await context.effect("check", () => sleep(100 - 50 * item));
      const got = await context.effect("charge", async (key) => {
        if (key !== (keys.get(item) ?? key)) wrong.push(`${item} has a second key`);
        keys.set(item, key);
        if (isNew || !change.failing?.includes(item)) return item;
        await sleep(50);
        if (change.crashes && item === 0) crash();
        throw new Error("The bank is offline.");
      });
      if (got !== item) wrong.push(`${item} got ${got}`);
    }),
  ).then(() => "", String);
  return { wrong, error };
}

describe.for(Object.keys(LISTS) as (keyof typeof LISTS)[])("the items of %s", (list) => {
  test.for<[string, Change]>([
    ["adds an effect", { checks: (_, isNew) => isNew }],
    ["removes an effect", { checks: (_, isNew) => !isNew }],
    ["adds an effect after a failure", { checks: (_, isNew) => isNew, failing: [0] }],
  ])("keep their results and keys when a deploy %s", async ([, change]) => {
    expect(await onManualClock(() => checking(list, change))).toEqual({ wrong: [], error: "" });
  });

  test.for<[string, Change]>([
    ["to one of them", { checks: (item, isNew) => isNew && item === 1 }],
    ["after a crash", { checks: (_, isNew) => isNew, failing: [0, 1], crashes: true }],
    ["after two failures", { checks: (_, isNew) => isNew, failing: [0, 1] }],
  ])("use no wrong result or key when a deploy adds an effect %s", async ([, change]) => {
    const { wrong, error } = await onManualClock(() => checking(list, change));
    expect(wrong).toEqual([]);
    expect(error).toMatch(/^$|Give each call a key/);
  });
});

type Step = (name: string, item: number, fails?: boolean) => Promise<void>;
const all = (work: (item: number) => Promise<void>, first = 0) =>
  Promise.all([first, first + 1, first + 2].map(work));

test.for<[string, (step: Step, isNew: boolean, crash: () => void) => Promise<unknown>]>([
  [
    "a fallback that the replay skips",
    (step, isNew) =>
      all(async (item) => {
        try {
          await step("quote", item, item === 0 && !isNew);
        } catch {
          await step("guess", item);
        }
        await step("charge", item);
      }),
  ],
  [
    "a second list with one more step, after a crash in the first",
    async (step, isNew, crash) => {
      if (!isNew) setTimeout(crash, 95);
      await all((item) => step("charge", item));
      await all(async (item) => (await step("check", item), await step("charge", item)), 3);
    },
  ],
  [
    "an added step in batches where only some items go on",
    async (step, isNew) => {
      for (const first of [0, 3])
        await all(async (item) => {
          await step("load", item);
          if (isNew) await step("check", item);
          if (item % 3 === 1) await step("charge", item);
        }, first);
    },
  ],
])("a handler completes with %s", async ([, handler]) => {
  const wrong: string[] = [];
  const node = (context: NodeContext, isNew: boolean, crash: () => void) =>
    handler(
      async (name, item, fails) => {
        const got = await context.effect(
          name,
          async () => {
            await sleep(100 - 10 * item);
            if (fails) throw new Error("The bank is offline.");
            return item;
          },
          name === "quote" || name === "guess" ? { input: item } : {},
        );
        if (got !== item) wrong.push(`${name} ${item} got ${got}`);
      },
      isNew,
      crash,
    );
  expect(await onManualClock(() => deploying(node).then(() => wrong))).toEqual([]);
});
