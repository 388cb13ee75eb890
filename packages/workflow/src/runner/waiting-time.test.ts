import { expect, test } from "vitest";
import { z } from "zod";
import { append } from "../model/channel.ts";
import { Command, END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { StateGraph } from "../graph/graph.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

const channels = { log: append(z.string()) };
const thread = "t";
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** A graph of one node that waits, compiled anew by each "process"; and the clock of them all. */
function processes(node: (context: NodeContext) => unknown) {
  const checkpointer = new MemoryCheckpointer();
  const clock = { now: 1_000 };
  const open = () =>
    new StateGraph(channels)
      .addNode("wait", async (_, context) => ({ log: [JSON.stringify(await node(context))] }))
      .addEdge(START, "wait")
      .addEdge("wait", END)
      .compile({ checkpointer, now: () => clock.now });
  /** A process dies when its run waits until then. */
  const dies = async (run: Promise<unknown>, until: number): Promise<void> => {
    const waits = async () => (await open().getState(thread)).waits;
    await expect.poll(waits, { interval: 1 }).toMatchObject([{ until }]);
    checkpointer.revoke(thread);
    await expect(run).rejects.toMatchObject({ code: "FENCED" });
  };
  return { open, clock, dies };
}

test("a condition that does not hold in time is told, counted from when it was first looked at, whichever process dies meanwhile", async () => {
  const looked: number[] = [];
  const { open, clock, dies } = processes((ctx) =>
    ctx.until(() => looked.push(clock.now) < 0, { every: "40m", timeout: "1h" }),
  );
  const [first, last] = [clock.now + 40 * MINUTE, clock.now + HOUR];
  await dies(open().invoke({}, { thread }), first);
  clock.now = first;
  await dies(open().invoke(null, { thread }), last);
  clock.now = last;
  const { output } = await open().invoke(null, { thread });
  expect(output.log).toEqual(["false"]);
  expect(looked.map((at) => (at - 1_000) / MINUTE)).toEqual([0, 40, 60]);
});

test("a condition that holds in time is told, too; without a time limit nothing is", async () => {
  const { open } = processes(async (ctx) => [
    await ctx.until(() => true, { timeout: "1h" }),
    (await ctx.until(() => true, { key: ["again"] })) === undefined,
    ctx.interrupt("?"),
  ]);
  await open().invoke({}, { thread });
  const { output } = await open().invoke(new Command({ resume: 1 }), { thread });
  expect(output.log).toEqual(["[true,true,1]"]);
});

test("a question is told with its time limit; when that has passed, the node goes on without an answer", async () => {
  const { open, clock } = processes((ctx) => {
    const answer = ctx.interrupt("go on?", z.string(), { timeout: "1h" });
    return answer ?? "no process was there";
  });
  const asked = await open().invoke({}, { thread });
  const until = 1_000 + HOUR;
  expect(asked).toMatchObject({ status: "waiting", until, interrupts: [{ until }] });
  clock.now += HOUR - 1;
  const refused = await open().invoke(new Command({ resume: 7 }), { thread });
  expect(refused.interrupts).toMatchObject([{ until, problem: expect.any(String) }]);
  clock.now += 1;
  const { output } = await open().invoke(null, { thread });
  expect(output.log).toEqual(['"no process was there"']);
});

test("a question that was passed over stays so when the node is executed again", async () => {
  const { open, clock } = processes((ctx) => [
    ctx.interrupt("go on?", undefined, { timeout: "1h" }) === undefined,
    ctx.interrupt("and now?"),
  ]);
  await open().invoke({}, { thread });
  clock.now += HOUR;
  await open().invoke(null, { thread });
  const { output } = await open().invoke(new Command({ resume: 1 }), { thread });
  expect(output.log).toEqual(["[true,1]"]);
});

test("a question that is answered in time has its answer, and the next wait a time limit of its own", async () => {
  const { open, clock, dies } = processes((ctx) => [
    ctx.interrupt("go on?", undefined, { timeout: "1h" }),
    ctx.waitFor("go", { timeout: "1h" }),
  ]);
  await open().invoke({}, { thread });
  clock.now += HOUR - 1;
  await dies(open().invoke(new Command({ resume: "yes" }), { thread }), clock.now + HOUR);
  const { output } = await open().signal(thread, "go", 1);
  expect(output.log).toEqual(['["yes",1]']);
});

test("the process that has asked goes on by itself when no process answers", async () => {
  const graph = new StateGraph(channels)
    .addNode("ask", (_, ctx) => ({
      log: [ctx.interrupt("?", z.string(), { timeout: 20 }) ?? "late"],
    }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile({ checkpointer: new MemoryCheckpointer() });
  expect((await graph.invoke({}, { thread })).status).toBe("waiting");
  await expect.poll(async () => (await graph.getState(thread)).status).toBe("completed");
  expect((await graph.getState(thread)).values).toEqual({ log: ["late"] });
});

test("branches of a node may ask by name: each answer finds its question, in whatever order they ask next time", async () => {
  let turn = 0;
  const { open } = processes(async (ctx) => {
    const ask = async (name: string, first: boolean): Promise<string> => {
      if (!first) await Promise.resolve();
      return `${name} ${ctx.interrupt(`${name}?`, z.string(), { name })}`;
    };
    const isOdd = turn++ % 2 === 0;
    return Promise.all([ask("a", isOdd), ask("b", !isOdd)]);
  });
  let result = await open().invoke({}, { thread });
  for (let n = 0; result.status === "waiting" && n < 9; n++) {
    const [question] = result.interrupts;
    const resume = `to ${String(question!.value)}`;
    result = await open().invoke(new Command({ resume }), { thread });
  }
  expect(result.output.log).toEqual(['["a to a?","b to b?"]']);
});

test("an answer to a question with a name counts for no other words", async () => {
  let amount = 5;
  const { open } = processes((ctx) => ctx.interrupt(`Pay ${amount}?`, z.string(), { name: "pay" }));
  await open().invoke({}, { thread });
  amount = 5_000;
  const { interrupts } = await open().invoke(new Command({ resume: "yes" }), { thread });
  expect(interrupts).toMatchObject([{ value: "Pay 5000?" }]);
});

test("a condition without a time limit may get one while it is waited for", async () => {
  const checkpointer = new MemoryCheckpointer();
  const clock = { now: 1_000 };
  const open = (options: { timeout?: number }) =>
    new StateGraph(channels)
      .addNode("wait", async (_, ctx) => {
        const held = await ctx.until(() => false, { every: 10, timeout: options.timeout! });
        return { log: [`${held} ${ctx.interrupt<string>("?")}`] };
      })
      .addEdge(START, "wait")
      .addEdge("wait", END)
      .compile({ checkpointer, now: () => clock.now });
  const dying = open({}).invoke({}, { thread });
  await expect.poll(async () => (await open({}).getState(thread)).waits).toHaveLength(1);
  checkpointer.revoke(thread);
  await expect(dying).rejects.toMatchObject({ code: "FENCED" });
  clock.now += HOUR;
  const run = open({ timeout: 5 }).invoke(null, { thread });
  await expect
    .poll(async () => (await open({}).getState(thread)).waits)
    .toMatchObject([{ until: clock.now + 5, deadline: clock.now + 5 }]);
  clock.now += 5;
  await run;
  const { output } = await open({ timeout: 5 }).invoke(new Command({ resume: 1 }), { thread });
  expect(output.log).toEqual(["false 1"]);
});
