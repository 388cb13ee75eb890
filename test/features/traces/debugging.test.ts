import { MeshError, agent, role, topic } from "@plexus/core";
import { createApiKey, startGateway } from "@plexus/gateway";
import type { Logger, Mesh } from "@plexus/mesh";
import { openModels } from "@plexus/llm";
import { startModelServer } from "@plexus/testing";
import {
  END,
  START,
  StateGraph,
  graphContract,
  hostGraph,
  readRun,
  readStep,
  remoteGraph,
} from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { askConsole } from "../console/support.ts";
import { plexus } from "../../support/cli.ts";
import { testKey } from "../../support/gateway.ts";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const text = { input: z.string(), output: z.string() };
const capabilities = { sync: { ...text, durable: true } } as const;
const Ledger = agent("ledger", { capabilities });
const twice = { attempts: 2, first: "1ms" } as const;
const LONG = { timeout: 60_000 };

function reachBank(account: string): never {
  throw new TypeError("fetch failed", { cause: new Error(`no route to ${account}`) });
}

function recorder() {
  const lines: [text: string, fields: { err?: unknown }][] = [];
  const log: Logger = {
    ...silent,
    warn: (fields, said) => lines.push([said, fields]),
    child: () => log,
  };
  return { log, lines };
}

async function cli(...args: string[]): Promise<string> {
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const { code, stdout, stderr } = await plexus(args, { env });
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return stdout;
}

async function failing(mesh: Mesh, contract: typeof Ledger, input: string, options = {}) {
  const task = await mesh.submit(contract, "sync", input, { retry: twice, ...options });
  await expect(task.result()).rejects.toMatchObject({ code: "AGENT_FAILED" });
  return task.id;
}

test("a task's failed attempts are logged, and commands show its root cause, stack and log lines", async () => {
  const { log, lines } = recorder();
  const mesh = await meshes.join({ log, traces: { sample: 0, logs: true } });
  await mesh.host(Ledger, {
    sync(account, context) {
      context.log.debug({}, "not kept");
      context.log.child({ account }).info({ cents: 5n }, "asking the bank");
      mesh.log.info({}, "by the log of the mesh");
      return reachBank(account);
    },
  });
  mesh.log.info({}, "outside of tasks");
  const id = await failing(mesh, Ledger, "bank-7");
  const summary = "TypeError: fetch failed (caused by no route to bank-7)";
  expect(lines.map(([said]) => said)).toEqual([
    expect.stringMatching(/attempt 1 and is tried again.*bank-7/),
    `task ${id} of ledger.sync has failed in attempt 2 for good: ${summary}`,
  ]);
  expect(lines[0]![1].err).toBeInstanceOf(TypeError);
  expect(await mesh.tasks.deadLetters.list()).toMatchObject([{ message: summary }]);
  expect((await mesh.tasks.search({ text: "no route" })).total).toBe(1);
  expect((await mesh.traces.logs({ task: id })).map((one) => `${one.attempt} ${one.text}`)).toEqual(
    [1, 2].flatMap((n) => [`${n} asking the bank`, `${n} by the log of the mesh`]),
  );
  expect(await mesh.traces.list()).toEqual([]);
  const stack = /fetch failed\n {4}at reachBank [^]*Caused by no route to bank-7/;
  expect(await cli("dlq", "show", id)).toMatch(stack);
  const shown = await cli("task", "show", id, "--logs");
  expect(shown).toMatch(stack);
  expect(shown).toContain('attempt 2  asking the bank {"account":"bank-7","cents":"5"}');
  await mesh.tasks.deadLetters.discard(id);
  expect(await cli("task", "show", id)).toContain("no route to bank-7");

  const retry = { attempts: 9, first: "24h", max: "24h" } as const;
  const waiting = await mesh.submit(Ledger, "sync", "bank-8", { retry });
  await expect.poll(async () => (await waiting.status()).dueAt, LONG).toBeDefined();
  expect(await cli("task", "show", waiting.id)).toContain("at reachBank");
});

test("a refusal for now is no failed attempt, and an input that fills its message leaves room for the stack", async () => {
  const { log, lines } = recorder();
  const mesh = await meshes.join({ log });
  let refusals = 2;
  await mesh.host(Ledger, {
    sync() {
      if (refusals-- > 0)
        throw new MeshError("RATE_LIMITED", "Later.", { details: { retryAfterMs: 1 } });
      return reachBank("ü".repeat(5_000));
    },
  });
  const id = await failing(mesh, Ledger, "x".repeat(1_024 * 1_024 - 8_600));
  expect(lines).toHaveLength(2);
  expect((await mesh.tasks.deadLetters.get(id)).stack).toContain("Caused by no route");
});

test("what a task or run about a person has thrown is encrypted, and in no log", async () => {
  const { log, lines } = recorder();
  const mesh = await meshes.join({ log, traces: { sample: 0, logs: true } });
  const Personal = agent("ledger", { forgettable: true, capabilities });
  await mesh.host(Personal, {
    sync: (account, context) => (context.log.info({}, account), reachBank(account)),
  });
  const graph = new StateGraph({ account: z.string() }, { name: "care", forgettable: true })
    .addNode("ask", ({ account }, context) => (context.log.info({}, account), reachBank(account)), {
      retry: twice,
    })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await hostGraph(mesh, graph);
  const passed: string[] = [];
  const nats = await meshes.nats();
  nats.subscribe(">", {
    callback: (_, message) =>
      void passed.push(JSON.stringify([...(message.headers ?? [])]) + message.string()),
  });
  await nats.flush();
  const id = await failing(mesh, Personal, "PRIVATE", { about: "ada" });
  await nats.flush();
  expect(passed.join()).toContain("Plexus-Stack");
  expect(passed.join()).not.toMatch(/PRIVATE|reachBank/);
  await expect(
    remoteGraph(mesh, graph).invoke({ account: "PRIVATE" }, { thread: "ada" }),
  ).rejects.toThrow("fetch failed");
  expect(lines.map(([said, { err }]) => [said.includes("kept encrypted"), err])).toEqual(
    Array.from({ length: 4 }, () => [true, undefined]),
  );
  expect(await mesh.traces.logs({ task: id })).toEqual([]);
  expect(await mesh.traces.logs({ graph: "care", thread: "ada" })).toEqual([]);
  expect((await mesh.tasks.report(id)).stack).toMatch(/at reachBank [^]*PRIVATE/);
  await mesh.forget("ada");
  expect((await mesh.tasks.deadLetters.get(id)).stack).toBe("(not readable: FORGOTTEN)");
});

test("a run's failed attempts are logged, and each step has its stack and its log lines", async () => {
  const { log, lines } = recorder();
  const mesh = await meshes.join({ log, traces: { sample: 0, logs: true } });
  const graph = new StateGraph({ account: z.string() }, { name: "payout" })
    .addNode("look", (_, context) => (context.log.info({ found: 3 }, "looked"), {}))
    .addNode(
      "pay",
      ({ account }, context) => (context.log.info({}, "paying"), reachBank(account)),
      { retry: twice },
    )
    .addEdge(START, "look")
    .addEdge("look", "pay")
    .addEdge("pay", END)
    .compile();
  await hostGraph(mesh, graph);
  await expect(
    remoteGraph(mesh, graph).invoke({ account: "bank-9" }, { thread: "t1" }),
  ).rejects.toThrow("fetch failed");
  expect(lines.map(([said]) => said)).toEqual([
    expect.stringMatching(/^node pay of graph payout has failed in attempt 1 and .*bank-9/),
    expect.stringMatching(/^the run on thread t1 [^]*at reachBank [^]*bank-9/),
  ]);
  const store = mesh.threads(graphContract("payout"));
  const pay = (await readRun(store, "t1")).steps[1]!;
  expect(pay.error?.message).toContain("caused by no route to bank-9");
  expect((await readStep(store, "t1", pay)).stack).toContain("at reachBank");
  await mesh.traces.flush();
  expect(await cli("workflow", "show", "payout", "t1")).toMatch(
    /at reachBank [^]*Caused by no route/,
  );
  expect(await cli("workflow", "show", "payout", "t1", "--logs")).toMatch(
    /look {2}done.*\n.*looked \{"found":3\}\n.*pay {2}failed.*\n.*attempt 1 {2}paying\n.*attempt 2 {2}paying\n$/,
  );
});

test("a secured mesh keeps stacks, and log lines only of hosts that are told to", async () => {
  const roles = [
    role("ledger", {
      hosts: [Ledger],
      submits: [Ledger],
      reads: [Ledger],
      operates: ["traces", "record-traces"],
    }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const kept = [];
  for (const traces of [{ content: true }, { logs: true }]) {
    const mesh = await secured.join(`host-${kept.length}`, "ledger", { traces });
    await using _ = await mesh.host(Ledger, {
      sync: (account, context) => (context.log.info({}, "hello"), reachBank(account)),
    });
    const id = await failing(mesh, Ledger, "bank");
    expect((await mesh.tasks.report(id)).stack).toContain("at reachBank");
    kept.push((await mesh.traces.logs({ task: id })).length);
  }
  expect(kept).toEqual([0, 2]);
});

test("callers of the gateway get no stack, cause or words of a provider, and nobody gets Plexus's own keys", async () => {
  const { log, lines } = recorder();
  const mesh = await meshes.join({ log });
  await mesh.host(Ledger, { sync: reachBank });
  await using model = await startModelServer();
  model.always({
    kind: "status",
    status: 500,
    body: JSON.stringify({ error: { message: "rack 12 is on fire" } }),
  });
  const { key, entry } = testKey("ada", { agents: ["ledger"], models: ["*"] });
  const fast = {
    deployments: [{ model: "m", baseUrl: model.url, price: { input: 1, output: 1 } }],
    attempts: 1,
  };
  await using gateway = await startGateway(mesh, {
    port: 0,
    mcp: false,
    a2a: false,
    models: { groups: { fast } },
    callers: { keys: [entry] },
  });
  const ask = async (path: string, body?: unknown, more = {}) => {
    const headers = { authorization: `Bearer ${key}`, "content-type": "application/json", ...more };
    const answer = await fetch(gateway.url + path, {
      headers,
      ...(body !== undefined && { method: "POST", body: JSON.stringify(body) }),
    });
    return `${answer.status} ${await answer.text()}`;
  };
  const refused = await ask("/v1/chat/completions", {
    model: "fast",
    messages: [{ role: "user", content: "Hi" }],
  });
  expect([refused.slice(0, 3), refused.includes("rack 12")]).toEqual(["502", false]);
  expect(JSON.stringify(lines)).toContain("rack 12 is on fire");

  const { id } = JSON.parse(
    (await ask("/agents/ledger/sync", "bank-3", { prefer: "respond-async" })).slice(4),
  ) as {
    id: string;
  };
  await mesh.tasks
    .get(id)
    .result()
    .catch(() => undefined);
  const seen = await ask(`/tasks/${id}`);
  expect(seen).toContain(`Error id: ${id}`);
  expect(seen).not.toMatch(/fetch failed|reachBank|bank-3/);

  const { token, refreshToken } = await mesh.tokens.issue({ subject: "ada", scopes: ["x"] });
  const secrets = [createApiKey().key, token, refreshToken];
  const { message, stack } = await mesh.tasks.deadLetters.get(
    await failing(mesh, Ledger, secrets.join(" ")),
  );
  for (const told of [message, stack]) expect(told).toContain("[hidden] [hidden] [hidden]");
});

test("the console knows the last hour by minute, and who publishes and receives on which topic", async () => {
  const Prices = topic("prices.{symbol}", { schema: z.object({ symbol: z.string() }) });
  const Orders = topic("orders", { schema: z.string(), durable: true });
  const Feed = agent("feed", { capabilities: { tick: text } });
  const [feed, books] = await Promise.all([meshes.join(), meshes.join()]);
  await feed.host(Feed, {
    async tick(symbol) {
      if (symbol === "") throw new Error("which?");
      await Promise.all([feed.publish(Prices, { symbol }), feed.publish(Orders, symbol)]);
      return symbol;
    },
  });
  await books.host(Ledger, { sync: reachBank });
  let received = 0;
  await books.subscribe(Prices, () => void received++);
  await books.subscribe(Orders, () => void received++, { name: "books" });
  await using model = await startModelServer();
  model.always({ kind: "reply", text: "Hi", usage: { inputTokens: 1_000, outputTokens: 1_000 } });
  {
    const deployments = [{ model: "m", baseUrl: model.url, price: { input: 100, output: 200 } }];
    await using llm = await openModels({ groups: { fast: { deployments } }, fleet: feed });
    await llm.generate("fast", "Hello");
  }
  for (const symbol of ["a", "b", "c", ""])
    await feed
      .get(Feed)
      .tick(symbol)
      .catch(() => undefined);
  await expect.poll(() => received, LONG).toBe(6);
  const viewer = await meshes.join();
  await using gateway = await startGateway(viewer, {
    port: 0,
    mcp: false,
    a2a: false,
    console: true,
  });
  const ask = async <T>(route: string) =>
    (await (await askConsole(`${gateway.url}/console/`, route)).json()) as T;
  const hour = async () => {
    const { minutes } = await ask<{ minutes: Record<string, number>[] }>("agents/hour");
    return [
      minutes.length,
      ...["count", "errors", "usd"].map((of) => minutes.reduce((sum, one) => sum + one[of]!, 0)),
    ];
  };
  await expect.poll(hour, LONG).toEqual([60, 4, 1, 0.3]);
  const edges = async () =>
    (await ask<{ map: { edges: { id: string }[] } }>("agents/list")).map.edges
      .map(({ id }) => id)
      .filter((id) => id.includes("#"));
  await expect
    .poll(edges, LONG)
    .toEqual([
      "#orders @books",
      "#orders ledger",
      "#prices.{symbol} ledger",
      "feed #orders",
      "feed #prices.{symbol}",
    ]);
  const { topics } = await viewer.agents.figures(undefined, { period: "lifetime", timeout: "60s" });
  expect(topics.map(({ count }) => count)).toEqual([3, 3, 3, 3]);
});
