import { describe, expect, test } from "vitest";
import { deploying, onManualClock, sleep } from "./deploying.ts";
import { POOLS } from "./pools.ts";

const ITEMS = ["a", "b", "c", "d"];
const ABOUT_CHARGE = [expect.stringContaining('The effect "charge" has no input')];

const warningsOf: typeof deploying = async (node) =>
  (await onManualClock(() => deploying(node))).filter((text) => text.startsWith("The effect"));

describe.for(Object.entries(POOLS))("%s", ([, pool]) => {
  test("is warned before any deploy or failure has changed its order", async () => {
    const warnings = await warningsOf((context) =>
      pool(ITEMS, 2, () => context.effect("charge", () => sleep(5))),
    );
    expect(warnings).toEqual(ABOUT_CHARGE);
  });

  test("is not warned with inputs or own names", async () => {
    const warnings = await warningsOf(async (context) => {
      await pool(ITEMS, 2, async (input) => {
        await context.effect("charge", () => sleep(5), { input });
        await context.effect(`ship ${input}`, () => sleep(5));
      });
    });
    expect(warnings).toEqual([]);
  });
});

test.for(["p-map", "p-limit", "p-queue", "workers"] as const)(
  "a plain loop after %s is not warned",
  async (pool) => {
    const warnings = await warningsOf(async (context) => {
      await POOLS[pool](ITEMS, 2, (input) => context.effect("charge", () => sleep(5), { input }));
      for (const item of ITEMS) await context.effect("mail", () => item);
    });
    expect(warnings).toEqual([]);
  },
);

test("a deploy that adds inputs gets one warning", async () => {
  const warnings = await warningsOf(async (context, isNew) => {
    for (const input of ITEMS)
      await context.effect(`charge ${input}`, () => input, isNew ? { input } : {});
  });
  expect(warnings).toEqual([expect.stringContaining("new idempotency key")]);
});

test("a loop is warned if a new item comes before its records", async () => {
  const warnings = await warningsOf(async (context, isNew) => {
    for (const input of ITEMS.slice(isNew ? 0 : 1)) {
      await context.effect("load", () => input, { input });
      await context.effect("charge", () => input);
    }
  });
  expect(warnings).toEqual(ABOUT_CHARGE);
});

test("branches are warned if a cache skips one of them", async () => {
  const warnings = await warningsOf((context, isNew) =>
    Promise.all(
      ITEMS.map(async (item) => {
        if (!isNew || item !== "a") await context.effect("charge", () => sleep(5));
      }),
    ),
  );
  expect(warnings).toEqual(ABOUT_CHARGE);
});

test("the fallback of a loop's last item is warned, although it runs only once", async () => {
  const warnings = await warningsOf(async (context) => {
    for (const item of ITEMS)
      try {
        await context.effect("debit", () => item !== "d" || Promise.reject(new Error("Declined.")));
      } catch {
        await context.effect("charge", () => item);
      }
  });
  expect(warnings).toEqual(ABOUT_CHARGE);
});

test("workers are warned if each item begins with two effects", async () => {
  const warnings = await warningsOf((context) =>
    POOLS.workers(ITEMS, 2, async (input) => {
      await Promise.all([
        context.effect("charge", () => sleep(5)),
        context.effect("ship", () => sleep(5), { input }),
      ]);
    }),
  );
  expect(warnings).toEqual(ABOUT_CHARGE);
});

test.for<[string, Parameters<typeof deploying>[0]]>([
  [
    "a last batch with one item",
    async (context) => {
      for (const batch of [ITEMS, ["e"]])
        await Promise.all(batch.map((item) => context.effect("charge", () => item)));
    },
  ],
  [
    "a loop inside an effect that fails once",
    (context, isNew) =>
      context.effect("bill", async () => {
        for (const item of ITEMS) await context.effect("charge", () => item);
        if (!isNew) throw new Error("The bank is offline.");
      }),
  ],
])("%s is not warned", async ([, node]) => {
  expect(await warningsOf(node)).toEqual([]);
});
