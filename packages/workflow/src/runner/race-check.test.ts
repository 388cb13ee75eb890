import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { StateGraph } from "../graph/graph.ts";
import { Command, END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { readQuestions } from "../report/questions.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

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
    questions: async () => (await readQuestions(checkpointer, thread, true)).all,
    start: () => graph.invoke({}, { thread }),
    answer: (resume: unknown) => graph.invoke(new Command({ resume }), { thread }),
  };
}

const ask = async (ctx: NodeContext, who = "Ada") => ctx.interrupt(`Agreed, ${who}?`);
const nap = async (ctx: NodeContext) => ctx.sleep("1h");
const quote = (ctx: NodeContext, of = "all") => ctx.effect(["quote", of], () => 7);

describe("a race", () => {
  test.each<[string, (ctx: NodeContext) => Promise<unknown>]>([
    // oxlint-disable-next-line typescript/await-thenable -- that is the mistake
    ["a question and a sleep", (ctx) => Promise.race([ctx.interrupt("Go?"), ctx.sleep("1h")])],
    ["functions that ask and sleep", (ctx) => Promise.race([ask(ctx), nap(ctx)])],
    ["two questions", (ctx) => Promise.any([ask(ctx), ask(ctx, "Bo")])],
    ["a question and an effect", (ctx) => Promise.race([ask(ctx), quote(ctx)])],
    ["a question and a timer", (ctx) => Promise.any([ask(ctx), sleep(5)])],
    [
      "events behind effects",
      (ctx) => {
        const branches = ["paid", "void"].map((name) =>
          quote(ctx, name).then(() => ctx.waitFor(name)),
        );
        return Promise.race(branches).catch(() => "caught");
      },
    ],
  ])("over %s fails the node with advice, and leaves no question open", async (_, race) => {
    const run = runOf(race);
    await expect(run.start()).rejects.toMatchObject({
      code: "INVALID_CONTRACT",
      message: expect.stringContaining('ctx.interrupt(question, schema, { timeout: "1h" })'),
    });
    expect(await run.questions()).toEqual([]);
  });

  test("is still checked after another library has redefined Promise.race", async () => {
    await runOf(() => null).start();
    Object.defineProperty(Promise, "race", { value: Reflect.get(Promise, "race") });
    const run = runOf((ctx) => Promise.race([ask(ctx), nap(ctx)]));
    await expect(run.start()).rejects.toThrow("a wait cannot lose");
  });

  test("against a timer that only guards the work lets the node wait", async () => {
    const run = runOf(async (ctx) => {
      const guard = new AbortController();
      const late = sleep(60_000, "late", guard).catch(() => "cleared");
      return Promise.race([quote(ctx).then(() => ask(ctx)), late]).finally(() => guard.abort());
    });
    await run.start();
    expect((await run.answer("yes")).output.result).toBe("yes");
  });

  test("for a free place in a pool lets each branch ask", async () => {
    const run = runOf(async (ctx) => {
      const [running, answers] = [new Set<Promise<unknown>>(), [] as unknown[]];
      for (const [i, who] of ["Ada", "Bo", "Cy"].entries()) {
        const one: Promise<unknown> = ask(ctx, who)
          .then((answer) => ctx.effect(`note ${who}`, () => answer))
          .then((answer) => ((answers[i] = answer), running.delete(one)));
        if (running.add(one).size === 2) await Promise.race(running);
      }
      await Promise.all(running);
      return answers;
    });
    await run.start();
    await run.answer(1);
    await run.answer(2);
    expect((await run.answer(3)).output.result).toEqual([1, 2, 3]);
  });

  test("over a question and an effect waits for the answer where races are not checked", async () => {
    vi.stubEnv("PLEXUS_CHECK_RACES", "0");
    const run = runOf((ctx) => Promise.race([ask(ctx), quote(ctx)]));
    await run.start();
    expect((await run.answer("yes")).output.result).toBe("yes");
  });

  test.each([
    ["1", "0"],
    ["0", "1"],
  ])(
    "keeps its winners in a run that begins with the check at %s and continues with %s",
    async (begins, continues) => {
      let calls = 0;
      const run = runOf(async (ctx) => {
        const slowMayEnd = Promise.withResolvers<void>();
        const offers = [slowMayEnd.promise, undefined].map(async (ready, at) => {
          await Promise.resolve();
          return ctx.effect(["offer", at], async () => (calls++, await ready, at));
        });
        const winners = [await Promise.any(offers), await Promise.race(offers)];
        slowMayEnd.resolve();
        const all = await Promise.all(offers);
        return [winners, all, ctx.interrupt("Go?")];
      });
      vi.stubEnv("PLEXUS_CHECK_RACES", begins);
      await run.start();
      vi.stubEnv("PLEXUS_CHECK_RACES", continues);
      expect((await run.answer("yes")).output.result).toEqual([[1, 1], [0, 1], "yes"]);
      expect(calls).toBe(2);
    },
  );

  test("leaves Promise unchanged in a process that is neither in development nor a test", () => {
    const program = `
      import { END, START, StateGraph } from "@plexus/workflow";
      await new StateGraph({}).addNode("a", () => ({})).addEdge(START, "a").addEdge("a", END).compile().invoke({});
      console.log(typeof Object.getOwnPropertyDescriptor(Promise, "race").value);`;
    const flags = ["--conditions=plexus-source", "--input-type=module", "--eval", program];
    const options = { cwd: import.meta.dirname, env: {}, encoding: "utf8" } as const;
    expect(execFileSync(process.execPath, flags, options)).toBe("function\n");
  });

  test("outside of a node is the built-in one", async () => {
    await runOf(() => null).start();
    // oxlint-disable-next-line typescript/unbound-method
    expect(String(Promise.race)).toContain("[native code]");
  });
});
