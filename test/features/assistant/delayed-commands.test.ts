import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assistant, conversation } from "@plexus/assistant";
import { assistantContract, mapConcurrently, memoryBudget, raceSignal, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { scriptedModel, startBroker, startProxy } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { AdmissionQueue } from "../../../packages/mesh/src/data/partitions/admission-queue.ts";
import { backUpMesh } from "../../../packages/mesh/src/transport/backup/back-up.ts";
import { restoreMesh } from "../../../packages/mesh/src/transport/backup/restore.ts";
import { eraseMesh } from "../../../packages/mesh/src/transport/streams/erase-mesh.ts";
import { useAssistants } from "../../support/assistants.ts";
import { gate, metric, silent, upTo } from "../../support/mesh.ts";
import { photo } from "../../support/photos.ts";
import { sized } from "../../support/size.ts";

const assistants = useAssistants();
const { meshes } = assistants;
const LIMIT = 4e6;

beforeEach(() => void vi.spyOn(memoryBudget, "limit", "get").mockReturnValue(LIMIT));
afterEach(() => void vi.restoreAllMocks());

const ALL_CASES = (["request", "thread"] as const).flatMap((use) =>
  ["drain", "loss"].flatMap((change) => ["before", "after"].map((when) => ({ use, change, when }))),
);
/** The short run has each pair of values once. */
const CASES = sized(
  ALL_CASES.filter((_, at) => [0, 3, 5, 6].includes(at)),
  ALL_CASES,
);
type Case = (typeof CASES)[number];

const waiting = (use: Case["use"]) =>
  expect.poll(() => memoryBudget.uses[use].waiting, { timeout: 30_000 });

interface Steps {
  readonly queue: string;
  host(servers: string): Promise<{ mesh: Mesh; drain(): Promise<unknown> }>;
  send(mesh: Mesh): Promise<unknown>;
  end(): Promise<unknown>;
}

/** Ends a command that waits for memory, and changes its owner. The sender is away for both, and then resends the command. */
async function outcomeOf({ use, change, when }: Case, steps: Steps): Promise<unknown> {
  await using toHost = await startProxy({ target: meshes.broker.url });
  await using toSender = await startProxy({ target: meshes.broker.url });
  const first = await steps.host(toHost.url);
  await using _ = first.mesh;
  await using sender = await meshes.join({ servers: toSender.url });
  using full = memoryBudget.reserve(use, steps.queue, LIMIT, { leaf: steps.queue === "other" });
  const nats = await meshes.nats();
  const writes = nats.subscribe(`${meshes.name}.log.*.*.=o.w`, { max: 1 });
  await nats.flush();
  const outcome = steps.send(sender).catch((error: unknown) => error);
  await waiting(use).toBe(1);
  // An owner that is lost before its write reaches the broker has in effect never received the command.
  await expect.poll(() => writes.getReceived()).toBe(1);
  await toSender.cut();

  if (when === "before") await steps.end();
  await (change === "loss" ? toHost.cut() : first.drain());
  await steps.host(meshes.broker.url);
  if (when === "after") await steps.end();
  full[Symbol.dispose]();
  await Promise.all([toSender.heal(), toHost.heal()]);
  return await outcome;
}

function trip() {
  const book = vi.fn<() => object>(() => ({}));
  const graph = new StateGraph({ note: z.string() }, { name: "trip" })
    .addNode("book", book)
    .addEdge(START, "book")
    .addEdge("book", END)
    .compile();
  return { book, graph };
}

function message({ use }: Case) {
  const options = { id: "first", attachments: use === "request" ? [photo(900_000)] : [] };
  return {
    queue: use === "request" ? "other" : "assistant-viewer.send 0 0 0",
    host: (servers: string) => assistants.host(assistant("viewer"), {}, { servers }),
    send: (mesh: Mesh) => conversation(mesh, "viewer", "one").send("Book it.", options).result,
  };
}

test.each(CASES)(
  "a stop $when the owner's $change ends a message that waits for the room of its $use",
  async (one) => {
    const chat = conversation(await meshes.join(), "viewer", "one");
    const end = async () => expect(await chat.stop()).toBe(true);

    expect(await outcomeOf(one, { ...message(one), end })).toMatchObject({ status: "stopped" });

    expect(assistants.provider.calls).toEqual([]);
    expect(await chat.stop()).toBe(false);
    expect(await chat.send("Hello").result).toMatchObject({ status: "completed" });
  },
  90_000,
);

test.each(CASES)(
  "a deletion $when the owner's $change refuses a message that waits for the room of its $use",
  async (one) => {
    const [mesh, steps] = [await meshes.join(), message(one)];
    const end = () => conversation(mesh, "viewer", "one").delete();

    expect(await outcomeOf(one, { ...steps, end })).toMatchObject({ code: "CANCELED" });

    expect(assistants.provider.calls).toEqual([]);
    expect(await steps.send(mesh)).toMatchObject({ status: "completed" });
  },
  90_000,
);

test.each(CASES)(
  "a cancel $when the owner's $change refuses an invoke that waits for the room of its $use",
  async (one) => {
    const { book, graph } = trip();
    const other = await meshes.join();
    const note = "x".repeat(one.use === "request" ? 1_200_000 : 1);
    const steps: Steps = {
      queue: `workflow-trip.invoke 0${one.use === "thread" ? " " : ""}`,
      async host(servers) {
        const mesh = await meshes.join({ servers });
        const hosted = await hostGraph(mesh, graph);
        return { mesh, drain: () => hosted.drain() };
      },
      send: (mesh) => remoteGraph(mesh, graph).invoke({ note }, { thread: "one", id: "first" }),
      end: async () => expect(await remoteGraph(other, graph).cancel("one")).toBe(true),
    };

    expect(await outcomeOf(one, steps)).toMatchObject({ code: "CANCELED" });

    expect(book).not.toHaveBeenCalled();
    expect(await remoteGraph(other, graph).cancel("one")).toBe(false);
    expect(await steps.send(other)).toMatchObject({ status: "completed" });
  },
  90_000,
);

test("the next owner knows many delayed messages, also after a prune", async () => {
  await using toSender = await startProxy({ target: meshes.broker.url });
  await using sender = await meshes.join({ servers: toSender.url });
  const first = await assistants.host(assistant("viewer"));
  using full = memoryBudget.reserve("thread", "assistant-viewer.send 0 0 0", LIMIT);
  const results = [];
  for (const n of upTo(40)) {
    results.push(conversation(sender, "viewer", "one").send(`Book ${n}.`).result);
    await waiting("thread").toBe(n + 1);
  }
  await toSender.cut();
  await first.drain();
  await first.mesh.prune({ conversations: "1d" });

  const { mesh } = await assistants.host(assistant("viewer"));
  expect(await conversation(mesh, "viewer", "one").stop()).toBe(true);
  full[Symbol.dispose]();
  await toSender.heal();

  await Promise.all(results);
  expect(assistants.provider.calls).toEqual([]);
}, 90_000);

test.each([
  ["stop", { status: "stopped" }],
  ["delete", { code: "CANCELED" }],
] as const)(
  "%s reaches an upload that began while a draining host finished its tool",
  async (end, expected) => {
    const [begun, done] = [gate(), gate()];
    onTestFinished(() => done.open());
    const run = () => (begun.open(), done.opened);
    const viewer = assistant("viewer", {
      model: scriptedModel([{ toolCalls: [{ name: "look", input: {} }] }, "Done.", "Booked."]),
      tools: [tool("look", { description: "Looks", input: z.object({}), run })],
      context: z.string(),
    });
    await using toSender = await startProxy({ target: meshes.broker.url });
    await using sender = await meshes.join({ servers: toSender.url });
    const first = await assistants.host(viewer);
    const chat = conversation(await meshes.join(), "viewer", "one");
    const turn = chat.send("Look.", { context: "" }).result.catch(() => undefined);
    await begun.opened;
    await assistants.host(viewer);
    const drained = first.drain();
    await sleep(2_000); // the partition moves, and the turn stays
    using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
    const outcome = conversation(sender, "viewer", "one")
      .send("Book it.", { context: "", attachments: [photo(900_000)] })
      .result.catch((error: unknown) => error);
    await waiting("request").toBe(1);
    await toSender.cut();

    if (end === "delete") await chat.delete();
    done.open();
    await Promise.all([turn, drained]);
    if (end === "stop") await chat.stop();
    full[Symbol.dispose]();
    await toSender.heal();

    expect(await outcome).toMatchObject(expected);
  },
  90_000,
);

test("the bytes stored for delayed messages grow in proportion to their number", async () => {
  await assistants.host(assistant("viewer"));
  const [chat, nats] = [conversation(await meshes.join(), "viewer", "one"), await meshes.nats()];
  using full = memoryBudget.reserve("thread", "assistant-viewer.send 0 0 0", LIMIT);
  const writes = nats.subscribe(`${meshes.name}.log.*.*.=o.w`)[Symbol.asyncIterator]();
  await nats.flush();
  const [sizes, sent] = [[] as number[], [] as Promise<unknown>[]];
  for (const n of upTo(300)) {
    sent.push(chat.send(`Book ${n}.`).result.catch(() => undefined));
    sizes.push((await writes.next()).value.data.length);
  }
  await chat.delete();
  full[Symbol.dispose]();
  await Promise.all(sent);

  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(2 * sizes.length * sizes[0]!);
}, 90_000);

/** Makes new turns and runs wait for the processor. */
function saturate() {
  const relieved = gate();
  const enter = vi.spyOn(AdmissionQueue.prototype, "enter");
  enter.mockImplementation((signal) => raceSignal(relieved.opened, signal));
  const entered = () => expect.poll(() => enter.mock.calls, { timeout: 30_000 }).toHaveLength(1);
  return { relieve: () => relieved.open(), entered };
}

test.each([
  ["stop", { status: "stopped" }],
  ["delete", { code: "CANCELED" }],
] as const)(
  "%s at the next owner reaches a message that waited for the processor",
  async (end, expected) => {
    await using toSender = await startProxy({ target: meshes.broker.url });
    await using sender = await meshes.join({ servers: toSender.url });
    const first = await assistants.host(assistant("viewer"));
    const { entered, relieve } = saturate();
    const { result } = conversation(sender, "viewer", "one").send("Book it.");
    const outcome = result.catch((error: unknown) => error);
    await entered();
    await toSender.cut();
    await first.drain();

    const { mesh } = await assistants.host(assistant("viewer"));
    await conversation(mesh, "viewer", "one")[end]();
    relieve();
    await toSender.heal();

    expect(await outcome).toMatchObject(expected);
  },
  90_000,
);

test("the id of an invoke that was canceled while it waited for the processor is free again", async () => {
  const [mesh, { book, graph }] = [await meshes.join(), trip()];
  await hostGraph(mesh, graph);
  const [remote, { entered, relieve }] = [remoteGraph(mesh, graph), saturate()];
  const invoke = () =>
    remote.invoke({ note: "" }, { thread: "one", id: "first" }).catch((error: unknown) => error);
  const first = invoke();
  await entered();
  expect(await remote.cancel("one")).toBe(true);
  expect(await first).toMatchObject({ code: "CANCELED" });

  const second = invoke();
  await sleep(500); // the call reaches the owner
  relieve();

  expect(await second).toMatchObject({ status: "completed" });
  expect(book).toHaveBeenCalledOnce();
}, 90_000);

const PATIENT = { timeout: 30_000 };
const ENDS = [
  { end: "stop", expected: { status: "stopped" } },
  { end: "delete", expected: { code: "CANCELED" } },
] as const;
const settled = (work: Promise<unknown>) => work.catch((error: unknown) => error);

/** All that the journal holds of the assistant, as text. */
async function journalOf(mesh: Mesh): Promise<string> {
  const { js, stream } = (await mesh.threads(assistantContract("viewer")).journal()).records;
  const messages = await js.page(stream, `${meshes.name}.log.>`, 1, 1_000);
  return Buffer.concat(messages.map(({ data }) => data)).toString();
}

test.each(["stays", "changes"])(
  "a deletion leaves no id of a delayed message and still refuses it, if the owner %s",
  async (owner) => {
    await using toSender = await startProxy({ target: meshes.broker.url });
    await using sender = await meshes.join({ servers: toSender.url });
    const { mesh, drain } = await assistants.host(assistant("viewer"));
    const send = (id: string) =>
      conversation(sender, "viewer", "one").send("Look.", { id, attachments: [photo(900_000)] });
    await send("private-answered").result;
    using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
    const outcome = settled(send("private-refused").result);
    await expect.poll(() => journalOf(mesh)).toContain("private-refused");
    await toSender.cut();

    await conversation(mesh, "viewer", "one").delete();
    if (owner === "changes") await drain().then(() => assistants.host(assistant("viewer")));

    await expect.poll(async () => (await journalOf(mesh)).match(/private-/g), PATIENT).toBeNull();
    full[Symbol.dispose]();
    await toSender.heal();
    expect(await outcome).toMatchObject({ code: "CANCELED" });
  },
);

test.each(
  ENDS.flatMap(({ end, expected }) =>
    ["a text", "uploads", "no host"].map((has) => ({ end, expected, has })),
  ),
)(
  "$end ends the messages that its own client is still sending, with $has",
  async ({ end, expected, has }) => {
    // A short text does not wait for memory, so its turn could reach the model before the end reaches the host.
    const hasEnded = Promise.withResolvers<string>();
    const options = has === "a text" ? { instructions: () => hasEnded.promise } : {};
    if (has !== "no host") await assistants.host(assistant("viewer", options));
    const mesh = await meshes.join();
    const chat = (id = "one") => conversation(mesh, "viewer", id);
    const attachments = has === "a text" ? [] : [photo(900_000)];
    using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
    // A stop that finds the first turn running leaves the message behind it alone.
    const count = end === "stop" && has === "a text" ? 1 : 2;
    const sent = upTo(count).map(() => settled(chat().send("Book it.", { attachments }).result));

    const [other, ended] = [chat("two").stop(), chat()[end]()];
    if (has === "no host") await assistants.host(assistant("viewer"));
    await ended;
    hasEnded.resolve("Help.");
    full[Symbol.dispose]();

    expect(await Promise.all(sent)).toMatchObject(sent.map(() => expected));
    expect(assistants.provider.calls).toEqual([]);
    expect([await other, await chat().stop()]).toEqual([false, false]);
    expect(await chat().send("Hello").result).toMatchObject({ status: "completed" });
  },
);

test("a stop ends its own client's edit or regeneration, and no later edit under that id", async () => {
  const chat = conversation((await assistants.host(assistant("viewer"))).mesh, "viewer", "one");
  const edit = (text: string) => chat.send(text, { id: "first", replaces: "first" });
  await chat.send("Lyon", { id: "first" }).result;

  for (const begin of [() => chat.regenerate(), () => edit("Oslo")])
    expect(await Promise.all([begin().result, chat.stop()])).toMatchObject([
      { status: "stopped" },
      true,
    ]);

  expect(await edit("Rome").result).toMatchObject({ status: "completed" });
});

test.each(["request", "thread"] as const)(
  "nothing is left to stop once a sender has given up waiting for the room of its %s",
  async (use) => {
    const chat = conversation((await assistants.host(assistant("viewer"))).mesh, "viewer", "one");
    const queue = use === "request" ? "other" : "assistant-viewer.send 0 0 0";
    using _ = memoryBudget.reserve(use, queue, LIMIT, { leaf: use === "request" });
    const patience = new AbortController();
    chat.send("Book it.", { attachments: [photo(900_000)], signal: patience.signal });
    await waiting(use).toBe(1);
    patience.abort();
    await waiting(use).toBe(0);

    expect(await chat.stop()).toBe(false);
  },
);

test("a cancel reaches a queued invoke whose caller has given up waiting for it", async () => {
  const [mesh, { book, graph }] = [await meshes.join(), trip()];
  await hostGraph(mesh, graph);
  const [remote, { entered, relieve }] = [remoteGraph(mesh, graph), saturate()];
  const patience = new AbortController();
  void settled(remote.invoke({ note: "" }, { thread: "one", detach: patience.signal }));
  await entered();
  patience.abort();
  await expect.poll(() => metric(mesh, "plexus_requests_total", { capability: "invoke" })).toBe(1);

  expect(await remote.cancel("one")).toBe(true);
  relieve();
  await remote.invoke({ note: "" }, { thread: "two" });
  expect(book).toHaveBeenCalledOnce();
});

test.each(ENDS)("$end reaches a delayed message after a restore", async ({ end, expected }) => {
  const folder = await mkdtemp(join(tmpdir(), "plexus-delayed-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  await using toSender = await startProxy({ target: meshes.broker.url });
  await using sender = await meshes.join({ servers: toSender.url });
  const first = await assistants.host(assistant("viewer"));
  using full = memoryBudget.reserve("thread", "assistant-viewer.send 0 0 0", LIMIT);
  const outcome = settled(conversation(sender, "viewer", "one").send("Go.", { id: "late" }).result);
  await expect.poll(() => journalOf(first.mesh)).toContain("late");
  await toSender.cut();
  const access = { servers: [meshes.broker.url], timeoutMs: 10_000 };
  await backUpMesh(meshes.name, join(folder, "backup"), access);
  await first.mesh.close();
  await eraseMesh(meshes.name, access);
  await restoreMesh(join(folder, "backup"), access);

  await conversation((await assistants.host(assistant("viewer"))).mesh, "viewer", "one")[end]();
  full[Symbol.dispose]();
  await toSender.heal();

  expect(await outcome).toMatchObject(expected);
  expect(assistants.provider.calls).toEqual([]);
});

test.each([...ENDS, { end: "forget", expected: { code: "FORGOTTEN" } }] as const)(
  "$end reaches a delayed message of a forgettable conversation, and leaves no id in the clear",
  async ({ end, expected }) => {
    const viewer = assistant("viewer", { forgettable: true });
    const { mesh } = await assistants.host(viewer);
    const chat = (from: Mesh) => conversation(from, viewer, "one", { user: "ann" });
    await chat(mesh).send("Hello").result;
    using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
    const options = { id: "private-id", attachments: [photo(900_000)] };
    const outcome = settled(chat(await meshes.join()).send("private-text", options).result);
    await waiting("request").toBe(1);

    await (end === "forget" ? mesh.forget("ann") : chat(mesh)[end]());
    full[Symbol.dispose]();

    expect(await outcome).toMatchObject(expected);
    expect(assistants.provider.calls).toHaveLength(1);
    await expect.poll(async () => (await journalOf(mesh)).match(/private-/g), PATIENT).toBeNull();
  },
);

test.each(ENDS)("$end ends a turn that waits for an open breaker", async ({ end, expected }) => {
  const { provider } = assistants;
  provider.always({ kind: "status", status: 500 });
  const { mesh } = await assistants.host(assistant("viewer"));
  for (const n of upTo(5)) conversation(mesh, "viewer", `${n}`).send("Hello");
  await expect.poll(() => mesh.metrics.metrics(), PATIENT).toMatch(/plexus_breaker_state\S* 2/);
  const chat = conversation(mesh, "viewer", "one");
  const outcome = settled(chat.send("Book it.", { unattended: true }).result);
  await expect.poll(() => chat.details(), PATIENT).toHaveProperty("postponed.waitsFor");

  expect(await chat[end]()).toBe(true);

  expect(await outcome).toMatchObject(expected);
  expect(await chat.isBusy()).toBe(false);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test("a stop that ends a running turn spares the messages behind it, accepted or not", async () => {
  const [begun, mesh] = [gate(), await meshes.join()];
  const look = tool("look", {
    description: "Looks",
    input: z.object({}),
    run: (_, { signal }) => (begun.open(), sleep(100_000, signal)),
  });
  assistants.provider.next({ kind: "reply", toolCalls: [{ name: "look", input: {} }] });
  await assistants.host(assistant("viewer", { tools: [look] }));
  const chat = conversation(mesh, "viewer", "one");
  const turns = [chat.send("Look.")];
  await begun.opened;
  turns.push(chat.send("Hello"));
  await turns[1]!.accepted;

  turns.push(chat.send("Book it.", { attachments: [photo(900_000)] }));
  await chat.stop();

  const ends = await Promise.all(turns.map(({ result }) => result));
  expect(ends.map(({ status }) => status)).toEqual(["stopped", "completed", "completed"]);
});

test("a host warns when its list of delayed commands overflows", async () => {
  const warn = vi.fn<typeof silent.warn>();
  const { mesh } = await assistants.host(assistant("viewer"), {}, { log: { ...silent, warn } });
  const { source } = conversation(mesh, "viewer", "one");

  await mapConcurrently(upTo(10_001), 200, (n) =>
    source.sendCommand("send", { text: "", announces: { id: `${n}`, text: 1, files: 0 } }),
  );

  await expect
    .poll(() => warn.mock.calls, PATIENT)
    .toContainEqual([expect.objectContaining({ dropped: 1 }), expect.stringContaining("delayed")]);
});

test.each(["repeated", "refused"])("the stop of a %s edit spares the next edit", async (how) => {
  const chat = conversation((await assistants.host(assistant("viewer"))).mesh, "viewer", "one");
  const edit = (text: string) => chat.send(text, { id: "first", replaces: "first" }).result;
  await chat.send("Lyon", { id: "first" }).result;
  await edit("Oslo");

  await Promise.all([settled(edit(how === "repeated" ? "Oslo" : "")), chat.stop()]);

  expect(await edit("Rome")).toMatchObject({ status: "completed" });
});

/** Hosts an assistant whose turn waits in a tool after `look()`, until the turn is ended or `done` opens. */
async function looking() {
  const [begun, done] = [gate(), gate()];
  const slow = tool("look", {
    description: "Looks",
    input: z.object({}),
    run: (_, { signal }) => (begun.open(), raceSignal(done.opened, signal)),
  });
  const { mesh } = await assistants.host(assistant("viewer", { tools: [slow] }));
  const chat = conversation(mesh, "viewer", "one");
  async function look(options = {}) {
    assistants.provider.next({ kind: "reply", toolCalls: [{ name: "look", input: {} }] });
    const turn = chat.send("Look.", options);
    await begun.opened;
    return turn;
  }
  return { chat, look, done };
}

test("a stop ends an edit of the edit that is being answered", async () => {
  const [{ chat, look }, edit] = [await looking(), { id: "first", replaces: "first" }];
  await chat.send("Lyon", { id: "first" }).result;
  await look(edit);

  const [end] = await Promise.all([chat.send("Rome", edit).result, chat.stop()]);

  expect(end).toMatchObject({ status: "stopped" });
});

test.each(["replace", "steer"] as const)(
  "a stopped upload does not %s the turn of a message that was sent after the stop",
  async (whileBusy) => {
    const { chat, look, done } = await looking();
    using full = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
    const stopped = chat.send("Book it.", { whileBusy, ui: { metadata: "x".repeat(1_200_000) } });
    await waiting("request").toBe(1);
    await chat.stop();
    const later = await look();

    full[Symbol.dispose]();
    await stopped.accepted;
    done.open();

    const ends = await Promise.all([stopped.result, later.result]);
    expect(ends.map(({ status }) => status)).toEqual(["stopped", "completed"]);
  },
);

test("a deletion frees the id of a first message that was stopped during its upload", async () => {
  const chat = conversation((await assistants.host(assistant("viewer"))).mesh, "viewer", "one");
  using _ = memoryBudget.reserve("request", "other", LIMIT, { leaf: true });
  const { result } = chat.send("Book it.", { id: "first", attachments: [photo(900_000)] });
  const outcome = settled(result);
  await waiting("request").toBe(1);

  await chat.stop();
  await chat.delete();

  expect(await outcome).toMatchObject({ code: "CANCELED" });
  expect(await chat.send("Hello", { id: "first" }).result).toMatchObject({ status: "completed" });
});

test.each(["request", "thread"] as const)(
  "nothing is left to cancel once an invoke has timed out waiting for the room of its %s",
  async (use) => {
    const [mesh, { graph }] = [await meshes.join(), trip()];
    await hostGraph(mesh, graph);
    const remote = remoteGraph(mesh, graph);
    await remote.cancel("one"); // waits for the thread's first owner
    const queue = `workflow-trip.invoke 0${use === "thread" ? " " : ""}`;
    using _ = memoryBudget.reserve(use, queue, LIMIT);
    const note = "x".repeat(use === "request" ? 1_200_000 : 1);
    const outcome = settled(remote.invoke({ note }, { thread: "one", timeout: "2s" }));
    await waiting(use).toBe(1);
    expect(await outcome).toBeInstanceOf(Error);
    await waiting(use).toBe(0);

    expect(await remote.cancel("one")).toBe(false);
  },
);

test("a cancel reaches a queued invoke whose caller has timed out", async () => {
  const [mesh, { graph }] = [await meshes.join(), trip()];
  await hostGraph(mesh, graph);
  const remote = remoteGraph(mesh, graph);
  await remote.cancel("one"); // waits for the thread's first owner
  const { entered } = saturate();
  const outcome = settled(remote.invoke({ note: "" }, { thread: "one", timeout: "1s" }));
  await entered();
  expect(await outcome).toMatchObject({ code: "TIMEOUT" });

  expect(await remote.cancel("one")).toBe(true);
});

test("a host that may not purge the journal warns, and does not keep rewriting its list", async () => {
  const permissions = { publish: { deny: [`$JS.API.STREAM.PURGE.${meshes.name}-journal`] } };
  const login = { user: "host", password: "x" };
  const users = [{ ...login, permissions }];
  await using broker = await startBroker({ config: { authorization: { users } } });
  const warn = vi.fn<typeof silent.warn>();
  const connection = { servers: broker.url, ...login, log: { ...silent, warn } };
  const host = await assistants.host(assistant("viewer"), {}, connection);
  await using mesh = host.mesh;
  const { js, stream } = (await mesh.threads(assistantContract("viewer")).journal()).records;
  const writes = async () => (await js.page(stream, `${meshes.name}.log.*.*.=o.w`, 1, 100)).length;
  const purge = vi.spyOn(js, "purge");
  await conversation(mesh, "viewer", "one").send("Look.", { attachments: [photo(900_000)] }).result;
  await expect.poll(() => purge.mock.settledResults[0]?.type, PATIENT).toBe("rejected");
  const before = await writes();

  await sleep(12_000); // the next clean-up

  expect(await writes()).toBe(before);
  expect(warn.mock.calls.filter(([, text]) => text?.includes("may not purge"))).toHaveLength(1);
});
