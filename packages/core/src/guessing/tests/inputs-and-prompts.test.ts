import { setTimeout as sleep } from "node:timers/promises";
import { runInThisContext } from "node:vm";
import { forPrompt } from "@plexus/core";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { END, MemoryCheckpointer, START, StateGraph, type NodeContext } from "@plexus/workflow";

/** Fails a node at the end of its first attempt, and returns the result of the second. */
async function replayed(node: (ctx: NodeContext, isFirst: boolean) => unknown) {
  const work = async (_: unknown, ctx: NodeContext) => {
    const result = await node(ctx, ctx.attempt === 1);
    if (ctx.attempt === 1) throw new Error("once");
    return { result };
  };
  const graph = new StateGraph({ result: z.unknown() })
    .addNode("work", work, { retry: { attempts: 2, first: 0, max: 0 } })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile({
      checkpointer: new MemoryCheckpointer(),
      log: { warn: () => undefined },
    });
  return (await graph.invoke({}, { thread: "t" })).output.result;
}

async function inTurn<T>(items: string, work: (item: string) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (const item of items) results.push(await work(item));
  return results;
}

const book = (ctx: NodeContext, item: string, options?: object) =>
  ctx.effect("book", () => item + ctx.attempt, options);

/** Calls `work` as a library does, so that its stack trace does not lead to the node. */
const detached = <T>(work: () => Promise<T>) =>
  new Promise<T>((done) => setImmediate(() => done(work())));

const inSpan = runInThisContext("async (run) => await run()", {
  filename: "/node_modules/tracing/index.js",
}) as <T>(run: () => Promise<T>) => Promise<T>;

describe.concurrent("a tracing library is no pool", () => {
  test("around batches, of which the last has one item", async () => {
    const result = replayed((ctx) =>
      inTurn("12", (page) =>
        inSpan(async () => {
          const items = await sleep(1, page === "1" ? ["a", "b"] : ["c"]);
          return await Promise.all(items.map((item) => book(ctx, item)));
        }),
      ),
    );
    expect(await result).toEqual([["a1", "b1"], ["c1"]]);
  });

  test("around the rounds of independent loops, whose speeds change", async () => {
    const result = replayed(async (ctx, isFirst) => {
      const loop = (items: string, isFast: boolean) =>
        inTurn(items, (item) => inSpan(async () => book(ctx, await sleep(isFast ? 1 : 80, item))));
      return (await Promise.all([loop("abc", isFirst), loop("xyz", !isFirst)])).join();
    });
    expect(await result).toBe("a1,b1,c1,x1,y1,z1");
  });
});

describe.concurrent("a replay", () => {
  test("finds records by their input when the list has changed", async () => {
    const result = replayed((ctx, isFirst) =>
      inTurn(isFirst ? "aab" : "cbaaa", (input) => book(ctx, input, { input })),
    );
    expect(await result).toEqual(["c2", "b1", "a1", "a1", "a2"]);
  });

  test.each(["a", "b", "c"])(
    "stops before item %s, whose effect had failed, gets the next item's record",
    async (failing) => {
      const used: string[] = [];
      const result = replayed((ctx, isFirst) =>
        inTurn("abcd", async (item) => {
          const check = () =>
            isFirst && item === failing ? Promise.reject(new Error("busy")) : true;
          if (await ctx.effect("check", check).catch(() => false))
            used.push(item + (await book(ctx, item)));
        }),
      );
      await expect(result).rejects.toThrow("a later round of the loop");
      expect(used.filter((one) => one[0] !== one[1])).toEqual([]);
    },
  );

  test("goes on after a loop that has only retried its effect", async () => {
    const result = replayed(async (ctx, isFirst) => {
      let failures = isFirst ? 2 : 0;
      const check = () => (failures-- > 0 ? Promise.reject(new Error("busy")) : true);
      while (!(await ctx.effect("check", check).catch(() => false)));
      return inTurn("ab", (item) => book(ctx, item));
    });
    expect(await result).toEqual(["a1", "b1"]);
  });

  test("uses the records from before a deploy has added the input", async () => {
    const result = replayed((ctx, isFirst) =>
      inTurn(isFirst ? "ab" : "abc", (input) => book(ctx, input, isFirst ? {} : { input })),
    );
    expect(await result).toEqual(["a1", "b1", "c2"]);
  });

  test.each([{ input: undefined }, { input: () => 1 }, { inputs: 7 }])(
    "refuses the options %o",
    async (options) => {
      await expect(replayed((ctx) => book(ctx, "a", options))).rejects.toMatchObject({
        code: "INVALID_INPUT",
      });
    },
  );

  test("finds model calls by their prompts, also if these contain the time", async () => {
    const result = replayed((ctx, isFirst) =>
      inTurn(isFirst ? "ab" : "ba", (item) =>
        book(ctx, item, forPrompt(`${item} at 9:00:0${ctx.attempt}`)),
      ),
    );
    expect(await result).toEqual(["b1", "a1"]);
  });

  test.each([
    ["Oslo", "Lima"],
    ["on 2031-05-01", "on 2031-05-02"],
  ])("gives the failed tool loop %s no record of the next one, %s", async (a, b) => {
    const result = replayed((ctx, isFirst) =>
      inTurn("ab", async (item) => {
        const prompt = forPrompt(item === "a" ? a : b);
        const ask = () => (isFirst && item === "a" ? Promise.reject(new Error("down")) : item);
        const answer = await ctx.effect("ask", ask, prompt).catch(() => undefined);
        return answer && answer + (await book(ctx, item, prompt));
      }),
    );
    expect(await result).toEqual(["aa2", "bb1"]);
  });

  test("keeps the answer to a changed prompt after an unchanged one in callbacks", async () => {
    const result = replayed((ctx) =>
      inTurn("ab", (item) =>
        detached(() => book(ctx, item, forPrompt(item === "a" || ctx.attempt))),
      ),
    );
    expect(await result).toEqual(["a1", "b1"]);
  });

  test("gives a worker's second prompt no record of a slower worker in callbacks", async () => {
    const result = replayed(async (ctx, isFirst) => {
      const worker = (items: string) =>
        detached(() => inTurn(items, (item) => book(ctx, item, forPrompt(item))));
      if (isFirst) return inTurn("ax", worker);
      return (await Promise.all([worker("ab"), sleep(100, "x").then(worker)])).flat();
    });
    expect(await result).toEqual(["a1", "b2", "x1"]);
  });

  test("does not look for a pool again at each item of a sequential loop", async () => {
    const result = replayed((ctx) =>
      inTurn("a".repeat(200), async (item) => {
        await ctx.effect("look", () => item);
        return detached(() => book(ctx, item));
      }),
    );
    expect(await result).toEqual(Array.from({ length: 200 }, () => "a1"));
  });

  test("keeps the answers to prompts that change in every execution, where their place is certain", async () => {
    const result = replayed(async (ctx) => {
      const ask = (item: string) => book(ctx, item, forPrompt(Math.random()));
      return [...(await inTurn("ab", ask)), ...(await Promise.all(["c", "d"].map(ask)))];
    });
    expect(await result).toEqual(["a1", "b1", "c1", "d1"]);
  });

  test.each(["before", "after"])(
    "continues independent loops with plain I/O %s their effects",
    async (when) => {
      const result = replayed((ctx, isFirst) => {
        const loop = (items: string, index: number) =>
          inTurn(items, async (item) => {
            const ms = (index === 0) === isFirst ? 1 : 40;
            if (when === "before") await sleep(ms);
            const seat = await ctx.effect(when, () => item + ctx.attempt);
            return sleep(ms, seat);
          });
        return Promise.all(["abc", "xyz"].map(loop));
      });
      expect(String(await result)).toBe("a1,b1,c1,x1,y1,z1");
    },
  );

  test("gives each worker of a pool the items that it had before", async () => {
    const result = replayed(async (ctx, isFirst) => {
      const [left, seats] = [["a", "b", "c", "d", "e"], {} as Record<string, string>];
      const worker = async (ms: number) => {
        for (let item; (item = left.shift()); await sleep(ms)) seats[item] = await book(ctx, item);
      };
      await Promise.all((isFirst ? [60, 1] : [1, 60]).map(worker));
      return seats;
    });
    expect(await result).toEqual({ a: "a1", b: "b1", c: "c1", d: "d1", e: "e1" });
  });

  test("continues sequential effects that are called from callbacks", async () => {
    const result = replayed((ctx) => inTurn("ab", (item) => detached(() => book(ctx, item))));
    expect(await result).toEqual(["a1", "b1"]);
  });
});

test("an effect ignores an unknown option with a warning", async () => {
  using warn = vi.spyOn(process, "emitWarning").mockReturnValue();
  expect(await replayed((ctx) => book(ctx, "a", { retries: 3 }))).toBe("a1");
  expect(warn).toHaveBeenCalledWith(expect.stringContaining("retries"), expect.anything());
});
