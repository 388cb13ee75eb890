import { assistant, conversation } from "@plexus/assistant";
import { memoryBudget, raceSignal, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { scriptedModel, startProxy } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { AdmissionQueue } from "../../packages/mesh/src/data/partitions/admission-queue.ts";
import { useAssistants } from "../support/assistants.ts";
import { gate, upTo } from "../support/mesh.ts";
import { photo } from "../support/photos.ts";

const assistants = useAssistants();
const { meshes } = assistants;
const LIMIT = 4e6;

beforeEach(() => void vi.spyOn(memoryBudget, "limit", "get").mockReturnValue(LIMIT));
afterEach(() => void vi.restoreAllMocks());

const CASES = (["request", "thread"] as const).flatMap((use) =>
  ["drain", "loss"].flatMap((change) => ["before", "after"].map((when) => ({ use, change, when }))),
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
