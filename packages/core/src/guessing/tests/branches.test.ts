import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  type NodeContext,
} from "@plexus/workflow";
import { readQuestions } from "@plexus/workflow/questions";

const thread = "t";

/** A thread of one node, which is tried twice. */
function runOf(node: (ctx: NodeContext) => unknown) {
  const checkpointer = new MemoryCheckpointer();
  const graph = new StateGraph({ result: z.unknown() })
    .addNode("work", async (_, ctx) => ({ result: await node(ctx) }), {
      retry: { attempts: 2, first: 0, max: 0 },
    })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile({ checkpointer });
  return {
    graph,
    questions: () => readQuestions(checkpointer, thread, true),
    start: () => graph.invoke({}, { thread }),
    answer: (resume: unknown) => graph.invoke(new Command({ resume }), { thread }),
  };
}

function failOnce<T>(ctx: NodeContext, value: T): T {
  if (ctx.attempt === 1) throw new Error("once");
  return value;
}

function payBoth(names: readonly [string, string]) {
  return runOf((ctx) =>
    Promise.all([
      (async () => ctx.interrupt("Pay?") && ctx.effect(names[0], () => 900))(),
      (async () => {
        await Promise.resolve();
        return [await ctx.effect("quote", () => ctx.attempt), await ctx.effect(names[1], () => 5)];
      })(),
    ]),
  );
}

describe("an answer", () => {
  test.each([undefined, "refund"])(
    "does not count for a changed question (name: %s)",
    async (name) => {
      let euros = 12;
      const run = runOf((ctx) => ctx.interrupt(`Refund ${euros}?`, z.boolean(), { name }) && euros);
      await run.start();
      euros = 1_200;
      expect((await run.answer(true)).interrupts).toMatchObject([
        { value: "Refund 1200?", problem: expect.stringContaining("has changed") },
      ]);
      expect((await run.questions()).map(({ value }) => value)).toEqual([
        "Refund 12?",
        "Refund 1200?",
      ]);
      expect((await run.answer(false)).output.result).toBe(false);
    },
  );

  test("is kept while an earlier question, which has changed, is asked again", async () => {
    let city = "Oslo";
    const run = runOf((ctx) => [ctx.interrupt(`Fly to ${city}?`), ctx.interrupt("Which seat?")]);
    await run.start();
    await run.answer("yes");
    city = "Rome";
    expect((await run.answer("4A")).interrupts).toMatchObject([{ value: "Fly to Rome?" }]);
    expect((await run.answer("no")).output.result).toEqual(["no", "4A"]);
  });

  test("inside an effect counts for that effect, though the next one asks in the same words", async () => {
    const run = runOf(async (ctx) => [
      await ctx.effect("delete", () => ctx.interrupt("Sure?")),
      await ctx.effect("delete", () => ctx.interrupt("Sure?")),
    ]);
    await run.start();
    expect((await run.answer(true)).status).toBe("waiting");
    expect((await run.answer(false)).output.result).toEqual([true, false]);
  });

  test("is found after a deploy has put an effect before its question", async () => {
    let logs = false;
    const run = runOf(async (ctx) => {
      if (logs) await ctx.effect("log", () => null);
      return [await ctx.effect("quote", () => logs), ctx.interrupt("Buy?")];
    });
    await run.start();
    logs = true;
    expect((await run.answer("yes")).output.result).toEqual([false, "yes"]);
  });

  test("to a question that never stays the same fails the node, until its code is mended", async () => {
    let [clock, mended] = [0, false];
    const run = runOf(async (ctx) =>
      ctx.interrupt(`Go at ${mended ? await ctx.effect("time", () => ++clock) : ++clock}?`),
    );
    await run.start();
    await run.answer(true);
    await run.answer(true);
    await expect(run.answer(true)).rejects.toMatchObject({
      code: "INVALID_CONTRACT",
      message: expect.stringContaining("ctx.effect()"),
    });
    mended = true;
    await run.graph.invoke(null, { thread });
    expect((await run.answer("go")).output.result).toBe("go");
  });
});

describe("parallel branches", () => {
  test("keep their results when some of them ask before an effect of one name", async () => {
    const run = runOf((ctx) =>
      Promise.all(
        [900, 5, 800, 6].map(async (euros) => {
          if (euros > 100 && !ctx.interrupt("Pay?")) return "refused";
          return ctx.effect("pay", () => euros);
        }),
      ),
    );
    await run.start();
    await run.answer(true);
    expect((await run.answer(false)).output.result).toEqual([900, 5, "refused", 6]);
  });

  test("keep their results when timers that are no effects fire in another order", async () => {
    const run = runOf(async (ctx) => {
      const seats = await Promise.all(
        [0, 1].map(async (seat) => {
          await sleep(seat + 1 === ctx.attempt ? 1 : 40);
          return ctx.effect("book", () => `seat ${seat} in attempt ${ctx.attempt}`);
        }),
      );
      return failOnce(ctx, seats);
    });
    expect((await run.start()).output.result).toEqual([
      "seat 0 in attempt 1",
      "seat 1 in attempt 1",
    ]);
  });

  test("keep their answers when they ask in the same words, one of them after plain I/O", async () => {
    let executions = 0;
    const run = runOf((ctx) => {
      const slow = ++executions === 1;
      return Promise.all([
        (async () => {
          await ctx.effect("quote", () => null);
          if (!slow) await sleep(30);
          return ctx.interrupt("Pay?");
        })(),
        (async () => {
          await (slow ? sleep(300) : Promise.resolve());
          return ctx.interrupt("Pay?");
        })(),
      ]);
    });
    await run.start();
    await run.answer("first");
    expect((await run.answer("second")).output.result).toEqual(["first", "second"]);
  });

  test("that cannot be told apart fail the replay with advice, even if the node catches it", async () => {
    const run = runOf(async (ctx) => {
      const both = Promise.withResolvers<void>();
      let begun = 0;
      const book = async (ms: number) => {
        await sleep(ms);
        return ctx.effect("book", () => (++begun === 2 ? both.resolve() : both.promise));
      };
      const ends = [book(1), book(20)].map((one) => one.catch(() => "caught"));
      return failOnce(ctx, [await ends[0], await ends[1]]);
    });
    await expect(run.start()).rejects.toMatchObject({
      code: "INVALID_CONTRACT",
      message: expect.stringContaining("Give each call a key"),
    });
  });

  describe.concurrent("of which one asks, and the other begins with an await,", () => {
    test("stop rather than give the approved effect the other's result", async () => {
      const run = payBoth(["pay", "pay"]);
      await run.start();
      await expect(run.answer(true)).rejects.toThrow("Give each call a key");
    });

    test("keep their results if they have names of their own", async () => {
      const run = payBoth(["pay large", "pay small"]);
      await run.start();
      expect((await run.answer(true)).output.result).toEqual([900, [1, 5]]);
    });
  });

  test("have the same winner of a race in every attempt", async () => {
    const run = runOf(async (ctx) => {
      const fast = Promise.withResolvers<void>();
      const offers = [
        ctx.effect("offer", () => fast.promise.then(() => "slow")),
        ctx.effect("offer", () => "fast"),
      ];
      const winner = await Promise.race(offers);
      fast.resolve();
      await Promise.all(offers);
      return failOnce(ctx, winner);
    });
    expect((await run.start()).output.result).toBe("fast");
  });

  test("record nothing that follows from a question which allSettled has swallowed", async () => {
    const run = runOf(async (ctx) => {
      const [vote] = await Promise.allSettled([(async () => ctx.interrupt("Agree?"))()]);
      return ctx.effect("report", () => vote.status);
    });
    await run.start();
    expect((await run.answer(true)).output.result).toBe("fulfilled");
  });
});

/** An effect that ends only when the race is over, so that the other branch wins it. */
async function lost(ctx: NodeContext, other: () => Promise<string>): Promise<string> {
  const over = Promise.withResolvers<void>();
  const slow = ctx.effect("offer", () => over.promise.then(() => "offer"));
  const winner = await Promise.race([slow, other()]);
  setImmediate(over.resolve);
  return winner;
}

const decline = () => sleep(20).then(() => Promise.reject(new Error("declined")));

describe("a race", () => {
  test("that a plain timer has won keeps its winner, however long the timer is", async () => {
    const run = runOf(async (ctx) => {
      const winner = await lost(ctx, () => sleep(2_600, "timer"));
      return [winner, ctx.interrupt("Go on?")];
    });
    await run.start();
    expect((await run.answer("yes")).output.result).toEqual(["timer", "yes"]);
  });

  test("that a failing effect has won keeps its winner", async () => {
    const run = runOf(async (ctx) => {
      const winner = await lost(ctx, () => ctx.effect("card", decline).catch(() => "declined"));
      // The loser is recorded before this one.
      await ctx.effect("note", () => sleep(50));
      return failOnce(ctx, winner);
    });
    expect((await run.start()).output.result).toBe("declined");
  });

  test("whose timer does not fire again fails the replay with advice", async () => {
    const run = runOf(async (ctx) => {
      const timer = () => (ctx.attempt === 1 ? sleep(5, "timer") : new Promise<never>(() => {}));
      const winner = await lost(ctx, timer);
      return failOnce(ctx, await ctx.effect("note", () => winner));
    });
    await expect(run.start()).rejects.toThrow("Put the whole race into one effect");
  });
});
