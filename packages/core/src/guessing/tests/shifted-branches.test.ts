import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { z } from "zod";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  type NodeContext,
} from "@plexus/workflow";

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
          else if (step.endsWith("helper")) await Promise.resolve();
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
  "ask helper charge helper charge | helper charge helper charge",
  "ask charge charge | helper charge charge | charge charge",
])("%s stops before it uses a wrong record, and completes with inputs", async (program) => {
  const { wrong, error } = await run(program);
  expect(wrong).toEqual([]);
  expect(error).toContain("Give each call a key");
  expect(await run(program, true)).toEqual({ wrong: [] });
});

test.each([
  "ask charge charge | charge charge | ask charge",
  "+audit | charge | charge | charge",
  "cached ask charge | ask charge",
  "+audit | charge | ship",
  "+helper | charge | charge | charge",
])("%s completes without inputs", async (program) => {
  expect(await run(program)).toEqual({ wrong: [] });
});

type Step = (name: string, item: string, options?: { input: string }) => Promise<void>;

/** Runs a node to its end, approves its questions, and returns the steps that ran twice. Fails if a step gets another's result. */
async function repeatedSteps(
  node: (step: Step, isReplay: boolean, context: NodeContext) => Promise<unknown>,
): Promise<string[]> {
  const ran: string[] = [];
  let executions = 0;
  const graph = new StateGraph({ done: z.boolean() })
    .addNode("bill", async (_, context) => {
      const step: Step = async (name, item, options) => {
        const work = () => (ran.push(name + item), item);
        expect(await context.effect(name, work, options)).toBe(item);
      };
      await node(step, executions++ > 0, context);
      return { done: true };
    })
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile({ checkpointer: new MemoryCheckpointer() });
  await graph.invoke({}, { thread: "t" });
  while ((await graph.getState("t")).interrupts.length > 0)
    await graph.invoke(new Command({ resume: true }), { thread: "t" });
  return ran.filter((one, at) => ran.indexOf(one) < at);
}

test("nested effects keep their records when their parent moves to another branch", async () => {
  const repeated = await repeatedSteps((step, isReplay, context) => {
    const bill = async () => {
      await Promise.all([step("charge", "a"), step("charge", "b")]);
      context.interrupt("Close?", z.boolean());
    };
    return Promise.all([...(isReplay ? [sleep(1)] : []), context.effect("bill", bill)]);
  });
  expect(repeated).toEqual([]);
});

test("an item with its own effect names keeps its inner branches when it moves", async () => {
  const repeated = await repeatedSteps(async (step, isReplay, context) => {
    const bill = async () => {
      await step("load a", "a");
      await Promise.all([step("charge a", "fee"), step("charge a", "tax")]);
    };
    const ask = async () => context.interrupt("Close?", z.boolean());
    await Promise.all([...(isReplay ? [sleep(1)] : []), bill(), ask()]);
  });
  expect(repeated).toEqual([]);
});

test("an input that a helper states after an await identifies its caller's next effect", async () => {
  const repeated = await repeatedSteps(async (step, isReplay, context) => {
    const load = async (input: string) => {
      await Promise.resolve(); // as llm.run does before its first model call
      await step("load", input, { input });
    };
    const bill = async (item: string) => {
      await load(item);
      await step("charge", item);
    };
    await Promise.all((isReplay ? ["b", "a"] : ["a", "b"]).map(bill));
    context.interrupt("Close?", z.boolean());
  });
  expect(repeated).toEqual([]);
});

test("a deploy may remove an effect in front of branches that share a memoized effect", async () => {
  const repeated = await repeatedSteps(async (step, isReplay, context) => {
    let login: Promise<void> | undefined;
    const bill = async (item: string) => {
      await (login ??= step("login", ""));
      await step("charge", item);
    };
    await Promise.all([...(isReplay ? [] : [step("audit", "")]), bill("a"), bill("b")]);
    context.interrupt("Close?", z.boolean());
  });
  expect(repeated).toEqual([]);
});

test("the effect after a retry by hand keeps its record when the first try succeeds", async () => {
  const repeated = await repeatedSteps(async (step, isReplay, context) => {
    const bill = async (item: string) => {
      try {
        await context.effect(
          "quote",
          () => isReplay || item === "a" || Promise.reject(new Error("busy")),
        );
      } catch {
        await context.effect("quote", () => true);
      }
      await step("charge", item);
    };
    await Promise.all(["a", "b"].map(bill));
    context.interrupt("Close?", z.boolean());
  });
  expect(repeated).toEqual([]);
});

test("an item keeps its record when its question is reworded and asked again", async () => {
  let wording = "Charge";
  const repeated = await repeatedSteps(async (step, _, context) => {
    const bill = async () => {
      for (const item of ["a", "b"]) {
        context.interrupt(`${wording} ${item}?`, z.boolean());
        await step("charge", item);
      }
    };
    await Promise.all([bill(), sleep(1)]);
    wording = "Bill";
    context.interrupt("Close?", z.boolean());
  });
  expect(repeated).toEqual([]);
});

test("a loop cleans up after itself when another loop has failed the node for good", async () => {
  const unlocked: string[] = [];
  const failed = Promise.withResolvers<void>();
  const running = repeatedSteps((_, __, context) => {
    const copy = async (shelf: string) => {
      try {
        await context.effect("copy", () =>
          shelf === "a" ? Promise.reject(new Error("full")) : failed.promise,
        );
        await context.effect("copy", () => true);
      } finally {
        await context.effect("unlock", () => unlocked.push(shelf));
      }
    };
    return Promise.all(["a", "b"].map(copy)).finally(() => setImmediate(failed.resolve));
  });
  await expect(running).rejects.toThrow("full");
  expect(unlocked).toEqual(["a", "b"]);
});

test("a sequential loop keeps its records when an earlier item now asks the same question", async () => {
  let isOverBudget = false;
  const repeated = await repeatedSteps(async (step, _, context) => {
    for (const item of ["a", "b"]) {
      await sleep(1);
      if (item === "b" || isOverBudget) context.interrupt("Go on?", z.boolean());
      await step("charge", item);
    }
    isOverBudget = true;
    context.interrupt("Close?", z.boolean());
  });
  expect(repeated).toEqual([]);
});

test("a loop that retries every error does not block the process while its node waits", async () => {
  let tries = 0;
  let hasResumed = false;
  await repeatedSteps((step, isReplay, context) => {
    hasResumed = isReplay;
    const insist = async (item: string) => {
      await step("copy", item);
      while (++tries < 10_000) {
        try {
          return await step("copy", `${item} again`);
        } catch {
          if (hasResumed) return;
        }
      }
    };
    const ask = async () => context.interrupt("Close?", z.boolean());
    return Promise.all([insist("a"), insist("b"), ask()]);
  });
  expect(tries).toBeLessThan(10_000);
});
