import { Agent } from "@mastra/core/agent";
import { MockMemory } from "@mastra/core/memory";
import { MemorySession, type AgentInputItem } from "@openai/agents";
import { hostRecorded, type HostedAgent } from "@plexus/frameworks";
import * as mastra from "@plexus/frameworks/mastra";
import { recordedRun } from "@plexus/frameworks/openai-agents";
import type { Mesh } from "@plexus/mesh";
import type { ModelServer } from "@plexus/testing";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { useMeshes } from "../../support/mesh.ts";
import { useModels } from "../../support/models.ts";
import { ofMastra, ofOpenAi, runnerAt } from "./kinds.ts";
import { steps } from "./steps.ts";

/* What a framework's memory or session holds after a handler has run several times. */

const meshes = useMeshes();
const models = useModels();
const retry = { attempts: 6, first: 1, max: 1 };
const thread = { thread: "t", resource: "ann" };
const TURN = ["Ship it.", "looked", "shipped", "On its way."];
let server: ModelServer;

beforeEach(async () => {
  vi.stubEnv("MASTRA_TELEMETRY_DISABLED", "1");
  server = await models.server();
});

/** An agent with a memory. `stored` lists the parts of {@link TURN} that the memory holds. */
interface Remembering {
  ask(): Promise<unknown>;
  stored(): Promise<string[]>;
  /** Makes the next write to the memory fail. */
  failWrite(): void;
}

const partsIn = (stored: unknown) => JSON.stringify(stored).match(RegExp(TURN.join("|"), "g"))!;
const plan = () => ({
  url: server.url,
  tools: { look: { run: () => "looked" }, ship: { run: () => "shipped", asks: true as const } },
});

async function mastraWith(memory: MockMemory): Promise<Agent> {
  const plain = ofMastra(plan());
  const [model, tools] = [plain.model, await plain.listTools()];
  const about = { id: "clerk", name: "clerk", instructions: "" };
  // Mastra's default error processors would retry an outage themselves, after 3 s.
  return new Agent({ ...about, model, tools, memory, errorProcessorDefaults: false });
}

async function withMemory(streams: boolean, savePerStep = false): Promise<Remembering> {
  const memory = new MockMemory();
  const store = (await memory.storage.getStore("memory"))!;
  const agent = mastra.recorded(await mastraWith(memory));
  const options = { memory: thread, savePerStep, modelSettings: { maxRetries: 0 } };
  return {
    async ask() {
      const streamed = streams && (await agent.stream("Ship it.", options));
      const result = await (streamed
        ? streamed.getFullOutput()
        : agent.generate("Ship it.", options));
      if (result.error) throw result.error;
    },
    async stored() {
      const { messages } = await store.listMessages({ threadId: "t" });
      return partsIn(messages.map(({ content }) => content.parts));
    },
    failWrite: () => void vi.spyOn(store, "saveMessages").mockRejectedValueOnce(new Error("Full.")),
  };
}

/** A session with a private field, which only its own methods can read. */
class Session extends MemorySession {
  #isFull = false;
  failWrite = () => void (this.#isFull = true);
  override async addItems(items: AgentInputItem[]): Promise<void> {
    if (!this.#isFull) return super.addItems(items);
    this.#isFull = false;
    throw new Error("Full.");
  }
}

async function withSession(streams: boolean): Promise<Remembering> {
  const [session, agent] = [new Session(), ofOpenAi(plan())];
  const onText = streams ? () => undefined : undefined;
  const options = { runner: runnerAt(server.url), run: { session }, onText };
  return {
    ask: () => recordedRun(agent, "Ship it.", options),
    stored: async () => partsIn(await session.getItems()),
    failWrite: session.failWrite,
  };
}

/** Lets the model call both tools and answer. The requests with the given numbers fail. */
function answerExcept(...failing: number[]): void {
  const calls = ["look", "ship"].map((name) => [{ name, input: { order: "a1" } }]);
  let count = 0;
  server.always((request) =>
    failing.includes(++count)
      ? { kind: "status", status: 503 }
      : steps(request, calls, "On its way."),
  );
}

async function runApproved(mesh: Mesh, hosted: HostedAgent): Promise<void> {
  const running = hosted.run("");
  const open = async () => (await mesh.questions.list()).questions;
  await expect.poll(open, { timeout: 10_000 }).toHaveLength(1);
  await mesh.questions.answer((await open())[0]!.id, true);
  await running;
}

describe.each([
  ["Mastra's memory", () => withMemory(false)],
  ["Mastra's memory in a stream with savePerStep", () => withMemory(true, true)],
  ["OpenAI's session", () => withSession(false)],
  ["OpenAI's session in a stream", () => withSession(true)],
])("%s", (_, make) => {
  test("holds a turn once after outages, a question, a failed write and a later retry", async () => {
    const [mesh, agent] = [await meshes.join(), await make()];
    answerExcept(2, 4);
    agent.failWrite();
    let ends = 0;
    const invoke = async () => {
      await agent.ask();
      if (++ends === 1) throw new Error("Not yet.");
      return "";
    };
    await using hosted = await hostRecorded(mesh, "desk", invoke, { retry, limits: false });
    await runApproved(mesh, hosted);
    expect([await agent.stored(), ends, server.count]).toEqual([TURN, 2, 5]);
  });
});

test("Mastra's memory holds each task's turn, and each turn outside a task", async () => {
  server.always(() => ({ kind: "reply", text: "On its way." }));
  const agent = await withMemory(false);
  const invoke = () => agent.ask().then(() => "");
  await using hosted = await hostRecorded(await meshes.join(), "desk", invoke);
  await hosted.run("");
  await hosted.run("");
  await agent.ask();
  expect((await agent.stored()).join(" ")).toBe("Ship it. On its way. ".repeat(3).trim());
});

test("Mastra's observational memory is refused before any model call, unless it only reads", async () => {
  server.always(() => ({ kind: "reply", text: "On its way." }));
  const memory = new MockMemory();
  // The package @mastra/memory adds a processor with this id.
  memory.getOutputProcessors = async () => [
    { id: "observational-memory", processOutputResult: ({ messageList }) => messageList },
  ];
  const agent = mastra.recorded(await mastraWith(memory));
  const invoke = async (mode: string) => {
    const options = { readOnly: mode === "read" };
    return (await agent.generate("Ship it.", { memory: { ...thread, options } })).text;
  };
  await using hosted = await hostRecorded(await meshes.join(), "desk", invoke);
  await expect(hosted.run("write")).rejects.toThrow("observationalMemory: false");
  expect(server.count).toBe(0);
  expect(await hosted.run("read")).toBe("On its way.");
});
