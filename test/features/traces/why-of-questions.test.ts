import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, role, topic } from "@plexus/core";
import { explain } from "@plexus/gateway/why";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { startProxy } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { moveQueued } from "../../../packages/mesh/src/durable/tasks/requeue.ts";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { fired, gate, inTurn, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { scaled } from "../../support/time.ts";

const meshes = useMeshes();
const durable = { retry: { attempts: 2, first: 1, max: 1 }, ackWait: scaled(10_000) } as const;
const Desk = agent("desk", {
  capabilities: { run: { input: z.void(), output: z.unknown(), durable } },
});
const OTHERS = 100;

/** Fills the inbox with other questions, and starts a task. */
async function start(run: (mesh: Mesh, context: TaskContext) => unknown) {
  const mesh = await meshes.join();
  await Promise.all(upTo(OTHERS).map((n) => mesh.questions.post(`Other ${n}?`, { key: `${n}` })));
  await mesh.host(Desk, { run: (_, context) => run(mesh, context) });
  return { mesh, task: await mesh.submit(Desk, "run", undefined) };
}

/** Runs `work` on a new connection, and counts its own reads, by default of the inbox. Hosts read the same streams meanwhile. */
async function counted<T>(
  work: (mesh: Mesh) => Promise<T>,
  subject = `$JS.API.STREAM.MSG.GET.KV_${meshes.name}-+questions`,
) {
  const [mesh, nats] = [await meshes.join({ inboxPrefix: "_COUNTED" }), await meshes.nats()];
  let reads = 0;
  nats.subscribe(subject, {
    callback: (_, { reply }) => void (reply?.startsWith("_COUNTED.") && reads++),
  });
  await nats.flush();
  const result = await work(mesh);
  await nats.flush();
  return { result, reads };
}

async function why(id: string) {
  const { result, reads } = await counted((mesh) => explain(mesh, id));
  const facts = result.parts.flatMap((part) => part.facts);
  const asked = facts.flatMap(({ text }) => /The question: (.*)/.exec(text)?.[1] ?? []);
  return { asked: asked.toSorted(), isWholeInbox: reads > OTHERS / 4 };
}

const post = (mesh: Mesh, text: string) => mesh.questions.post(text, { key: text });

describe("why reads only the questions of a task", () => {
  test("that has asked none", async () => {
    const { task } = await start(() => null);
    await task.result();
    expect(await why(task.id)).toEqual({ asked: [], isWholeInbox: false });
  });

  test("that has posted one in each attempt, and is a dead letter", async () => {
    const { task } = await start(async (mesh, context) => {
      await post(mesh, `Attempt ${context.attempt}?`);
      throw new Error("A bug.");
    });
    await expect(task.result()).rejects.toThrow("A bug.");
    const asked = ["Attempt 1?", "Attempt 2?"];
    expect(await why(task.id)).toEqual({ asked, isWholeInbox: false });
  });

  test("that is waiting for an answer", async () => {
    const { task } = await start((mesh) => mesh.questions.ask("Refund?", { key: "refund" }));
    await expect.poll(async () => (await task.status()).state).toBe("input_required");
    expect(await why(task.id)).toEqual({ asked: ["Refund?"], isWholeInbox: false });
    await task.cancel();
  });

  test("that is postponed", async () => {
    const { task } = await start(async (mesh) => {
      await post(mesh, "Later?");
      throw new MeshError("OVERLOADED", "Busy.", { details: { retryAfterMs: 60_000 } });
    });
    await expect.poll(async () => (await task.status()).dueAt).toBeDefined();
    expect(await why(task.id)).toEqual({ asked: ["Later?"], isWholeInbox: false });
  });

  test.each([
    { end: "its result", fails: 0 },
    { end: "an attempt that is retried", fails: 1 },
    { end: "its dead letter", fails: 2 },
  ])("whose code has posted one after $end", async ({ fails }) => {
    const [ended, posted] = [gate(), Promise.withResolvers<unknown>()];
    const { task } = await start((mesh, { attempt }) => {
      if (attempt === Math.max(1, fails))
        posted.resolve(ended.opened.then(() => post(mesh, "Afterwards?")));
      if (attempt <= fails) throw new Error("A bug.");
    });
    await Promise.allSettled([task.result()]);
    ended.open();
    await posted.promise;
    expect(await why(task.id)).toEqual({ asked: ["Afterwards?"], isWholeInbox: false });
  });

  test("that executes a graph whose node posts one", async () => {
    const { task } = await start((mesh) =>
      new StateGraph({ done: z.boolean() })
        .addNode("ask", async () => void (await post(mesh, "From a node?")))
        .addEdge(START, "ask")
        .addEdge("ask", END)
        .compile()
        .invoke({ done: false }),
    );
    await task.result();
    expect(await why(task.id)).toEqual({ asked: ["From a node?"], isWholeInbox: false });
  });
});

describe("why reads the whole inbox, and misses no question, for a task", () => {
  test("that has asked many", async () => {
    const asked = upTo(40).map((n) => `Item ${n + 10}?`);
    const { task } = await start((mesh) => inTurn(asked, (text) => post(mesh, text)));
    await task.result();
    expect(await why(task.id)).toEqual({ asked, isWholeInbox: true });
  });

  test("that has not awaited its post", async () => {
    const options = { key: "late", tenant: "acme" };
    const { mesh, task } = await start(({ questions }) => void questions.post("Late?", options));
    await task.result();
    const own = async () => (await mesh.questions.list({ task: task.id })).questions;
    await expect.poll(own).toHaveLength(1);
    expect((await why(task.id)).asked).toEqual(["Late?"]);
  });

  test("that was retried as a dead letter", async () => {
    let runs = 0;
    const { mesh, task } = await start(async (own) => {
      await post(own, `Run ${++runs}?`);
      if (runs === 1) throw new MeshError("INVALID_INPUT", "No.");
    });
    await expect(task.result()).rejects.toThrow("No.");
    await mesh.tasks.deadLetters.retry(task.id);
    await expect.poll(async () => (await task.status()).state).toBe("completed");
    expect((await why(task.id)).asked).toEqual(["Run 1?", "Run 2?"]);
  });

  test.each(["completed", "working"])("that two hosts have run, and that is %s", async (state) => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    const [first, second] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
    const Quick = agent("quick", {
      capabilities: {
        run: { input: z.void(), output: z.string(), durable: { ackWait: scaled(1_000) } },
      },
    });
    const [began, posted, ended] = [gate(), gate(), gate()];
    await first.host(Quick, { run: () => (began.open(), ended.opened.then(() => "first")) });
    const task = await second.submit(Quick, "run", undefined);
    await began.opened;
    await proxy.cut();
    const run = async (_: void, { signal }: TaskContext) => {
      await post(second, "Twice?");
      posted.open();
      throw await fired(signal);
    };
    const hosted = await second.host(Quick, { run }, { drainTimeout: 1 });
    await posted.opened;
    await hosted.drain();
    if (state === "completed") ended.open();
    await proxy.heal();
    await expect.poll(async () => (await task.status()).state).toBe(state);
    expect((await why(task.id)).asked).toEqual(["Twice?"]);
    ended.open();
    expect(await task.result()).toBe("first");
    await first.close();
  });

  test.each([
    { next: "is delivered again", isMoved: false },
    { next: "is moved to another queue", isMoved: true },
  ])("that has stored nothing in its first execution, and $next", async ({ isMoved }) => {
    const [first, second] = [await meshes.join(), await meshes.join()];
    const posted = Promise.withResolvers<unknown>();
    const run = async (_: void, { signal }: TaskContext) => {
      posted.resolve(await post(first, "Before the deploy?"));
      throw await fired(signal);
    };
    const hosted = await first.host(Desk, { run }, { drainTimeout: 1 });
    const task = await second.submit(Desk, "run", undefined);
    await posted.promise;
    await hosted.drain();
    if (isMoved) {
      const services = sessionOf(second).tasks.services("desk");
      const queued = (await services.store.queued(task.id))!;
      await moveQueued(services, queued, queued.subject.replace(".normal.", ".high."));
    }
    await second.host(Desk, { run: () => null });
    await task.result();
    expect((await why(task.id)).asked).toEqual(["Before the deploy?"]);
  });
});

test("a secured task lists its shards, although its host rechecks every task", async () => {
  const roles = [role("desk", { hosts: [Desk], submits: [Desk] })];
  await using secured = await startSecured(roles, { log: silent });
  const mesh = await secured.join("desk", "desk");
  await mesh.host(Desk, { run: () => null });
  const task = await mesh.submit(Desk, "run", undefined);
  await task.result();
  const result = await sessionOf(mesh).tasks.services("desk").store.result(task.id);
  expect(result!.header("Plexus-Shards")).toBe("-");
});

test("why does not create the inbox", async () => {
  const mesh = await meshes.join();
  await mesh.host(Desk, { run: () => null });
  const task = await mesh.submit(Desk, "run", undefined);
  await task.result();
  expect((await explain(await meshes.join(), task.id)).state).toBe("completed");
  const { streams } = await jetstreamManager(await meshes.nats());
  expect(await Array.fromAsync(streams.names())).not.toContain(`KV_${meshes.name}-+questions`);
});

test("why of an event's task reads no thread of a graph", async () => {
  const mesh = await meshes.join();
  const graph = new StateGraph({ n: z.number() }, { name: "job" }).addEdge(START, END).compile();
  await hostGraph(mesh, graph);
  await inTurn(upTo(3), (n) => remoteGraph(mesh, graph).invoke({ n }, { thread: `t${n}` }));
  const Orders = topic("orders", { schema: z.string(), durable: true });
  await mesh.host(agent("packer", { capabilities: { pack: { on: Orders } } }), { pack() {} });
  await mesh.publish(Orders, "lamp");
  await expect.poll(() => mesh.tasks.list({ state: "completed" })).toHaveLength(1);
  const [task] = await mesh.tasks.list({ state: "completed" });
  const pages = `$JS.API.DIRECT.GET.${meshes.name}-journal`;
  const { result, reads } = await counted((reader) => explain(reader, task!.id), pages);
  expect([result.state, reads]).toEqual(["completed", 0]);
});

test("a new process answers a question, and posts one for a tenant, without reading the others", async () => {
  const { mesh, task } = await start(() => null);
  await task.result();
  const { id } = await post(mesh, "Ship?");
  const answering = await counted(({ questions }) => questions.answer(id, true));
  const options = { key: "Ship?", tenant: "acme" };
  const posting = await counted(({ questions }) => questions.post("Ship?", options));
  expect([answering.result.state, posting.result.id]).toEqual(["answered", id]);
  expect(Math.min(answering.reads, posting.reads)).toBeGreaterThan(0);
  expect(Math.max(answering.reads, posting.reads)).toBeLessThan(10);
});
