import { setImmediate as turn } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import type { EffectKey } from "./effect-key.ts";
import { Work, type Effect } from "../../../../test/support/effects-in-memory.ts";

const fail = () => Promise.reject(new Error("503"));
const after = async <T>(turns: number, value: T): Promise<T> => {
  for (let i = 0; i < turns; i++) await turn();
  return value;
};
const charging = (customers: string[]) => (effect: Effect) =>
  Promise.all(customers.map((one) => effect(["charge", one], () => `receipt of ${one}`)));

const pricing = (schema: z.ZodType) => (effect: Effect) =>
  effect(["price"], () => ({ euros: 4 }), { schema });
const nesting = (used: z.ZodType) => (effect: Effect) =>
  effect(["order"], () => effect(["price"], () => 4, { schema: used }).catch(() => "fallback"));

const retrying = (effect: Effect) =>
  effect(["charge", 7], fail).catch(() => effect(["charge", 7], () => "paid"));

describe("a key", () => {
  test("finds its record in a list of another order and length", async () => {
    const work = new Work();
    await work.execute(charging(["ada", "bob"]));
    expect(await work.execute(charging(["cy", "bob"]))).toEqual([
      "receipt of cy",
      "receipt of bob",
    ]);
    expect(new Set(work.ran).size).toBe(3);
    expect(work.ran).toHaveLength(3);
  });

  test("differs from one with other ids, another type of id, or none", async () => {
    const keys: EffectKey[] = [["a"], ["a", 1], ["a", "1"], ["a", 1, 2], ["a", 2, 1], ["a", null]];
    const work = new Work();
    const all = (effect: Effect) => Promise.all(keys.map((key, at) => effect(key, () => at)));
    await work.execute(all);
    expect(await work.execute(all)).toEqual([0, 1, 2, 3, 4, 5]);
    expect(work.ran).toHaveLength(6);
  });

  test("that is used twice fails the execution, although the handler catches that", async () => {
    const work = new Work();
    const execution = work.execute(async (effect) => {
      for (const key of [["charge"], ["charge"], ["mail"]] as const)
        await effect(key, () => 1).catch(() => 0);
    });
    await expect(execution).rejects.toMatchObject({
      code: "INVALID_CONTRACT",
      retryable: false,
      message: expect.stringContaining('["charge", item.id]'),
    });
    expect(work.ran).toEqual(["charge"]);
  });

  test("that parallel branches share runs for neither", async () => {
    const work = new Work();
    await expect(work.execute(charging(["ada", "ada"]))).rejects.toThrow("same key");
    expect(work.ran).toEqual([]);
  });

  test("may be used again after its call has thrown, with the same idempotency key", async () => {
    const work = new Work();
    expect([await work.execute(retrying), await work.execute(retrying)]).toEqual(["paid", "paid"]);
    expect(work.ran).toEqual([work.ran[0], work.ran[0]]);
  });

  test.for([
    [[]],
    [[""]],
    [[7]],
    [["#reserved x"]],
    [["a", undefined]],
    [["a", NaN]],
    [["a", fail]],
  ])("%j is refused", async ([key]) => {
    const execution = new Work().execute((effect) => effect(key as never, () => 1));
    await expect(execution).rejects.toMatchObject({ code: "INVALID_INPUT" });
  });

  test("takes no input beside it", async () => {
    const execution = new Work().execute((effect) => effect(["a"], () => 1, { input: 1 }));
    await expect(execution).rejects.toThrow("Put its input into the key");
  });

  test("gets its record as the schema of each execution parses it", async () => {
    const work = new Work();
    const inCents = z.object({ euros: z.number() }).transform(({ euros }) => euros * 100);
    expect(await work.execute(pricing(inCents))).toBe(400);
    expect(await work.execute(pricing(inCents))).toBe(400);
    const withTax = z.object({ euros: z.number(), tax: z.number().default(0) });
    expect(await work.execute(pricing(withTax))).toEqual({ euros: 4, tax: 0 });
    expect(work.ran).toEqual(["price"]);
  });

  test.each([
    ["refuses", z.string()],
    ["throws at", z.number().transform((): string => JSON.parse("{") as string)],
  ])("keeps a result that its schema %s, and no catch hides that", async (_, schema) => {
    const work = new Work();
    await expect(
      work.execute((effect) => nesting(schema)(effect).catch(() => 0)),
    ).rejects.toMatchObject({
      code: "INVALID_OUTPUT",
      retryable: false,
      details: { effect: "price" },
    });
    expect(await work.execute(nesting(z.number()))).toBe(4);
    expect(work.ran).toEqual(["order", "order/price", "order"]);
  });

  test("does not run with a schema that is none", async () => {
    const work = new Work();
    const execution = work.execute((effect) => effect(["a"], () => 1, { schema: {} as never }));
    await expect(execution).rejects.toThrow("must be a zod schema");
    expect(work.ran).toEqual([]);
  });
});

const looping = (effect: Effect) =>
  Promise.resolve(effect("charge", () => 1)).then(() => effect("charge", () => 2).catch(() => 0));

describe("a string", () => {
  test("is a key of one part, and its input is the key's id", async () => {
    const work = new Work();
    await work.execute(async (effect) => {
      await effect("ask", () => "asked");
      await effect("charge", () => "paid", { input: [7, "visa"] });
      await effect(["ship", 7], () => "shipped");
    });
    const results = await work.execute(async (effect) => [
      await effect(["ask"], fail),
      await effect(["charge", 7, "visa"], fail),
      await effect("ship", fail, { input: 7, schema: z.string().toUpperCase() }),
    ]);
    expect(results).toEqual(["asked", "paid", "SHIPPED"]);
  });

  test("that is repeated fails every execution, and the error has the call with a key", async () => {
    const work = new Work();
    for (const _ of [1, 2])
      await expect(work.execute(looping)).rejects.toThrow('effect(["charge", item.id], run)');
    expect(work.ran).toEqual(["charge"]);
  });

  test("that is repeated inside an effect leaves no record of that effect's fallback", async () => {
    const work = new Work();
    const execution = work.execute((effect) => effect(["order"], () => looping(effect)));
    await expect(execution).rejects.toThrow("same key");
    expect(work.records.map(({ name }) => name)).toEqual(["order/charge"]);
  });

  test("keeps its idempotency key inside a string when the outer effects change places", async () => {
    const work = new Work();
    const keys: string[] = [];
    const handler = (names: string[]) => async (effect: Effect) => {
      for (const name of names) {
        const charge = (key: string) => (keys.push(`${name} ${key}`), fail());
        await effect(name, () => effect("charge", charge)).catch(() => 0);
      }
    };
    await work.execute(handler(["a", "b"]));
    await work.execute(handler(["c", "b", "a"]));
    expect(keys).toEqual(["a charge", "b charge#2", "c charge#3", "b charge#2", "a charge"]);
  });

  test("takes no unknown option", async () => {
    const execution = new Work().execute((effect) => effect("a", () => 1, { inptu: 1 } as never));
    await expect(execution).rejects.toMatchObject({ code: "INVALID_INPUT" });
  });
});

const racing = (turns: number[]) => async (effect: Effect) => {
  const calls = turns.map((count, at) => effect(["bid", at], () => after(count, at)));
  const winner = await Promise.race(calls);
  await Promise.all(calls);
  return winner;
};

describe("results", () => {
  test("keep the winner of a race, also against a call that now ends at once", async () => {
    const work = new Work();
    expect(await work.execute(racing([9, 5, 1]))).toBe(2);
    expect(await work.execute(racing([0, 0, 0, 0]))).toBe(2);
  });

  test("that are asked for together arrive in their recorded order", async () => {
    const work = new Work();
    const ids = Array.from({ length: 50 }, (_, at) => at);
    const arrivals = async (effect: Effect) => {
      const seen: number[] = [];
      const branch = async (id: number) => {
        seen.push(await effect(["first", id], () => after((id * 7) % 13, id)));
        seen.push(await effect(["second", id], () => after((id * 5) % 11, -id)));
      };
      await Promise.all(ids.map(branch));
      return seen;
    };
    const first = await work.execute(arrivals);
    expect(first.filter((id) => id > 0)).not.toEqual(ids.slice(1));
    expect(await work.execute(arrivals)).toEqual(first);
  });

  test("wait for no recorded call that the handler leaves out", async () => {
    const work = new Work();
    await work.execute(charging(["ada", "bob", "cy"]));
    const late = after(1, "late");
    expect(await Promise.race([work.execute(charging(["cy"])), late])).toEqual(["receipt of cy"]);
  });
});

const ordering = (inner: EffectKey | string, failing?: number) => async (effect: Effect) => {
  const receipts = [];
  for (const id of [1, 2]) {
    const order = async () => {
      const receipt = await effect(inner, () => `receipt ${id}`);
      return id === failing ? fail() : receipt;
    };
    receipts.push(await effect(["order", id], order));
  }
  return receipts;
};

describe("a nested effect", () => {
  test.for([["charge"], "charge"] as const)("%j belongs to its enclosing key", async (inner) => {
    const work = new Work();
    await expect(work.execute(ordering(inner, 2))).rejects.toThrow("503");
    expect(await work.execute(ordering(inner))).toEqual(["receipt 1", "receipt 2"]);
    const [one, two] = [work.ran[0]!, work.ran[2]!];
    expect(work.ran).toEqual([one, `${one}/charge`, two, `${two}/charge`, two]);
  });

  test("does not run again when the handler retries its enclosing effect", async () => {
    const work = new Work();
    const seen = await work.execute(async (effect) => {
      const order = (isLast: boolean) => async () => {
        const [slow, list] = [
          effect(["slow"], () => after(5, "slow")),
          await effect(["list"], () => [1]),
        ];
        list.push(2);
        return isLast ? [await slow, list] : fail();
      };
      return effect(["order"], order(false)).catch(() => effect(["order"], order(true)));
    });
    expect(seen).toEqual(["slow", [1, 2]]);
    expect(work.ran).toEqual(["order", "order/slow", "order/list", "order"]);
  });
});

const failingAround = (effect: Effect) => effect(["a"], () => effect(["b"], () => 1).then(fail));

test("a name with a slash does not share the record of a nested effect", async () => {
  const work = new Work();
  await work.execute((effect) => failingAround(effect).catch(() => effect(["a/b"], () => 2)));
  const results = await work.execute(async (effect) => [
    await effect(["a/b"], fail),
    await effect(["a"], () => effect(["b"], fail)),
  ]);
  expect(results).toEqual([2, 1]);
});

test.for([() => "notes", fail])(
  "an adapter's call does not share the record of the handler's effect of that name",
  async (own) => {
    const work = new Work();
    const execution = work.execute(async (effect) => {
      await effect<string>("review", own).catch(() => undefined);
      return effect("review", () => "review AbCd1234", { use: 0 });
    });
    await expect(execution).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
    expect(work.ran).toEqual(["review"]);
  },
);
