import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import type { Models } from "@plexus/llm";
import { END, START, StateGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const TEXTS = ["one", "two", "three", "four", "five", "six"];
const TIMEOUT_MS = 4_000;
const once = { attempts: 1, wait: 0 };

type Ask = (llm: Models, text: string) => Promise<unknown>;
const generate: Ask = (llm, text) => llm.generate("clerk", text);
const stream: Ask = (llm, text) => llm.stream("clerk", text).answer;

/** A model that never answers, and a task with a `timeout` that asks it. */
async function start(ask: Ask, timeout = TIMEOUT_MS) {
  const [server, mesh] = await Promise.all([models.server(), meshes.join()]);
  const groups = {
    default: { deployments: [deployment(server, { breaker: { reset: "1m", errorPercent: 10 } })] },
  };
  const llm = await models.open({ fleet: mesh, groups });
  server.always({ kind: "stall" });
  const file = {
    input: z.string(),
    output: z.void(),
    durable: { retry: once },
    timeout,
  } as const;
  const Clerk = agent("clerk", { capabilities: { file } });
  await mesh.host(Clerk, { file: async (text) => void (await ask(llm, text)) });
  const submitAll = () => Promise.all(TEXTS.map((text) => mesh.submit(Clerk, "file", text)));
  return {
    server,
    llm,
    submitAll,
    async timeOutAll() {
      const codes = (await submitAll()).map((task) => task.result().catch(({ code }) => code));
      expect(await Promise.all(codes)).toEqual(TEXTS.map(() => "TIMEOUT"));
    },
    /** What another caller gets once the model answers. */
    otherCall() {
      server.always({ kind: "reply", text: "Here." });
      return llm.generate("other", "Anyone?").then(
        ({ text }) => text,
        ({ code }) => code,
      );
    },
  };
}

test.for([
  ["a call", generate],
  ["a stream", stream],
] as const)(
  "the silence of %s that a task's timeout cuts off opens the breaker",
  async ([, ask]) => {
    const site = await start(ask);
    await site.timeOutAll();
    expect(await site.otherCall()).toBe("BREAKER_OPEN");
  },
);

test("so does a silence that a node's timeout cuts off", async () => {
  const site = await start(generate);
  const filing = new StateGraph({ text: z.string() })
    .addNode(
      "ask",
      async ({ text }, { signal }) => void (await site.llm.generate("clerk", text, { signal })),
      { timeout: TIMEOUT_MS, retry: once },
    )
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await Promise.allSettled(TEXTS.map((text) => filing.invoke({ text })));
  expect(await site.otherCall()).toBe("BREAKER_OPEN");
});

test("calls that begin shortly before the timeout leave the breaker closed", async () => {
  const site = await start((llm, text) => sleep(800).then(() => generate(llm, text)), 1_000);
  await site.timeOutAll();
  expect(await site.otherCall()).toBe("Here.");
});

test("canceled tasks leave the breaker closed", async () => {
  const site = await start(generate, 60_000);
  const tasks = await site.submitAll();
  await expect.poll(() => site.server.calls.length).toBe(TEXTS.length);
  await Promise.all(tasks.map((task) => task.cancel()));
  await Promise.allSettled(tasks.map((task) => task.result()));
  expect(await site.otherCall()).toBe("Here.");
});

test("a model that answers another call meanwhile keeps its breaker closed", async () => {
  const site = await start(generate);
  const timedOut = site.timeOutAll();
  await expect.poll(() => site.server.calls.length).toBe(TEXTS.length);
  expect(await site.otherCall()).toBe("Here.");
  // A stalled event loop must not make that answer seem older than the silence.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700);
  await timedOut;
  expect(await site.otherCall()).toBe("Here.");
});

test("a timeout that is shorter than the model's usual answers leaves the breaker closed", async () => {
  const site = await start(generate, 500);
  site.server.next({ kind: "reply", latencyMs: 2_000 });
  await generate(site.llm, "Take your time.");
  await site.timeOutAll();
  expect(await site.otherCall()).toBe("Here.");
});
