import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { z } from "zod";
import { StateGraph } from "../graph/graph.ts";
import { Command, END, START } from "../model/command.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

/**
 * Runs a node whose branches of `Promise.all` are separated by `|`, approves its questions, and replays it once more at its end.
 * `cached` awaits I/O only the first time, and `expired` only from then on. A step with `+` is added by a deploy before the first replay.
 */
async function run(program: string, statesInput = false) {
  const [seen, ran] = [new Set<string>(), new Set<string>()];
  const wrong: string[] = [];
  let executions = 0;
  const graph = new StateGraph({ done: z.boolean() })
    .addNode("bill", async (_, context) => {
      const branch = async ([index, steps]: [number, string]): Promise<void> => {
        for (const [at, step] of steps.split(" ").entries()) {
          const id = `${index}.${at}`;
          const options = statesInput ? { input: id } : {};
          const work = (): string => {
            if (ran.has(id)) wrong.push(`${id} ran twice`);
            ran.add(id);
            return id;
          };
          if (step === "ask") context.interrupt(id, z.boolean(), options);
          else if (step === "helper") await Promise.resolve();
          else if (step === "cached" || step === "expired") {
            if (seen.has(id) === (step === "expired")) await sleep(10);
            seen.add(id);
          } else if ((await context.effect(step, work, options)) !== id)
            wrong.push(`${id} got another result`);
        }
      };
      const isDeployed = executions++ > 0;
      const branches = [...program.split(" | ").entries()];
      await Promise.all(branches.filter(([, one]) => isDeployed || one[0] !== "+").map(branch));
      context.interrupt("Close?", z.boolean());
      return { done: true };
    })
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile({ checkpointer: new MemoryCheckpointer() });
  try {
    await graph.invoke({}, { thread: "t" });
    while ((await graph.getState("t")).interrupts.length > 0)
      await graph.invoke(new Command({ resume: true }), { thread: "t" });
    return { wrong };
  } catch (error) {
    return { wrong, error: String(error) };
  }
}

test.each([
  "cached charge | charge",
  "expired charge | charge",
  "cached ask charge | ask charge",
  "ask helper charge helper charge | helper charge helper charge",
  "ask charge charge | helper charge charge | charge charge",
])("%s stops before it uses a wrong record, and completes with inputs", async (program) => {
  const { wrong, error } = await run(program);
  expect(wrong).toEqual([]);
  expect(error).toContain("state what the effect works on");
  expect(await run(program, true)).toEqual({ wrong: [] });
});

test.each([
  "ask charge charge | charge charge | ask charge",
  "+audit | charge | charge | charge",
  "+audit | charge | ship",
])("%s completes without inputs", async (program) => {
  expect(await run(program)).toEqual({ wrong: [] });
});
