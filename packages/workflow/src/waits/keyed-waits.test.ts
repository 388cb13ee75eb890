import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { StateGraph } from "../graph/graph.ts";
import { Command, END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

const thread = "t";
const yes = z.boolean();

/** A graph of one node, whose code a test can replace as a deploy does. */
function deployed(first: (ctx: NodeContext) => unknown, attempts = 1) {
  const code = { run: first };
  const graph = new StateGraph({ out: z.unknown() })
    .addNode("work", async (_, ctx) => ({ out: await code.run(ctx) }), {
      retry: { attempts, first: 0, max: 0 },
    })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile({ checkpointer: new MemoryCheckpointer() });
  const start = () => graph.invoke({}, { thread });
  const answer = (resume: unknown) => graph.invoke(new Command({ resume }), { thread });
  const asked = async () => (await graph.getState(thread)).interrupts;
  return { graph, code, start, answer, asked };
}

describe("a question with a key", () => {
  test("keeps its answer when the items change their order, although all ask the same", async () => {
    const items = ["ada", "bob", "cy"];
    const { start, answer } = deployed((ctx) =>
      Object.fromEntries(
        items.map((one) => [one, ctx.interrupt("Sure?", yes, { key: ["ok", one] })]),
      ),
    );
    await start();
    items.reverse();
    await answer(true); // was asked for ada
    await answer(false);
    expect((await answer(false)).output?.out).toEqual({ ada: true, bob: false, cy: false });
  });

  test("that parallel items share fails before anybody is asked", async () => {
    const { start } = deployed((ctx) =>
      Promise.allSettled([1, 2].map(async (n) => ctx.interrupt(`Pay ${n}?`, yes, { key: ["ok"] }))),
    );
    await expect(start()).rejects.toThrow('["ok", item.id]');
  });

  test("is asked again if its text has changed, and fails if that goes on", async () => {
    let count = 0;
    const { start, answer, asked } = deployed((ctx) =>
      ctx.interrupt(count++, yes, { key: ["ok"] }),
    );
    await start();
    await answer(true);
    expect(await asked()).toMatchObject([
      { value: 1, problem: expect.stringContaining("changed") },
    ]);
    await answer(true);
    await expect(answer(true)).rejects.toThrow("has changed its question");
  });

  test("leaves its enclosing effect without a result, and is not asked again by a retry of that", async () => {
    let tries = 0;
    const { start, answer } = deployed((ctx) => {
      const pay = () =>
        ctx.effect(["pay"], () => {
          let approved = false;
          try {
            approved = ctx.interrupt("Sure?", yes, { key: ["ok"] });
          } catch {
            return "swallowed";
          }
          if (++tries === 1) throw new Error("503");
          return approved;
        });
      return pay().catch(pay);
    });
    await start();
    expect((await answer(true)).output?.out).toBe(true);
  });

  test("lets no effect record a fallback for its missing answer", async () => {
    const fallback = vi.fn<() => string>(() => "declined");
    const { start, answer } = deployed(async (ctx) => {
      try {
        return ctx.interrupt("Sure?", yes, { key: ["ok"] });
      } catch {
        return ctx.effect(["decline"], fallback);
      }
    });
    await start();
    expect((await answer(true)).output?.out).toBe(true);
    expect(fallback).not.toHaveBeenCalled();
  });

  test("takes no name beside it", async () => {
    const { start } = deployed((ctx) => ctx.interrupt("Sure?", yes, { key: ["a"], name: "b" }));
    await expect(start()).rejects.toThrow("takes no name");
  });
});

test.for(["before", "after"])("an effect %s a question may have its name", async (place) => {
  const refund = vi.fn<(key: string) => number>(() => 1);
  const { start, answer } = deployed(async (ctx) => {
    if (place === "before") await ctx.effect("refund", refund);
    const sure = ctx.interrupt("Sure?", yes, { name: "refund" });
    if (place === "after") await ctx.effect("refund", refund);
    return [sure, ctx.interrupt("Done?", yes)];
  });
  await start();
  await answer(true);
  expect((await answer(false)).output?.out).toEqual([true, false]);
  expect(refund).toHaveBeenCalledExactlyOnceWith(expect.stringMatching(/:refund$/));
});

test("a skipped back-off does not end a later sleep with a key", async () => {
  let calls = 0;
  const { graph, start } = deployed((ctx) => {
    if (++calls === 1) ctx.sleep(1, { key: ["back off"] });
    ctx.sleep("1h", { key: ["cool off"] });
  });
  const running = start().catch(() => undefined);
  await vi.waitFor(async () => {
    const [wait] = (await graph.getState(thread)).waits;
    expect(wait!.until).toBeGreaterThan(Date.now() + 3_000_000);
  });
  await graph.cancel(thread);
  await running;
});

test("events and conditions with keys stay with their items", async () => {
  const items = ["ada", "bob"];
  const polled = new Set<string>();
  const { graph, start, answer } = deployed(async (ctx) => {
    const got: Record<string, unknown> = {};
    for (const one of items) {
      await ctx.until(() => !polled.has(one) && !!polled.add(one), { key: ["ready", one] });
      got[one] = ctx.waitFor("paid", { key: ["paid", one] });
    }
    ctx.interrupt("Done?", yes, { key: ["done"] });
    return got;
  });
  const running = start();
  await vi.waitFor(async () => expect((await graph.getState(thread)).waits).toHaveLength(1));
  for (const cents of [1, 2]) await graph.signal(thread, "paid", cents);
  await running;
  await vi.waitFor(async () => expect((await graph.getState(thread)).interrupts).toHaveLength(1));
  items.reverse();
  expect((await answer(true)).output?.out).toEqual({ ada: 1, bob: 2 });
});

test("the branches of a failed attempt leave their next effects to the retry", async () => {
  const ran: string[] = [];
  const { start } = deployed(async (ctx) => {
    const { attempt } = ctx;
    const other = async () => {
      await ctx.effect(["slow"], () => new Promise((resolve) => setTimeout(resolve, 5)));
      await ctx.effect(["next"], () => ran.push(`next in ${attempt}`));
    };
    await Promise.all([other(), attempt === 1 && Promise.reject(new Error("503"))]);
  }, 2);
  await start();
  expect(ran).toEqual(["next in 2"]);
});

const ask = async (ctx: NodeContext, id: number) => ctx.interrupt(id, yes, { key: ["ok", id] });

test("an effect beside two waits starts at once", async () => {
  const send = vi.fn<() => void>();
  await deployed((ctx) =>
    Promise.all([ask(ctx, 1), ask(ctx, 2), ctx.effect(["send"], send)]),
  ).start();
  expect(send).toHaveBeenCalledOnce();
});

test("an effect records no result that rests on the postponement of a nested one", async () => {
  const { start, answer } = deployed((ctx) => {
    const tool = ctx.effect(["tool"], () =>
      ctx.effect(["charge"], () => "paid").catch(() => "failed"),
    );
    return Promise.all([ask(ctx, 1), ask(ctx, 2), tool]);
  });
  await start();
  await answer(true);
  expect((await answer(false)).output?.out).toEqual([true, false, "paid"]);
});

test("an answer that a wait without a key has taken counts for no other", async () => {
  const { start, answer } = deployed((ctx) => [
    ctx.interrupt("First?", yes, { key: ["first"] }),
    ctx.interrupt("Sure?", yes),
    ctx.interrupt("Sure?", yes, { key: ["second"] }),
  ]);
  await start();
  for (const _ of "12") await answer(true);
  expect((await answer(false)).output?.out).toEqual([true, true, false]);
});

test("a valid answer after a refused one is kept, whichever item comes first", async () => {
  const orders = [
    [1, 2, 3],
    [2, 1, 3],
    [1, 2, 3],
    [3, 2, 1],
  ];
  const { start, answer, asked } = deployed(async (ctx) => {
    const order = orders.shift() ?? [1, 2, 3];
    const answers = await Promise.all(order.map((id) => ask(ctx, id)));
    return order.filter((_, at) => answers[at]);
  });
  const questions = [];
  let result = await start();
  for (const given of ["maybe", false, true, false]) {
    questions.push((await asked())[0]!.value);
    result = await answer(given);
  }
  expect([questions, result.output?.out]).toEqual([[1, 2, 1, 3], [1]]);
});

test("parallel conditions reach their timeouts, whichever is polled first", async () => {
  let attempts = 0;
  const { start } = deployed((ctx) => {
    const slow = attempts++ % 2;
    const never = (id: number) => () =>
      new Promise<boolean>((end) => setTimeout(end, id === slow ? 3 : 0, false));
    return Promise.all(
      [0, 1].map((id) => ctx.until(never(id), { key: ["up", id], every: 1, timeout: 30 })),
    );
  });
  expect((await start()).output?.out).toEqual([false, false]);
});

/** A node whose effect fails once, so that a replay skips its back-off. */
function afterBackOff(coolOff: (ctx: NodeContext) => void) {
  const call = vi
    .fn<() => Promise<boolean>>(async () => true)
    .mockRejectedValueOnce(new Error("503"));
  return deployed(async (ctx) => {
    while (!(await ctx.effect(["call"], call).catch(() => false))) ctx.sleep(1);
    coolOff(ctx);
  });
}

describe("a wait without a key", () => {
  test.for<[string, (ctx: NodeContext) => unknown]>([
    ['ctx.interrupt(question, schema, { key: ["ask", item.id] })', (ctx) => ctx.interrupt("Sure?")],
    ['ctx.waitFor("paid", { key: ["paid", item.id] })', (ctx) => ctx.waitFor("paid")],
    ['ctx.sleep(duration, { key: ["sleep", item.id] })', (ctx) => ctx.sleep("1h")],
    ['ctx.until(holds, { key: ["until", item.id] })', (ctx) => ctx.until(() => false)],
  ])("fails at its repeat, even if the node catches that, and shows %s", async ([call, wait]) => {
    const { start } = deployed((ctx) => Promise.allSettled([1, 2].map(async () => wait(ctx))));
    await expect(start()).rejects.toMatchObject({
      code: "INVALID_CONTRACT",
      message: expect.stringContaining(call),
    });
  });

  test("fails at a repeat that follows its answer", async () => {
    const { start, answer } = deployed((ctx) => [1, 2].map(() => ctx.interrupt("Sure?")));
    await start();
    await expect(answer(true)).rejects.toThrow("is called twice without a key");
  });

  test("is known by its words, name and input, in whichever order the node reaches it", async () => {
    const questions = [
      ["Sure?", {}],
      ["Really?", {}],
      ["Sure?", { name: "refund" }],
      ["Really?", { name: "refund" }],
      ["Sure?", { input: 7 }],
    ] as const;
    const order = [0, 1, 2, 3, 4];
    const { start, answer } = deployed((ctx) =>
      order.map((at) => ctx.interrupt(questions[at]![0], z.number(), questions[at]![1])),
    );
    await start();
    for (const at of [0, 1, 2, 3]) await answer(at);
    order.reverse();
    expect((await answer(4)).output?.out).toEqual([4, 3, 2, 1, 0]);
  });

  test("belongs to its enclosing effect, and keeps its answer in a retry of that", async () => {
    let tries = 0;
    const { start, answer } = deployed(async (ctx) => {
      const approve = (item: string) =>
        ctx.effect(["approve", item], () => {
          const approved = ctx.interrupt("Sure?", yes);
          if (++tries === 1) throw new Error("503");
          return approved;
        });
      return [await approve("a").catch(() => approve("a")), await approve("b")];
    });
    await start();
    await answer(true);
    expect((await answer(false)).output?.out).toEqual([true, false]);
  });

  test("fails instead of ending with the back-off that a replay skips", async () => {
    const { start } = afterBackOff((ctx) => ctx.sleep("1h"));
    await expect(start()).rejects.toThrow("A sleep is called twice without a key");
  });

  test("gives a skipped back-off to no sleep with a key", async () => {
    const { graph, start } = afterBackOff((ctx) => ctx.sleep("1h", { key: ["cool off"] }));
    const running = start().catch(() => undefined);
    await vi.waitFor(async () => {
      const [wait] = (await graph.getState(thread)).waits;
      expect(wait!.until).toBeGreaterThan(Date.now() + 3_000_000);
    });
    await graph.cancel(thread);
    await running;
  });
});

const paying = (options: object) => (ctx: NodeContext) => {
  const cents = ctx.waitFor("paid", options);
  return ctx.interrupt("Done?", yes, { key: ["done"] }) && cents;
};

describe("a deploy that adds a key", () => {
  test.for([
    { was: {}, key: ["ok"] },
    { was: { name: "ok" }, key: ["ok"] },
    { was: { input: 7 }, key: ["ok", 7] },
  ] as const)("keeps the answer to a question with $was as $key", async ({ was, key }) => {
    const { code, start, answer } = deployed((ctx) => ctx.interrupt("Sure?", yes, was));
    await start();
    code.run = (ctx) => [
      ctx.interrupt("Sure?", yes, { key }),
      ctx.interrupt("Really?", yes, { key: ["again"] }),
    ];
    await answer(true);
    expect((await answer(false)).output?.out).toEqual([true, false]);
  });

  test("does not begin a sleep or a condition anew", async () => {
    const { code, start, answer } = deployed(async (ctx) => {
      ctx.sleep(1);
      await ctx.until(() => true);
      ctx.interrupt("Done?");
    });
    await start();
    code.run = async (ctx) => {
      ctx.sleep("1h", { key: ["nap"] });
      await ctx.until(() => false, { key: ["up"] });
      return ctx.interrupt("Done?");
    };
    expect((await answer(true)).status).toBe("completed");
  });

  test("asks again if the answer may be another item's", async () => {
    const { code, start, answer, asked } = deployed((ctx) => ctx.interrupt("Sure?", yes));
    await start();
    code.run = (ctx) => ctx.interrupt("Sure?", yes, { key: ["ok", 7] });
    await answer(true);
    expect(await asked()).toMatchObject([{ value: "Sure?" }]);
    expect((await answer(false)).output?.out).toBe(false);
  });

  test.for([
    { key: ["paid"], ends: { output: { out: 5 } } },
    { key: ["paid", 7], ends: { code: "INVALID_CONTRACT" } },
  ] as const)("loses no received event to $key", async ({ key, ends }) => {
    const { graph, code, start, answer, asked } = deployed(paying({}));
    const running = start();
    await vi.waitFor(async () => expect((await graph.getState(thread)).waits).toHaveLength(1));
    await graph.signal(thread, "paid", 5);
    await running;
    await vi.waitFor(async () => expect(await asked()).toHaveLength(1));
    code.run = paying({ key });
    expect(await answer(true).catch((error: unknown) => error)).toMatchObject(ends);
  });
});
