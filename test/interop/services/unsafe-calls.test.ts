import { MeshError, agent, entity, topic } from "@plexus/core";
import { agentTool, agentTools, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import {
  END,
  START,
  StateGraph,
  agentNode,
  graphTask,
  hostGraph,
  remoteGraph,
} from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { fired, metric, useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const job = { input: z.string(), output: z.void() };
const Orders = topic("orders", { schema: z.string(), durable: true });
const Bank = agent("bank", { capabilities: { debit: job } });
const retry = { first: "5ms", max: "10ms" } as const;
const listens = { on: { topic: Orders, from: "all" }, durable: { retry } } as const;
const Shop = agent("shop", { capabilities: { pay: listens } });
const status = (code: number) => Object.assign(new Error(`HTTP ${code}`), { status: code });

type Pay = () => Promise<void>;

function graphOf(pay: Pay) {
  return new StateGraph({ note: z.string().optional() }, { name: "checkout" })
    .addNode("pay", async () => (await pay(), {}))
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
}

/** Starts one piece of work of each kind, which calls `pay`. */
const KINDS: Record<string, (mesh: Mesh, pay: Pay) => Promise<unknown>> = {
  "an event": (mesh, pay) => mesh.host(Shop, { pay }),
  async "a task"(mesh, pay) {
    const durable = { retry: { ...retry, wait: "1h" } } as const;
    const Till = agent("till", { capabilities: { pay: { ...job, durable } } });
    await mesh.host(Till, { pay });
    await mesh.submit(Till, "pay", "a");
  },
  "a subscription": (mesh, pay) => mesh.subscribe(Orders, pay, { name: "s", from: "all", retry }),
  async "a stored command"(mesh, pay) {
    const empty = { partitions: 1, state: z.null(), initial: null, events: {}, fold: {} };
    const Cart = entity("cart", { ...empty, commands: { pay: { ...job, retry } } });
    await mesh.host(Cart, { pay });
    await mesh.get(Cart, "a").pay.send("a");
  },
  async "a node of a task"(mesh, pay) {
    const graph = graphOf(pay);
    await hostGraph(mesh, graph);
    const follow = graphTask(mesh, graph);
    await mesh.host(Shop, { pay: (_, context) => follow({}, context).then(noop) });
  },
  async "a graph that a listener invokes"(mesh, pay) {
    await hostGraph(mesh, graphOf(pay));
    const graph = remoteGraph(mesh, graphOf(pay));
    await mesh.host(Shop, { pay: (_, { id }) => graph.invoke({}, { thread: id, id }).then(noop) });
  },
  async "a tool with wait"(mesh, pay) {
    const server = await models.server();
    const llm = await models.open({ groups: { desk: { deployments: [deployment(server)] } } });
    server.always(({ messages }) =>
      messages.some(({ role }) => role === "tool")
        ? { kind: "reply", text: "Sorry." }
        : { kind: "reply", toolCalls: [{ name: "pay", input: {} }] },
    );
    const tools = [tool("pay", { description: "", input: z.object({}), wait: "1h", run: pay })];
    await mesh.host(Shop, {
      async pay(prompt, effects) {
        await llm.run("desk", { prompt, tools }, { effects, key: ["ask"] });
        throw new MeshError("INVALID_INPUT", "The model has read the failure.");
      },
    });
  },
};

function noop(): void {}

const ended = (signal: AbortSignal) => fired(signal).then(noop);

/** Runs work whose bank fails with these errors, and then succeeds. */
async function run(kind: string, failures: Error[], wraps = false) {
  const mesh = await meshes.join();
  const bank = { calls: 0, hasSucceeded: false };
  await mesh.host(Bank, {
    debit() {
      const failure = failures[bank.calls++];
      if (failure) throw failure;
      bank.hasSucceeded = true;
    },
  });
  const wrap = (cause: unknown) => Promise.reject(wraps ? new Error("No.", { cause }) : cause);
  await mesh.publish(Orders, "a");
  await KINDS[kind]!(mesh, () => mesh.get(Bank).debit("a").catch(wrap));
  const hasEnded = async () =>
    bank.hasSucceeded || (await mesh.tasks.deadLetters.list()).length > 0;
  await expect.poll(hasEnded, { timeout: 30_000 }).toBe(true);
  return bank;
}

describe.each(Object.keys(KINDS))("in %s, a call that is not idempotent", (kind) => {
  test("is not made again after a 500", async () => {
    expect(await run(kind, [status(500)])).toEqual({ calls: 1, hasSucceeded: false });
  });

  test.each([false, true])("ends the work in an outage (wrapped: %s)", async (wraps) => {
    expect(await run(kind, [status(503)], wraps)).toEqual({ calls: 1, hasSucceeded: false });
  });
});

test.each([
  ["has no room", new MeshError("OVERLOADED", "Full.", { details: { retryAfterMs: 0 } })],
  ["states a limit", new MeshError("RATE_LIMITED", "Later.")],
  ["imports a server that is down", new MeshError("AGENT_LOST", "Down.", { cause: status(503) })],
])("work waits for a callee that %s", async (_, refusal) => {
  const bank = await run("an event", Array<Error>(6).fill(refusal));
  expect(bank).toEqual({ calls: 7, hasSucceeded: true });
});

test("work waits for an absent callee, but not for one whose own callee is absent", async () => {
  const mesh = await meshes.join();
  const Mail = agent("mail", { capabilities: { send: job } });
  await mesh.host(Shop, { pay: (id) => mesh.get(Bank).debit(id) });
  await mesh.publish(Orders, "a");
  await expect.poll(() => metric(mesh, "plexus_task_retries_total")).toBeGreaterThan(1);
  let debits = 0;
  await mesh.host(Bank, { debit: (id) => (debits++, mesh.get(Mail).send(id)) });
  await expect.poll(() => mesh.tasks.deadLetters.list(), { timeout: 30_000 }).toHaveLength(1);
  expect(debits).toBe(1);
});

test.each(Object.keys(KINDS))("%s does not repeat a call that it aborts", async (kind) => {
  const mesh = await meshes.join();
  let [debits, limit] = [0, new AbortController()];
  await mesh.host(Bank, { debit: (_, { signal }) => (debits++, limit.abort(), ended(signal)) });
  await mesh.publish(Orders, "a");
  await KINDS[kind]!(mesh, () => {
    limit = new AbortController();
    return mesh.get(Bank).debit("a", { signal: limit.signal });
  });
  await expect.poll(() => mesh.tasks.deadLetters.list(), { timeout: 30_000 }).toHaveLength(1);
  expect(debits).toBe(1);
});

test.each(["an event", "a subscription"])(
  "%s whose call a drain aborts is given up, and calls again when an operator says so",
  async (kind) => {
    const first = await meshes.join();
    const second = await meshes.join();
    let debits = 0;
    await second.host(Bank, { debit: (_, { signal }) => (++debits > 1 ? noop() : ended(signal)) });
    await first.agents.waitFor(Bank);
    const host = (mesh: Mesh) => {
      const pay = (id: string, { signal }: { signal: AbortSignal }) =>
        mesh.get(Bank).debit(id, { signal });
      return kind === "an event"
        ? mesh.host(Shop, { pay }, { drainTimeout: 1 })
        : mesh.subscribe(Orders, pay, { name: "s", from: "all", retry, drainTimeout: 1 });
    };
    const draining = await host(first);
    await first.publish(Orders, "a");
    await expect.poll(() => debits, { timeout: 30_000 }).toBe(1);
    await host(second);
    await draining[Symbol.asyncDispose]();
    const letters = () => second.tasks.deadLetters.list();
    await expect.poll(letters, { timeout: 30_000 }).toHaveLength(1);
    const { id, message } = (await letters())[0]!;
    expect([message, debits]).toEqual([expect.stringContaining("was not sent again"), 1]);
    if (kind === "an event") await second.tasks.retry(id, { run: ["changed-sends"] });
    else await second.tasks.deadLetters.retry(id);
    await expect.poll(() => debits, { timeout: 30_000 }).toBe(2);
  },
);

test.each([
  [false, 1],
  [true, 2],
])("an OVERLOADED that a callee passes on (idempotent: %s) costs %i", async (idempotent, cost) => {
  const mesh = await meshes.join();
  const Mail = agent("mail", { capabilities: { send: job } });
  const Till = agent("till", { capabilities: { debit: { ...job, idempotent } } });
  await mesh.host(Mail, { send: () => Promise.reject(new MeshError("OVERLOADED", "Full.")) });
  let debits = 0;
  const debit = (id: string) => (debits++, mesh.get(Mail).send(id));
  await mesh.host(Till, { debit });
  await mesh.host(Till, { debit });
  await expect(mesh.get(Till).debit("a")).rejects.toMatchObject({ code: "OVERLOADED" });
  expect(debits).toBe(cost);
});

describe.each([
  [false, 1],
  [true, 2],
])("in the outage of a callee (idempotent: %s), the calls are %i", (idempotent, calls) => {
  const Till = agent("till", { capabilities: { debit: { ...job, idempotent } } });
  const context = { signal: new AbortController().signal, key: "a" };
  const CALLERS: Record<string, (mesh: Mesh) => unknown> = {
    agentTool: (mesh) => agentTool(mesh, Till, "debit").run("a", context),
    agentTools: async (mesh) => (await agentTools(mesh, "till"))[0]!.run("a", context),
    agentNode: (mesh) =>
      agentNode(mesh, Till, "debit", { input: () => "a", output: noop })({}, context as never),
  };

  test.each(Object.keys(CALLERS))("through %s", async (caller) => {
    const mesh = await meshes.join();
    let [debits, isPaid] = [0, false];
    await mesh.host(Till, { debit: () => (++debits > 1 ? noop() : Promise.reject(status(503))) });
    await mesh.host(Shop, {
      pay: async () => void (await CALLERS[caller]!(mesh), (isPaid = true)),
    });
    await mesh.publish(Orders, "a");
    const hasEnded = async () => isPaid || (await mesh.tasks.deadLetters.list()).length > 0;
    await expect.poll(hasEnded, { timeout: 30_000 }).toBe(true);
    expect(debits).toBe(calls);
  });
});
