import { describe, expect, test } from "vitest";
import { Work, type Effect } from "../../../../test/support/effects-in-memory.ts";
import { ambiguousName } from "./counted-records.ts";
import { readKey } from "./effect-key.ts";
import type { RecordOrigin } from "./record.ts";

/** Work with these records of 0.9.0. Each has its own id as its result. */
function begun(records: Record<string, RecordOrigin | undefined>): Work {
  const work = new Work();
  for (const [rank, [id, origin]] of Object.entries(records).entries()) {
    if (id.startsWith("#reserved")) work.keep(id, origin);
    else work.keep(id, id, origin && { rank, ...origin });
  }
  return work;
}

const TWO = { charge: {}, "charge#2": { name: "charge", use: 1 } };
const fail = () => Promise.reject(new Error("503"));
const FORMS = {
  strings: () => "charge",
  keys: (item: string) => ["charge", item] as const,
};
const loop = (form: keyof typeof FORMS) => async (effect: Effect) => {
  const results = [];
  for (const item of "abcd") results.push(await effect(FORMS[form](item), () => item));
  return results;
};

async function expectDoubt(work: Work, handler: (effect: Effect) => Promise<unknown>) {
  await expect(work.execute(handler)).rejects.toMatchObject({ code: "DOUBTFUL_EFFECT" });
}

describe.for(["strings", "keys"] as const)("a loop with %s", (form) => {
  test.for([TWO, { charge: undefined, "charge#2": undefined }])(
    "continues the count of %j, also in a later execution",
    async (records) => {
      const work = begun(records);
      expect(ambiguousName(work.records)).toBeUndefined();
      for (const _ of [1, 2])
        expect(await work.execute(loop(form))).toEqual(["charge", "charge#2", "c", "d"]);
      expect(work.ran).toEqual(["charge#3", "charge#4"]);
    },
  );

  test.for(["parallel", "detached", "begins", "retry", "caught", "afterFailure"])(
    "is doubtful if a record has %s",
    async (flag) => {
      const work = begun({ ...TWO, "charge#2": { ...TWO["charge#2"], [flag]: true } });
      expect(ambiguousName(work.records)).toBe("charge");
      await expectDoubt(work, loop(form));
      expect(work.ran).toEqual([]);
    },
  );

  test("is found doubtful while it runs if its only record is of a parallel call", async () => {
    const work = begun({ charge: { parallel: true } });
    expect(ambiguousName(work.records)).toBeUndefined();
    const seen: unknown[] = [];
    const charge = async (effect: Effect, item: string) =>
      seen.push(await effect(FORMS[form](item), () => item));
    await expectDoubt(work, (effect) => Promise.all([charge(effect, "a"), charge(effect, "b")]));
    expect([seen, work.ran]).toEqual([[], []]);
  });

  test("finds the effects inside a first item that has no record", async () => {
    const work = begun({ reserve: { within: "charge" } });
    const result = await work.execute((effect) =>
      effect(FORMS[form]("a"), () => effect("reserve", fail)),
    );
    expect([result, work.ran]).toEqual(["reserve", ["charge"]]);
  });
});

test("a loop that the earlier release has not reached may repeat its string", async () => {
  const work = begun({ ask: {} });
  for (const _ of [1, 2]) expect(await work.execute(loop("strings"))).toEqual(["a", "b", "c", "d"]);
  expect(work.ran).toEqual(["charge", "charge#2", "charge#3", "charge#4"]);
});

const retrying = (form: keyof typeof FORMS) => async (effect: Effect) => {
  for (const item of "ab") await effect(FORMS[form](item), fail);
  return effect(FORMS[form]("c"), fail).catch(() => effect(FORMS[form]("c"), () => "paid"));
};

test("a string that follows its own failure is doubtful, and a key is tried again", async () => {
  const work = begun(TWO);
  await expectDoubt(work, retrying("strings"));
  expect(await work.execute(retrying("keys"))).toBe("paid");
  expect(await work.execute(retrying("keys"))).toBe("paid");
  expect(work.ran).toEqual(["charge#3", "charge#3", "charge#3"]);
});

test("a repeat that has gained another name or other ids does not run again", async () => {
  const { id, input } = readKey(["charge", 1]);
  const twins = { [id]: { name: "charge", input }, twin: { name: "charge", input: `${input}#2` } };
  for (const work of [begun(twins), begun(TWO)]) {
    const key = work.records[0]!.name === id ? (["charge", 1, "a"] as const) : (["pay"] as const);
    await expectDoubt(work, (effect) => effect(key, fail).catch(() => "swallowed"));
    expect(work.ran).toEqual([]);
  }
});

const paying = (form: keyof typeof FORMS) => async (effect: Effect) => {
  for (const item of "ab") await effect(FORMS[form](item), fail);
  await effect(["pay", "c"], () => "c");
  return effect(FORMS[form]("d"), (key) => key);
};

test("the next number goes to no repeat after a call that may have had it", async () => {
  const work = begun(TWO);
  for (const _ of [1, 2]) await expectDoubt(work, paying("strings"));
  expect(await work.execute(paying("keys"))).toBe(readKey(["charge", "d"]).id);
});

test("two repeated names continue in turns, around an effect that has not ended", async () => {
  const inner = { mail: { within: "all" }, "mail#2": { name: "mail", use: 1, within: "all" } };
  const work = begun({ ...TWO, ...inner });
  await work.execute(async (effect) => {
    for (const _ of [1, 2]) await effect("charge", fail);
    await effect("all", async () => {
      for (const _ of [1, 2, 3]) await effect("mail", () => 1);
    });
    await effect("charge", () => 1);
  });
  expect(work.ran).toEqual(["all", "mail#3", "charge#3"]);
});

test("a key that is repeated fails in counted work too", async () => {
  const execution = begun({ ask: {} }).execute(async (effect) => {
    for (const _ of [1, 2]) await effect(["charge", 7], () => 1);
  });
  await expect(execution).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
});

test("names that were used once, inputs and prompts are found, even beside a doubt", async () => {
  const { id, input } = readKey(["charge", 7]);
  const work = begun({
    ask: { parallel: true },
    [id]: { name: "charge", input, parallel: true },
    "llm.1.model": { input: "prompt", timeless: "prompt", parallel: true },
    "#reserved inner#2": { name: "inner", within: "outer", parallel: true },
  });
  const results = await work.execute(async (effect) => [
    await effect(["charge", 8], () => "new"),
    await effect(["charge", 7], fail),
    await effect(["llm.1.model"], fail),
    await effect("ask", fail),
    await effect(["outer"], () => effect(["inner"], (key) => key)),
  ]);
  expect(results).toEqual(["new", id, "llm.1.model", "ask", "inner#2"]);
  await expectDoubt(work, (effect) => effect("charge", fail));
});

test("an adapter finds its numbered records beside parallel calls", async () => {
  const name = "clerk AbCd1234/tool pay call_1 1";
  const work = begun({ [name]: { parallel: true }, [`${name}#2`]: { name, use: 1, retry: true } });
  expect(ambiguousName(work.records)).toBeUndefined();
  const results = await work.execute((effect) =>
    Promise.all([0, 1, 2].map((use) => effect(name, (key) => key, { use }))),
  );
  expect([results, work.ran]).toEqual([[name, `${name}#2`, `${name}#3`], [`${name}#3`]]);
});

test("an agent finds its record behind the handler's effect of the same name", async () => {
  const work = begun({ review: {}, "review#2": { name: "review", use: 1 } });
  const results = await work.execute(async (effect) => [
    await effect("review", fail),
    await effect("review", fail, { use: 0 }),
  ]);
  expect(results).toEqual(["review", "review#2"]);
});

test("a race between a counted record and one with a key keeps its winner", async () => {
  for (const [ranked, winner] of [[0, "key"] as const, [1, "string"] as const]) {
    const work = begun({ string: {} });
    work.keep("key", "key", { order: 0, ranked });
    const race = (effect: Effect) => Promise.race([effect("string", fail), effect(["key"], fail)]);
    expect(await work.execute(race)).toBe(winner);
  }
});
