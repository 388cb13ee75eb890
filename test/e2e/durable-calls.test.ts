// A call of a durable capability is a task in work that may run again, and direct elsewhere.
import { jetstreamManager } from "@nats-io/jetstream";
import { WorkTimeout, agent, role, topic } from "@plexus/core";
import { agentTool } from "@plexus/llm";
import type { CallOptions, Mesh } from "@plexus/mesh";
import { startProxy } from "@plexus/testing";
import { END, START, StateGraph, agentNode } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { scaled } from "../support/time.ts";

const meshes = useMeshes();
const PATIENTLY = { timeout: 30_000 };
const job = { input: z.string(), output: z.unknown(), durable: { retry: { first: 1, max: 1 } } };
const Matcher = agent("matcher", { capabilities: { match: job } });
const Desk = agent("desk", { capabilities: { take: job } });

/** Hosts a matcher that fails once after its effect, and returns the effect's idempotency keys. */
async function hostMatcher(mesh: Mesh): Promise<string[]> {
  const keys: string[] = [];
  await mesh.host(Matcher, {
    async match(line, context) {
      await context.effect(["reserve"], (key) => void keys.push(key));
      if (context.attempt === 1) throw new Error("The ledger is restarting.");
      return `${line} matched`;
    },
  });
  return keys;
}

async function inTask(mesh: Mesh, work: (attempt: number) => unknown): Promise<unknown> {
  await mesh.host(Desk, { take: (_, { attempt }) => work(attempt) });
  return (await mesh.submit(Desk, "take", "")).result();
}

async function byNode(mesh: Mesh): Promise<unknown> {
  const node = agentNode(mesh, Matcher, "match", { input: () => "a", output: (out) => ({ out }) });
  const graph = new StateGraph({ out: z.unknown().optional() })
    .addNode("match", node)
    .addEdge(START, "match")
    .addEdge("match", END);
  return (await graph.compile().invoke({})).output?.out;
}

const CALLERS: Record<string, (mesh: Mesh) => unknown> = {
  "a client": (mesh) => mesh.get(Matcher).match("a"),
  "a tool": (mesh) =>
    agentTool(mesh, Matcher, "match").run("a", { signal: new AbortController().signal } as never),
  "a node": byNode,
};

test.for(Object.keys(CALLERS))("in a task, %s retries one child", async (caller) => {
  const mesh = await meshes.join();
  const keys = await hostMatcher(mesh);
  const output = await inTask(mesh, async (attempt) => {
    const matched = await CALLERS[caller]!(mesh);
    if (attempt === 1) throw new Error("The parent fails too.");
    return matched;
  });
  expect([output, keys.length]).toEqual(["a matched", 1]);
});

test("the next host of a parent awaits the child that a lost host has begun", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [mesh, lost] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  const [children, ended] = [[] as string[], Promise.withResolvers<string>()];
  await mesh.host(Matcher, { match: (_, { id }) => (children.push(id), ended.promise) });
  const Brief = agent("desk", {
    capabilities: { take: { ...job, durable: { ackWait: scaled(2_000) } } },
  });
  await lost.host(Brief, { take: (line) => lost.get(Matcher).match(line) });
  const task = await mesh.submit(Brief, "take", "a");
  const { streams } = await jetstreamManager(await meshes.nats());
  const records = async () => (await streams.info(`${meshes.name}-effects`)).state.messages;
  await expect.poll(records, PATIENTLY).toBeGreaterThan(0);
  proxy.hold();
  await mesh.host(Brief, { take: (line) => mesh.get(Matcher).match(line) });
  ended.resolve("matched");
  expect([await task.result(), children.length]).toEqual(["matched", 1]);
  await proxy.heal();
  await lost.close();
});

test("a listener's call is a task", async () => {
  const mesh = await meshes.join();
  const keys = await hostMatcher(mesh);
  const Lines = topic("lines", { schema: z.string(), durable: true });
  const on = { topic: Lines, from: "all", budget: { calls: 10 } } as const;
  const matched: unknown[] = [];
  await mesh.host(agent("clerk", { capabilities: { take: { on } } }), {
    take: async (line) => void matched.push(await mesh.get(Matcher).match(line)),
  });
  await mesh.publish(Lines, "a");
  await expect.poll(() => matched, PATIENTLY).toEqual(["a matched"]);
  expect(keys).toHaveLength(1);
});

test("a call outside such work, and a call by name, are direct", async () => {
  const mesh = await meshes.join();
  await hostMatcher(mesh);
  await expect(mesh.get(Matcher).match("a")).rejects.toThrow("restarting");
  const byName = () => mesh.agents.invoke("matcher", "match", "a").catch(String);
  expect(await inTask(mesh, byName)).toContain("restarting");
});

test("a role that only calls makes a direct call", async () => {
  const roles = [role("desk", { hosts: [Desk], calls: [Matcher] })];
  await using secured = await startSecured(roles, { log: silent });
  const [admin, mesh] = [await secured.join("ops", "admin"), await secured.join("desk", "desk")];
  await hostMatcher(admin);
  await mesh.agents.waitFor(Matcher);
  await mesh.host(Desk, { take: (line) => mesh.get(Matcher).match(line).catch(String) });
  expect(await (await admin.submit(Desk, "take", "a")).result()).toContain("restarting");
});

test("the caller's signal cancels the task, and a timeout only ends the wait", async () => {
  const mesh = await meshes.join();
  const [caller, ended] = [new AbortController(), Promise.withResolvers<void>()];
  const ids = new Map<string, string>();
  await mesh.host(Matcher, {
    match(line, { id }) {
      ids.set(line, id);
      if (line === "aborted") caller.abort();
      return ended.promise;
    },
  });
  const codeOf = (line: string, options: CallOptions) =>
    mesh
      .get(Matcher)
      .match(line, options)
      .catch(({ code }: { code: string }) => code);
  const codes = await inTask(mesh, async () => [
    await codeOf("aborted", { signal: caller.signal }),
    await codeOf("late", { timeout: 1 }),
  ]);
  ended.resolve();
  expect(codes).toEqual(["CANCELED", "TIMEOUT"]);
  await expect.poll(() => ids.size, PATIENTLY).toBe(2);
  expect(await mesh.tasks.get(ids.get("aborted")!).status()).toMatchObject({ state: "canceled" });
  await mesh.tasks.get(ids.get("late")!).result();
});

test("a call with an option that no task has is direct", async () => {
  const mesh = await meshes.join();
  await hostMatcher(mesh);
  const routed = () => mesh.get(Matcher).match("a", { key: "ada" }).catch(String);
  expect(await inTask(mesh, routed)).toContain("restarting");
});

test.for(["client", "tool"])(
  "a retry's %s may give an idempotent capability other input",
  async (by) => {
    const mesh = await meshes.join();
    const Echo = agent("echo", { capabilities: { say: { ...job, idempotent: true } } });
    await mesh.host(Echo, { say: (text) => text });
    const { signal } = new AbortController();
    const byTool = (text: string) => agentTool(mesh, Echo, "say").run(text, { signal } as never);
    const output = await inTask(mesh, async (attempt) => {
      const said = await (by === "tool" ? byTool : mesh.get(Echo).say)(`attempt ${attempt}`);
      if (attempt === 1) throw new Error("The parent fails once.");
      return said;
    });
    expect(output).toBe("attempt 2");
  },
);

test("a task outlasts a tool's default timeout, and a tool waits as long as it states", async () => {
  const mesh = await meshes.join();
  const limit = new WorkTimeout(60_000, () => undefined, 60_000);
  await mesh.host(Matcher, { match: () => limit.leftMs === Infinity });
  const wasPaused = await inTask(mesh, () => limit.around(() => mesh.get(Matcher).match("a")));
  expect([wasPaused, limit.leftMs < Infinity]).toEqual([true, true]);
  limit.clear();

  const Quick = agent("quick", { capabilities: { match: { ...job, timeout: "1m" } } });
  const stated = [{}, { wait: "1d" }, { wait: "1d", timeout: "5m" }] as const;
  const timeouts = stated.map((options) => agentTool(mesh, Quick, "match", options).timeout);
  expect(timeouts).toEqual(["1m", "1d", "5m"]);
});
