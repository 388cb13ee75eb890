import { assistant, conversation } from "@plexus/assistant";
import { agent, entity, memoryBudget } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { startProxy } from "@plexus/testing";
import { END, START, StateGraph, graphContract, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { gate, metric, upTo } from "../../support/mesh.ts";
import { carries, photo } from "../../support/photos.ts";

const assistants = useAssistants();
const { meshes } = assistants;
const LIMIT = 4e6;
const PATIENTLY = { timeout: 30_000 };
const text = "x".repeat(1_200_000);

async function gauge(mesh: Mesh, name: string, use: string): Promise<number> {
  await mesh.metrics.metrics(); // a scrape sets the gauges
  return metric(mesh, `plexus_memory_${name}`, { use });
}
const waiting = (mesh: Mesh, use: string) =>
  expect.poll(() => gauge(mesh, "waiting", use), PATIENTLY);

let before: Readonly<Record<string, { bytes: number }>>;
beforeEach(() => {
  vi.spyOn(memoryBudget, "limit", "get").mockReturnValue(LIMIT);
  before = structuredClone(memoryBudget.uses);
});
afterEach(() => void vi.restoreAllMocks());

/** Earlier files of this worker may have left work behind, so the sums need not be zero. */
const allReleased = () =>
  expect
    .poll(
      () =>
        Object.entries(memoryBudget.uses).filter(([use, { bytes }]) => bytes > before[use]!.bytes),
      PATIENTLY,
    )
    .toEqual([]);

test("a turn waits for room for the files in its history, can be stopped, and leaves a draining host", async () => {
  const viewer = assistant("viewer");
  const first = await assistants.host(viewer);
  const client = await meshes.join();
  const chat = (id: string) => conversation(client, "viewer", id);
  const file = photo(400_000);
  await chat("old").send("Look.", { attachments: [file] }).result;

  using full = memoryBudget.reserve("files", "model", LIMIT);
  const again = chat("old").send("And now?");
  const stopped = chat("new").send("Look.", { attachments: [file] });
  await waiting(first.mesh, "files").toBe(2);
  expect(await chat("plain").send("Hello").result).toMatchObject({ status: "completed" });
  await chat("new").stop();
  expect(await stopped.result).toMatchObject({ status: "stopped" });

  await first.drain();
  const second = await assistants.host(viewer);
  await waiting(second.mesh, "files").toBe(1);
  full[Symbol.dispose]();
  expect(await again.result).toMatchObject({ status: "completed" });
  expect(assistants.provider.calls.map((call) => carries(call, file))).toEqual([true, false, true]);
  await allReleased();
});

test("a stop or a deletion reaches a message that waits for room", async () => {
  const { mesh } = await assistants.host(assistant("viewer"));
  const chat = conversation(mesh, "viewer", "one");
  using full = memoryBudget.reserve("thread", "assistant-viewer.send 0 0 0", LIMIT);

  const stopped = chat.send("Book it.");
  await waiting(mesh, "thread").toBe(1);
  expect(await chat.stop()).toBe(true);
  expect(await stopped.result).toMatchObject({ status: "stopped" });

  const other = conversation(mesh, "viewer", "other");
  const deleted = other.send("Book it.");
  await waiting(mesh, "thread").toBe(1);
  await other.delete();
  await expect(deleted.accepted).rejects.toMatchObject({ code: "CANCELED" });

  expect(assistants.provider.calls).toEqual([]);
  full[Symbol.dispose]();
  expect(await chat.stop()).toBe(false);
  expect(await chat.send("Hello").result).toMatchObject({ status: "completed" });
});

test("a stopped upload stays stopped behind a later message, and on the next owner", async () => {
  const viewer = assistant("viewer");
  const first = await assistants.host(viewer);
  const chat = conversation(await meshes.join(), "viewer", "one");
  using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
  const stopped = chat.send("Look.", { attachments: [photo(900_000)] });
  await waiting(first.mesh, "request").toBe(1);

  expect(await chat.stop()).toBe(true);
  expect(await chat.send("Hello").result).toMatchObject({ status: "completed" });
  await assistants.host(viewer);
  await first.drain();
  full[Symbol.dispose]();

  expect(await stopped.result).toMatchObject({ status: "stopped" });
  expect(assistants.provider.calls).toHaveLength(1);
});

test.each([
  ["drains", true],
  ["drains", false],
  ["is lost", true],
  ["is lost", false],
  ["has just changed", true],
])(
  "an upload does not bring back a deleted conversation whose owner %s (with history: %s)",
  async (owner, hasHistory) => {
    const viewer = assistant("viewer");
    await using toHost = await startProxy({ target: meshes.broker.url });
    await using toSender = await startProxy({ target: meshes.broker.url });
    const first = await assistants.host(viewer, {}, { servers: toHost.url });
    await using _ = first.mesh;
    await using sender = await meshes.join({ servers: toSender.url });
    const chat = conversation(await meshes.join(), "viewer", "one");
    if (hasHistory) await chat.send("A secret.").result;
    using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
    const upload = { id: "photo", attachments: [photo(900_000)] };
    const { accepted } = conversation(sender, "viewer", "one").send("A secret.", upload);
    const outcome = accepted.catch((error: unknown) => error);
    await waiting(first.mesh, "request").toBe(1);

    if (owner !== "has just changed") {
      toSender.hold("toClient"); // the sender misses the first owner's refusal
      await chat.delete();
      await toSender.cut();
    }
    if (owner === "is lost") await toHost.cut();
    else await first.drain();
    await waiting(first.mesh, "request").toBe(0);
    const second = await assistants.host(viewer);
    await toSender.heal();
    if (owner === "has just changed") {
      await waiting(second.mesh, "request").toBe(1);
      await chat.delete();
    }
    expect(await chat.send("Hello").result).toMatchObject({ status: "completed" });
    full[Symbol.dispose]();
    await toHost.heal();

    expect(await outcome).toMatchObject({ code: "CANCELED" });
    expect(await chat.send("Look.", upload).result).toMatchObject({ status: "completed" });
    expect(JSON.stringify(assistants.provider.calls.at(-1)!.messages)).not.toContain("A secret.");
  },
  90_000,
);

test("the id of an upload that a deletion has refused can be used again", async () => {
  const { mesh } = await assistants.host(assistant("viewer"));
  const chat = conversation(mesh, "viewer", "one");
  using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
  const upload = { id: "photo", attachments: [photo(900_000)] };
  const outcome = chat.send("Look.", upload).accepted.catch((error: unknown) => error);
  await waiting(mesh, "request").toBe(1);

  await chat.delete();
  full[Symbol.dispose]();

  expect(await outcome).toMatchObject({ code: "CANCELED" });
  expect(await chat.send("Look.", upload).result).toMatchObject({ status: "completed" });
});

test("tasks with large inputs wait and say why, and those with room get their children's results", async () => {
  const input = z.object({ text: z.string(), depth: z.number() });
  const Reader = agent("reader", {
    capabilities: { read: { input, output: z.number(), durable: true } },
  });
  const mesh = await meshes.join();
  const submit = (depth: number) => mesh.submit(Reader, "read", { text, depth });
  const go = gate();
  let begun = 0;
  const read = async (given: z.infer<typeof input>): Promise<number> => {
    begun++;
    await go.opened;
    return given.depth === 0 ? given.text.length : (await submit(0)).result();
  };
  await mesh.host(Reader, { read }, { taskConcurrency: 3 });

  const tasks = [await submit(1), await submit(1), await submit(1), await submit(1)];
  await waiting(mesh, "task").toBe(2);
  expect(begun).toBeLessThanOrEqual(1);
  await expect
    .poll(async () => JSON.stringify(await tasks[1]!.status()), PATIENTLY)
    .toContain("no memory");
  go.open();

  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(
    tasks.map(() => text.length),
  );
  expect(begun).toBe(8);
  await allReleased();
});

test("a child that does not fit beside its parent waits, and is offered to other hosts", async () => {
  const count = { input: z.string(), output: z.number(), durable: true } as const;
  const Nest = agent("nest", { capabilities: { outer: count, inner: count } });
  const mesh = await meshes.join();
  const outer = async (input: string) => (await mesh.submit(Nest, "inner", input)).result();
  await mesh.host(Nest, { outer, inner: (input) => input.length });
  const container = vi.spyOn(process, "constrainedMemory").mockReturnValue(1);
  const reserve = vi.spyOn(memoryBudget, "reserve");
  const task = await mesh.submit(Nest, "outer", text);
  await waiting(mesh, "task").toBe(1);

  await (await meshes.join()).host(Nest, { outer, inner: (input) => input.length });
  const deliveries = () => reserve.mock.calls.filter(([, queue]) => queue.startsWith("nest.inner"));
  await expect.poll(() => deliveries().length, PATIENTLY).toBeGreaterThan(1);
  container.mockRestore();

  expect(await task.result()).toBe(text.length);
  await allReleased();
});

test("a child that does not fit beside its parent on the only host is refused", async () => {
  const count = { input: z.string(), output: z.number(), durable: true } as const;
  const Nest = agent("nest", { capabilities: { outer: count, inner: count } });
  const mesh = await meshes.join();
  const outer = async (input: string) => (await mesh.submit(Nest, "inner", input)).result();
  await mesh.host(Nest, { outer, inner: (input) => input.length });
  vi.spyOn(process, "constrainedMemory").mockReturnValue(1);

  const task = await mesh.submit(Nest, "outer", text);

  await expect(task.result()).rejects.toThrow(/nest.inner do not fit/);
  await allReleased();
}, 90_000);

test("a child that fits on none of several hosts is refused", async () => {
  const count = { input: z.string(), output: z.number(), durable: true } as const;
  const Nest = agent("nest", { capabilities: { outer: count, inner: count } });
  const [mesh, other] = [await meshes.join(), await meshes.join()];
  const outer = async (input: string) => (await mesh.submit(Nest, "inner", input)).result();
  // A host offers a stuck task every ten seconds, so the offers would take minutes.
  const every = setInterval;
  vi.spyOn(globalThis, "setInterval").mockImplementation((tick, ms) =>
    every(tick, ms === 10_000 ? 100 : ms),
  );
  for (const host of [mesh, other]) await host.host(Nest, { outer, inner: () => 0 });
  vi.spyOn(process, "constrainedMemory").mockReturnValue(1);

  const task = await mesh.submit(Nest, "outer", text);

  await expect(task.result()).rejects.toThrow(/nest.inner do not fit/);
  await allReleased();
}, 90_000);

test.each([
  ["thread", "short"],
  ["request", text],
] as const)("a cancel reaches an invoke that waits for the room of its %s", async (use, note) => {
  const mesh = await meshes.join();
  const book = vi.fn<() => object>(() => ({}));
  const graph = new StateGraph({ note: z.string() }, { name: "trip" })
    .addNode("book", book)
    .addEdge(START, "book")
    .addEdge("book", END)
    .compile();
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);
  const queue = `${graphContract("trip").name}.invoke 0${use === "thread" ? " " : ""}`;
  using full = memoryBudget.reserve(use, queue, LIMIT);
  const outcome = remote.invoke({ note }, { thread: "one" }).catch((error: unknown) => error);
  await waiting(mesh, use).toBe(1);

  expect(await remote.cancel("other")).toBe(false);
  expect(await remote.cancel("one")).toBe(true);

  expect(await outcome).toMatchObject({ code: "CANCELED" });
  expect(book).not.toHaveBeenCalled();
  full[Symbol.dispose]();
  expect(await remote.invoke({ note }, { thread: "one" })).toMatchObject({ status: "completed" });
  await allReleased();
});

test("a parent's cancel reaches its child's upload, and spares another one on that thread", async () => {
  const mesh = await meshes.join();
  const booked: string[] = [];
  const graph = new StateGraph({ note: z.string(), by: z.string() }, { name: "trip" })
    .addNode("book", ({ by }) => (booked.push(by), { note: "" }))
    .addEdge(START, "book")
    .addEdge("book", END)
    .compile();
  const invoke = (by: string, cancelWithParent: boolean) =>
    remoteGraph(mesh, graph).invoke({ note: text, by }, { thread: "one", cancelWithParent });
  let child: Promise<unknown> | undefined;
  const parent = new StateGraph({}, { name: "holiday" })
    .addNode("plan", async () => {
      await (child = invoke("child", true).catch((error: unknown) => error));
      return {};
    })
    .addEdge(START, "plan")
    .addEdge("plan", END)
    .compile();
  await hostGraph(mesh, graph);
  await hostGraph(mesh, parent);
  using full = memoryBudget.reserve("request", `${graphContract("trip").name}.invoke 0`, LIMIT);
  using below = memoryBudget.reserve("request", `${graphContract("trip").name}.invoke 1`, LIMIT);
  const holiday = remoteGraph(mesh, parent);
  const ended = holiday.invoke({}, { thread: "one" }).catch(() => undefined);
  await waiting(mesh, "request").toBe(1);
  const other = invoke("other", false);
  await waiting(mesh, "request").toBe(2);

  await holiday.cancel("one");
  const cancels = { agent: graphContract("trip").name, capability: "cancel" };
  await expect
    .poll(() => metric(mesh, "plexus_requests_total", cancels), PATIENTLY)
    .toBeGreaterThan(0);
  below[Symbol.dispose]();
  expect(await child).toMatchObject({ code: "CANCELED" });
  full[Symbol.dispose]();

  await Promise.all([other, ended]);
  expect(booked).toEqual(["other"]);
  await allReleased();
});

test("runs with large inputs wait, also for runs of their own graph", async () => {
  const mesh = await meshes.join();
  const go = gate();
  let begun = 0;
  const graph = new StateGraph({ text: z.string(), parent: z.boolean() }, { name: "digest" })
    .addNode("digest", async ({ parent }) => {
      begun++;
      await go.opened;
      if (parent) await remoteGraph(mesh, "digest").invoke({ text, parent: false });
      return { text: text.slice(0, 100_000) };
    })
    .addEdge(START, "digest")
    .addEdge("digest", END)
    .compile();
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);

  const runs = [remote.invoke({ text, parent: true })];
  await expect.poll(() => begun, PATIENTLY).toBe(1);
  runs.push(...upTo(3).map(() => remote.invoke({ text, parent: true })));
  await waiting(mesh, "request").toBeGreaterThanOrEqual(2);
  const late = remote.invoke({ text: "", parent: false }, { timeout: 300 });
  await expect(late).rejects.toThrow(/no memory|did not answer/);
  expect(begun).toBe(1);
  go.open();

  expect((await Promise.all(runs)).map(({ status }) => status)).toEqual(
    runs.map(() => "completed"),
  );
  await allReleased();
});

test("an owner drops idle keys whose states do not fit, and loads them again", async () => {
  const Notes = entity("notes", {
    partitions: 1,
    state: z.string(),
    initial: "",
    events: { padded: z.number() },
    fold: { padded: (state, length) => state + "x".repeat(length) },
    commands: { pad: { input: z.number(), output: z.number() } },
  });
  const mesh = await meshes.join();
  await mesh.host(Notes, {
    pad(length, context) {
      const earlier = context.state.length;
      context.emit("padded", length);
      return earlier;
    },
  });
  const pad = (length: number) =>
    Promise.all(upTo(10).map((key) => mesh.get(Notes, `${key}`).pad(length)));

  await pad(500_000);
  expect(await gauge(mesh, "reserved_bytes", "cache")).toBeLessThan(LIMIT / 3);
  expect(await metric(mesh, "plexus_entity_keys_active")).toBeLessThanOrEqual(2);
  expect(await pad(1)).toEqual(upTo(10).map(() => 500_000));
});

test("a large command keeps its place beyond its first deadline while its caller extends that", async () => {
  const Scale = entity("scale", {
    partitions: 1,
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands: { weigh: { input: z.string(), output: z.number() } },
  });
  const mesh = await meshes.join();
  await mesh.host(Scale, { weigh: (input) => input.length });
  const scale = mesh.get(Scale, "one");
  await scale.weigh("");
  using full = memoryBudget.reserve("request", "scale.weigh 0", LIMIT);

  const patient = scale.weigh(text, { timeout: 5_000, onPull: () => 30_000 });
  await expect(scale.weigh(text, { timeout: 5_500 })).rejects.toMatchObject({ code: "TIMEOUT" });
  await waiting(mesh, "request").toBe(1);
  full[Symbol.dispose]();

  expect(await patient).toBe(text.length);
  await allReleased();
});

test("turns that fill the budget get the answers of their colleagues", async () => {
  assistants.provider.always((request) =>
    lastOf(request) === "Ask."
      ? { kind: "reply", toolCalls: [{ name: "ask_clerk", input: { message: "Hello" } }] }
      : { kind: "reply", text: "Done." },
  );
  const clerk = assistant("clerk");
  await assistants.host(clerk);
  const { mesh } = await assistants.host(assistant("lead", { tools: [clerk] }));
  using full = memoryBudget.take("thread", LIMIT);

  const turns = upTo(3).map((id) => conversation(mesh, "lead", `${id}`).send("Ask."));

  for (const turn of turns) expect(await turn.result).toMatchObject({ status: "completed" });
  expect(assistants.provider.calls).toHaveLength(9);
  full[Symbol.dispose]();
  await allReleased();
});

test("an agent that is named like an assistant passes a large input on", async () => {
  const weigh = { input: z.string(), output: z.number() };
  const Desk = agent("assistant-desk", { capabilities: { ask: weigh, weigh } });
  const mesh = await meshes.join();
  const client = await meshes.join();
  await mesh.host(Desk, {
    ask: (input) => client.get(Desk).weigh(input),
    weigh: (input) => input.length,
  });
  await client.agents.waitFor(Desk);

  expect(await client.get(Desk).ask(text)).toBe(text.length);
  await allReleased();
});

test("a halt that lets running tasks finish returns those that wait for room", async () => {
  const Sorter = agent("sorter", {
    capabilities: { sort: { input: z.string(), output: z.number(), durable: true } },
  });
  const mesh = await meshes.join();
  await mesh.host(Sorter, { sort: (input) => input.length });
  using full = memoryBudget.reserve("task", "sorter.sort 0", LIMIT);
  const task = await mesh.submit(Sorter, "sort", text);
  await waiting(mesh, "task").toBe(1);

  await mesh.halt(Sorter, { finish: true });
  await waiting(mesh, "task").toBe(0);
  full[Symbol.dispose]();
  await mesh.resume(Sorter);

  expect(await task.result()).toBe(text.length);
  await allReleased();
});

test("a key that does not fit stays while it has the unrecorded outcome of its former owner", async () => {
  const Archive = entity("archive", {
    partitions: 1,
    state: z.string(),
    initial: "",
    events: { padded: z.number() },
    fold: { padded: (_state, length) => "x".repeat(length) },
    commands: { pad: { input: z.number(), output: z.number() } },
  });
  const go = gate();
  let begun = 0;
  const host = (mesh: Mesh) =>
    mesh.host(Archive, {
      async pad(length, context) {
        begun++;
        if (length > 0) context.emit("padded", length);
        else await go.opened;
        return begun;
      },
    });
  const former = await host(await meshes.join());
  const next = await meshes.join();
  const keys = async () => {
    await next.metrics.metrics();
    return metric(next, "plexus_entity_keys_active");
  };
  await next.get(Archive, "one").pad(LIMIT);
  const slow = next.get(Archive, "one").pad(0, { timeout: 60_000 });
  await expect.poll(() => begun, PATIENTLY).toBe(2);
  await host(next);
  const drained = former.drain();
  await expect.poll(keys, PATIENTLY).toBe(1);

  go.open();
  await drained;

  expect(await slow).toBe(2);
  expect(await next.get(Archive, "one").pad(0)).toBe(3);
  expect(await keys()).toBe(1);
});
