import { assistant, conversation } from "@plexus/assistant";
import { agent } from "@plexus/core";
import { breaker, closeBreaker, openModels, readHealth, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { graphContract, readRun, readStep, taskThread } from "@plexus/workflow";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { turnKeepers } from "../../../packages/core/src/failures/turns.ts";
import { CHECK_MS, PATIENCE_MS } from "../../../packages/llm/src/services/timetable.ts";
import { useAssistants } from "../../support/assistants.ts";
import { atRest, untilJobs } from "../../support/jobs.ts";
import { refusal } from "../../support/service-tool.ts";

const rig = useAssistants();
const PATIENT = { timeout: 30_000 };
const usual = { ...CHECK_MS };
beforeEach(() => void Object.assign(CHECK_MS, { most: 300 }));
afterEach(() => void Object.assign(CHECK_MS, usual));

const Order = z.object({ id: z.string() });
const Desk = agent("desk", {
  capabilities: { take: { input: Order, output: z.unknown(), durable: true } },
});
type Work = (attempt?: number) => Promise<unknown>;
type Retry = { attempts: number; when(error: unknown): boolean };

async function node(mesh: Mesh, work: Work, retry?: Retry) {
  const graph = new StateGraph(Order.shape, { name: "orders" })
    .addNode("take", async (_, { attempt }) => (await work(attempt), {}), retry && { retry })
    .addEdge(START, "take")
    .addEdge("take", END)
    .compile();
  await hostGraph(mesh, graph);
  await mesh.host(Desk, { take: graphTask(mesh, graph) });
  return mesh.submit(Desk, "take", { id: "a" });
}

/** Each starts stored work that calls `work`. */
const KINDS: Record<string, (mesh: Mesh, work: Work) => Promise<unknown>> = {
  async "a task"(mesh, work) {
    await mesh.host(Desk, { take: () => work() });
    await mesh.submit(Desk, "take", { id: "a" });
  },
  "a node": node,
  "a node whose `when` knows only its own errors": (mesh, work) =>
    node(
      mesh,
      (attempt) => work(attempt).catch((cause) => Promise.reject(new RangeError("No.", { cause }))),
      { attempts: 2, when: (error) => error instanceof RangeError },
    ),
  async "an assistant's turn"(_, work) {
    const spec = { description: "Takes", input: z.object({}), wait: "1d" } as const;
    const tools = [tool("take", { ...spec, run: async () => (await work(), "taken") })];
    const { mesh } = await rig.host(assistant("clerk", { tools }));
    rig.provider.next({ kind: "reply", toolCalls: [{ name: "take", input: {} }] });
    await conversation(mesh, "clerk", "c").send("Take it.", { unattended: true }).accepted;
  },
};

async function lift(mesh: Mesh, model: string): Promise<void> {
  const paused = (await readHealth(mesh)).find((one) => one.model === model)!;
  expect(paused.coolingMs).toBeGreaterThan(0);
  await closeBreaker(mesh, paused);
}

async function untilChecked(): Promise<void> {
  const spies = Array.from(turnKeepers, (keeper) => vi.spyOn(keeper, "check"));
  await vi.waitUntil(() => spies.flatMap(({ mock }) => mock.calls).length > 2, PATIENT);
}

function shopOf(fleet: Mesh, call: () => void, per?: "1h" | "2s" | "10ms") {
  const shop = breaker(call, { fleet, name: "shop", ...(per && { limit: { requests: 1, per } }) });
  onTestFinished(() => shop[Symbol.dispose]());
  return shop;
}

/** Each holds calls back until `free` is called. */
const OBSTACLES: Record<string, (mesh: Mesh) => Promise<{ call: Work; free(): unknown }>> = {
  async "a limit that is raised"(mesh) {
    let shop = shopOf(mesh, () => undefined, "1h");
    await shop();
    const free = () => {
      const old = shop;
      shop = shopOf(mesh, () => undefined, "10ms");
      old[Symbol.dispose]();
    };
    return { call: () => shop(), free };
  },
  async "a service's pause"(mesh) {
    const send = vi.fn<() => void>().mockImplementationOnce(() => {
      throw refusal(429, { "retry-after": "3000" });
    });
    const shop = shopOf(mesh, send);
    await expect(shop()).rejects.toThrow("429");
    return { call: () => shop(), free: () => lift(mesh, "shop") };
  },
  async "the longer pause of two models"(mesh) {
    const deployments = ["soon", "late"].map((model) => ({ model, baseUrl: rig.provider.url }));
    const groups = { default: { deployments: [deployments[0]!], fallback: ["late"] } };
    const llm = await openModels({ fleet: mesh, groups: { ...groups, late: deployments[1]! } });
    onTestFinished(() => llm[Symbol.asyncDispose]());
    rig.provider.next({ kind: "status", status: 429, retryAfter: "3000" });
    rig.provider.next({ kind: "status", status: 503, retryAfter: "3500" });
    await expect(llm.generate("a", "Hello")).rejects.toThrow("503");
    return { call: () => llm.generate("a", "Hello"), free: () => lift(mesh, "late") };
  },
};

describe.each(Object.entries(OBSTACLES))("behind %s,", (_name, obstacleOf) => {
  test.each(Object.entries(KINDS))("%s checks without running, and goes on", async (_, start) => {
    const mesh = await rig.meshes.join();
    const obstacle = await obstacleOf(mesh);
    const attempts: (number | undefined)[] = [];
    let isDone = false;
    await start(mesh, async (attempt) => {
      attempts.push(attempt);
      await obstacle.call();
      isDone = true;
    });
    await untilChecked();
    expect(attempts).toHaveLength(1);
    await obstacle.free();
    await vi.waitUntil(() => isDone, PATIENT);
    expect(attempts.at(-1) ?? attempts.length).toBe(attempts.length);
  });
});

test("a turn's tool with two calls ends, although its places are far apart", async () => {
  const patience = { ...PATIENCE_MS };
  onTestFinished(() => void Object.assign(PATIENCE_MS, patience));
  Object.assign(PATIENCE_MS, { postponed: 1_000, stays: 1_000 });
  const mesh = await rig.meshes.join();
  const shop = shopOf(mesh, () => undefined, "2s");
  const twice = vi.fn<Work>(async () => (await shop(), shop()));
  await KINDS["an assistant's turn"]!(mesh, twice);
  await expect.poll(() => rig.provider.count, PATIENT).toBe(2);
  expect(twice.mock.calls.length).toBeLessThanOrEqual(3);
});

test("a turn whose own model pauses goes on when the pause is lifted", async () => {
  const { mesh } = await rig.host(assistant("clerk", {}));
  rig.provider.next({ kind: "status", status: 503, retryAfter: "3000" });
  const chat = conversation(mesh, "clerk", "c");
  const turn = chat.send("Hello", { unattended: true });
  await untilChecked();
  await expect.poll(async () => (await chat.details()).postponed?.waitsFor).toBe("provider");
  await lift(mesh, "stub");
  expect(await turn.result).toMatchObject({ status: "completed" });
  expect(rig.provider.count).toBe(2);
});

test("a call that a turn's tool has not awaited is sent after the turn's end", async () => {
  const mesh = await rig.meshes.join();
  const shop = shopOf(mesh, () => undefined, "10ms");
  const ended = Promise.withResolvers<void>();
  let later: Promise<unknown> | undefined;
  await KINDS["an assistant's turn"]!(mesh, async () => {
    later = ended.promise.then(() => shop());
  });
  await atRest(conversation(mesh, "clerk", "c"));
  ended.resolve();
  await expect(later).resolves.toBeUndefined();
});

test("a job does not wait for a model whose pause outlasts its deadline", async () => {
  const model = { model: "paused", baseUrl: rig.provider.url };
  await using llm = await openModels({ fleet: await rig.meshes.join(), model });
  rig.provider.next({ kind: "status", status: 429, retryAfter: "3000" });
  await expect(llm.generate("a", "Hello")).rejects.toThrow("429");
  const run = async () => (await llm.generate("a", "Hello")).text;
  const spec = { description: "Writes", input: z.object({}), timeout: "10m", run } as const;
  const tools = [tool("write", { ...spec, background: true })];
  const { mesh } = await rig.host(assistant("clerk", { tools }));
  rig.provider.next({ kind: "reply", toolCalls: [{ name: "write", input: {} }] });
  const chat = conversation(mesh, "clerk", "c");
  await chat.send("Write it.").result;
  await untilJobs(chat, "failed");
});

test("the report of a run does not count a node's checks as failures", async () => {
  const mesh = await rig.meshes.join();
  const obstacle = await OBSTACLES["a limit that is raised"]!(mesh);
  const work = vi.fn<Work>(() => obstacle.call());
  const task = await node(mesh, work);
  await untilChecked();
  await obstacle.free();
  await task.result();
  const [store, thread] = [mesh.threads(graphContract("orders")), taskThread(task.id)];
  const step = (await readRun(store, thread)).steps.at(-1)!;
  expect(step).toMatchObject({ node: "take", failures: work.mock.calls.length - 1 });
  expect((await readStep(store, thread, step)).happened).toHaveLength(step.failures);
});
