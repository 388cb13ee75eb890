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

type Send = (text: string, input?: string) => Promise<string>;

class Refusal extends Error {
  status = 503;
  token = "hunter2";
}

/** Runs a node, replays it twice, and lists its mails. A mail's number is that of its key. The mails in `refused` fail. */
async function mail(work: (send: Send, ctx: NodeContext) => Promise<unknown>, refused = [1]) {
  const [sent, keys, results]: [string[], string[], unknown[]] = [[], [], []];
  const node = async (_: unknown, ctx: NodeContext) => {
    const send: Send = async (text, input = "order") =>
      ctx.effect(
        "mail",
        (key) => {
          if (!keys.includes(key)) keys.push(key);
          if (refused.includes(sent.push(text + (keys.indexOf(key) + 1))))
            throw new Refusal("busy");
          return text;
        },
        { input },
      );
    results.push(await work(send, ctx));
    for (const question of ["sure?", "really?"]) ctx.interrupt(question);
    return {};
  };
  const graph = new StateGraph({ done: z.boolean().optional() })
    .addNode("work", node, { retry: { attempts: 2, first: 0, max: 0 } })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile({
      checkpointer: new MemoryCheckpointer(),
    });
  try {
    for (const input of [{}, new Command({ resume: 1 }), new Command({ resume: 1 })])
      await graph.invoke(input, { thread: "t" });
  } catch (error) {
    return { sent: sent.join(" "), error: String(error) };
  }
  expect(results).toEqual([results[0], results[0], results[0]]);
  return { sent: sent.join(" "), result: results[0] };
}

const failed = () => "failed";

async function retrying(run: () => Promise<string>, backOff: () => unknown = () => sleep(1)) {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof Refusal) || error.status !== 503) throw error;
      await backOff();
    }
  }
}

async function each(texts: string, send: (text: string) => Promise<string>) {
  const results = [];
  for (const text of texts) results.push(await send(text).catch(failed));
  return results;
}

test("other work with the input of a failed call has its own key and result", async () => {
  const outcome = await mail(async (send) => [await send("a").catch(failed), await send("b")]);
  expect(outcome).toEqual({ sent: "a1 b2", result: ["failed", "b"] });
});

test("a retry loop keeps the key, and no replay repeats it", async () => {
  const outcome = await mail(
    async (send) => [await retrying(() => send("a")), await retrying(() => send("b"))],
    [1, 2, 4],
  );
  expect(outcome).toEqual({ sent: "a1 a1 a1 b2 b2", result: ["a", "b"] });
});

const readingToken = async (send: Send) => {
  for (;;) {
    const outcome = await send("a").catch((error: Refusal) => error.token.length);
    if (outcome === "a") return outcome;
  }
};

test("a retry loop that reads a text of its error replays", async () => {
  expect(await mail(readingToken, [1, 2])).toEqual({ sent: "a1 a1 a1", result: "a" });
});

test("no replay repeats a retry that backs off in an effect", async () => {
  const outcome = await mail(
    (send, ctx) =>
      retrying(
        () => send("a"),
        () => ctx.effect("pause", () => sleep(1)),
      ),
    [1, 2],
  );
  expect(outcome).toEqual({ sent: "a1 a2 a3", result: "a" });
});

test("no replay repeats a retry of an effect with effects inside", async () => {
  const outcome = await mail((send, ctx) =>
    retrying(() => ctx.effect("outer", () => send("a"), { input: 1 })),
  );
  expect(outcome).toEqual({ sent: "a1 a2", result: "a" });
});

test("a recursive retry keeps the key", async () => {
  const retry = async (send: Send): Promise<string> => {
    try {
      return await send("a");
    } catch {
      return await retry(send);
    }
  };
  expect(await mail(retry, [1, 2])).toEqual({ sent: "a1 a1 a1", result: "a" });
});

test("a retry that awaits something first keeps the key in a parallel branch", async () => {
  const outcome = await mail((send) =>
    Promise.all([retrying(() => sleep(1).then(() => send("a"))), sleep(1, "b")]),
  );
  expect(outcome).toEqual({ sent: "a1 a1", result: ["a", "b"] });
});

test("a failure that ends the attempt runs again, although another call has followed it", async () => {
  const outcome = await mail(async (send) => {
    try {
      return (await send("a")) + (await send("c"));
    } catch (cause) {
      await send("b");
      throw new Error("no mail", { cause });
    }
  });
  expect(outcome).toEqual({ sent: "a1 b2 a1 c3", result: "ac" });
});

test("a failure runs again if its fallback has failed too, and can then become final", async () => {
  const outcome = await mail(
    async (send) =>
      (await send("a").catch(() => "")) ||
      (await send("b").catch(() => Promise.reject(new Error("no mail")))),
    [1, 2, 3],
  );
  expect(outcome).toEqual({ sent: "a1 b2 a1 b2", result: "b" });
});

test("a replay that makes only the fallback's call gets the fallback's result", async () => {
  let isOpen = false;
  const outcome = await mail(async (send) => {
    if (!isOpen) await send("a").catch(() => (isOpen = true));
    return await send("b");
  });
  expect(outcome).toEqual({ sent: "a1 b2", result: "b" });
});

test("a poll goes on after an attempt that has ended just after a retry", async () => {
  const outcome = await mail(async (send, ctx) => {
    for (let round = 0; round < 2; round++) {
      await retrying(() => send("a"));
      if (ctx.attempt === 1) throw new Error("crash");
      await sleep(1);
    }
  });
  expect(outcome).toEqual({ sent: "a1 a1 a2" });
});

test("a loop with one input keeps its results once it has gone on after a retry", async () => {
  expect((await mail((send) => each("abc", send))).result).toEqual(["failed", "b", "c"]);
});

test("a loop whose last round looked like a retry stops before it repeats that round", async () => {
  expect(await mail((send) => each("ab", send))).toEqual({
    sent: "a1 b1",
    error: expect.stringContaining("Give each call a key"),
  });
});

test.for([
  ["returns", async () => "given up"],
  ["starts another effect", (send: Send) => send("sorry", "other")],
] as const)(
  "a replay stops if its catch block lacks a text of the error, and %s",
  async ([, giveUp]) => {
    const outcome = await mail(async (send) => {
      try {
        return await send("a");
      } catch (error) {
        return await ((error as Refusal).token ? send("a") : giveUp(send));
      }
    });
    expect(outcome).toEqual({
      sent: "a1 a2",
      error: expect.stringContaining("has not made the second call"),
    });
  },
);

test.for([
  ["does not count for a longer sleep", true, 2],
  ["is not repeated outside a catch block", false, 1],
] as const)("a sleep after a failure that the replay lacks %s", async ([, backsOff, expected]) => {
  let [arrivals, passed] = [0, false];
  await mail(async (send, ctx) => {
    const isReplay = (await send("a").catch(() => backsOff && ctx.sleep(1))) === "a";
    if (isReplay && !passed) arrivals++;
    ctx.sleep(isReplay ? 20 : 21);
    passed = true;
  });
  expect(arrivals).toBe(expected);
});
