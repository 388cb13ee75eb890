import { setTimeout as sleep } from "node:timers/promises";
import { agent, toMeshError } from "@plexus/core";
import {
  budgetBucket,
  openModels,
  readBudget,
  readUsage,
  usageBucket,
  type Models,
} from "@plexus/llm";
import { startModelServer, startProxy, type ModelServer } from "@plexus/testing";
import { END, START, StateGraph } from "@plexus/workflow";
import { beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../support/mesh.ts";
import { countingFleet, deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();

// The first call of a process loads the provider's library, which must not count against the short timeouts here.
beforeAll(async () => {
  await using server = await startModelServer();
  await using llm = await openModels({
    groups: { desk: { deployments: [deployment(server)] } },
  });
  await llm.generate("desk", "Hi");
});

/** Runs `work` as the only node of a graph, with one attempt. */
async function inNode<T>(work: () => Promise<T>): Promise<T> {
  let result: Promise<T> | undefined;
  await new StateGraph({ done: z.boolean() })
    .addNode("work", async () => {
      await (result = work()).catch(() => undefined);
      return { done: true };
    })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile()
    .invoke({ done: false });
  return result!;
}

const toCode = (error: unknown): string => toMeshError(error).code;
const prompts = (server: ModelServer) =>
  server.calls.map((call) => Number(/Call (\d+)/.exec(JSON.stringify(call))![1]));
const askAll = (llm: Models, count: number) =>
  Promise.all(upTo(count).map((i) => inNode(() => llm.generate("desk", `Call ${i}`))));

describe("a model without a free slot", () => {
  test("serves the nodes of graphs in their order, however many wait and however long", async () => {
    const server = await models.server({ latency: 10 });
    const deployments = [deployment(server, { concurrency: 1 })];
    const llm = await models.open({ groups: { desk: { deployments, timeout: "2s" } } });
    const all = askAll(llm, 300);
    await expect.poll(() => server.count).toBeGreaterThan(0);
    await expect(llm.generate("desk", "Direct")).rejects.toMatchObject({ code: "OVERLOADED" });
    expect(new Set((await all).map(({ attempts }) => attempts))).toEqual(new Set([1]));
    expect(prompts(server)).toEqual(upTo(300));
  });

  test("lets tasks wait, and refuses direct calls of the same handler", async () => {
    const Desk = agent("desk", {
      capabilities: { ask: { input: z.number(), output: z.number(), durable: true } },
    });
    const server = await models.server();
    const deployments = [deployment(server, { concurrency: 8 })];
    const llm = await models.open({ groups: { desk: { deployments } } }); // without the mesh
    const mesh = await meshes.join();
    await mesh.host(Desk, {
      async ask(count) {
        const calls = await Promise.allSettled(upTo(count).map(() => llm.generate("desk", "Hi")));
        return calls.filter(({ status }) => status === "rejected").length;
      },
    });
    expect(await (await mesh.submit(Desk, "ask", 280)).result()).toBe(0);
    expect(await mesh.get(Desk).ask(280)).toBe(280 - 8 - 256);
  });

  test("keeps a queue that is set, and a node that waits holds no budget and can give up", async () => {
    const server = await models.server();
    server.always({ kind: "stall" });
    const fleet = countingFleet();
    const deployments = [deployment(server, { concurrency: 1, queue: 1 })];
    const llm = await models.open({ fleet, groups: { desk: { deployments } } });
    llm.generate("desk", "First").catch(() => undefined); // it ends with the test
    await expect.poll(() => server.count).toBe(1);
    const caller = new AbortController();
    const options = { signal: caller.signal, budget: { name: "run:1", usd: 1 } };
    const waiting = inNode(() => llm.generate("desk", "Second", options));
    await expect(askAll(llm, 1)).rejects.toMatchObject({ code: "OVERLOADED" });
    expect(await readBudget(budgetBucket(fleet), "run:1")).toBeUndefined();
    caller.abort();
    await expect(waiting).rejects.toMatchObject({ code: "CANCELED" });
    expect(server.count).toBe(1);
  });

  test("sends a node to the fallback while that has room, and then back to wait", async () => {
    const [main, spare] = [await models.server(), await models.server()];
    const llm = await models.open({
      groups: {
        desk: {
          deployments: [deployment(main, { concurrency: 4 })],
          fallback: ["spare"],
          attempts: 1,
        },
        spare: {
          deployments: [deployment(spare, { id: "spare", concurrency: 1, queue: 2 })],
        },
      },
    });
    await inNode(() => Promise.all(upTo(280).map(() => llm.generate("desk", "Hi"))));
    expect([main.count, spare.count]).toEqual([277, 3]);
  });

  test("is asked within its rate limit although there is a fallback", async () => {
    const [main, spare] = [await models.server(), await models.server()];
    const llm = await models.open({
      groups: {
        desk: { deployments: [deployment(main, { rpm: 1 })], fallback: ["spare"] },
        spare: { deployments: [deployment(spare, { id: "spare" })] },
      },
    });
    expect((await llm.generate("desk", "Hi")).model).toBe("main");
    expect((await llm.generate("desk", "Hi")).model).toBe("spare");
  });

  test("lets nodes wait for a rate limit and for a budget beyond their timeout", async () => {
    const server = await models.server({ latency: 200 });
    const groups = (more = {}) => ({
      desk: { deployments: [deployment(server, more)], timeout: "3s" as const },
    });
    const limited = await models.open({ groups: groups({ rpm: 300 }) });
    const poor = await models.open({ groups: groups(), budgets: { mesh: { tokens: 8_000 } } });
    await Promise.all([askAll(limited, 40), askAll(poor, 25)]);
    expect(server.count).toBe(65);
  });

  test("lets nodes wait for a budget that another process holds, until it is really used up", async () => {
    const server = await models.server({ latency: 1_500 });
    server.always({ kind: "reply", text: "x", usage: { inputTokens: 0, outputTokens: 1_000 } });
    const options = {
      fleet: countingFleet(),
      groups: { desk: { deployments: [deployment(server)] } },
      budgets: { mesh: { tokens: 6_500 } },
    };
    const [one, other] = [await models.open(options), await models.open(options)];
    const first = one.generate("desk", "Hi");
    await expect.poll(() => server.count).toBe(1);
    await expect(other.generate("desk", "Hi")).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    const calls = upTo(5).map(() => inNode(() => other.generate("desk", "Hi")));
    const ends = await Promise.all(calls.map((call) => call.then(() => "ok", toCode)));
    expect(ends.toSorted()).toEqual([...upTo(3).map(() => "BUDGET_EXCEEDED"), "ok", "ok"]);
    await first;
  });

  test("lets nodes wait for a provider that takes few calls at once, but not for one that takes none", async () => {
    const server = await models.server({ latency: 100 });
    let freeAtMs = 0;
    server.always(() => {
      if (performance.now() < freeAtMs) return { kind: "status", status: 429, retryAfter: "0.1" };
      freeAtMs = performance.now() + 750;
      return undefined;
    });
    const deployments = [deployment(server, { timeout: "2.5s" })];
    const llm = await models.open({ groups: { desk: { deployments, timeout: "5s" } } });
    expect(await askAll(llm, 8)).toHaveLength(8);
    freeAtMs = Infinity;
    // Its time ends in a pause, or while a refusal is on its way.
    expect(await askAll(llm, 1).catch(toCode)).toMatch(/^(RATE_LIMITED|TIMEOUT)$/);
  });
});

async function cutOff() {
  const proxy = await startProxy({ target: meshes.broker.url });
  const mesh = await meshes.join({ servers: proxy.url });
  const server = await models.server();
  const limited = deployment(server, { id: "limited", rpm: 6_000 });
  const llm = await models.open({
    fleet: mesh,
    groups: {
      desk: { deployments: [deployment(server)], timeout: "3s" },
      limited: { deployments: [limited], timeout: "3s" },
    },
    budgets: { run: { usd: 1 } },
  });
  await proxy.cut();
  await expect.poll(() => mesh.connected).toBe(false);
  return { proxy, mesh, server, llm };
}

describe("a broker that is away", () => {
  test("makes nodes wait for their budget and rate limit, and refuses direct calls", async () => {
    const { proxy, server, llm } = await cutOff();
    await using _ = proxy;
    const caller = new AbortController();
    const given = inNode(() => llm.generate("desk", "Hi", { run: "b", signal: caller.signal }));
    const calls = [
      inNode(() => llm.generate("desk", "Hi", { run: "a", confirm: true })),
      inNode(() => llm.generate("limited", "Hi", { cache: true })),
    ];
    await expect(llm.generate("desk", "Hi", { run: "c" })).rejects.toMatchObject({
      code: "NOT_CONNECTED",
    });
    await llm.generate("desk", "No budget");
    await sleep(2_500); // the first write of the usage fails, too
    caller.abort();
    await expect(given).rejects.toMatchObject({ code: "CANCELED" });
    expect(server.count).toBe(1);
    await proxy.heal();
    await Promise.all(calls);
    expect(server.count).toBe(3);
  });

  test("gets the usage when it is back", async () => {
    const { proxy, llm } = await cutOff();
    await using _ = proxy;
    await llm.generate("desk", "No budget");
    await sleep(2_300);
    await proxy.heal();
    const bucket = usageBucket(await meshes.join());
    await expect
      .poll(() => readUsage(bucket), { timeout: 20_000, interval: 200 })
      .toMatchObject([{ calls: 1 }]);
  });

  test("is not waited for once the mesh is closed", async () => {
    const { proxy, mesh, llm } = await cutOff();
    await using _ = proxy;
    const call = inNode(() => llm.generate("desk", "Hi", { run: "a" }));
    const failure = call.catch((error: unknown) => error);
    await mesh[Symbol.asyncDispose]();
    expect(await failure).toMatchObject({ code: "NOT_CONNECTED" });
  });
});
