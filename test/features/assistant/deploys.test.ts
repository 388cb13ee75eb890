import {
  assistant,
  conversation,
  listConversations,
  serve,
  type AssistantSpec,
  type ServeOptions,
} from "@plexus/assistant";
import { agent, assistantContract, conversationThread, partitionOf } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { ConnectOptions, Mesh } from "@plexus/mesh";
import { scriptedModel, startProxy, type ScriptedRequest } from "@plexus/testing";
import { expect, it } from "vitest";
import { z } from "zod";
import { until } from "../../support/assistants.ts";
import { gate, upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 20_000 };

/** An id whose conversation is in the same partition as the conversation `slow`. */
function neighborId(): string {
  const { partitions } = assistantContract("desk");
  const of = (id: string) => partitionOf(conversationThread({ id }), partitions);
  return `n${upTo(10_000).find((n) => of(`n${n}`) === of("slow"))}`;
}

/** The only host of an assistant has begun to drain. Its conversation `slow` has an open question, and waits for the model. */
async function draining(spec: AssistantSpec = {}, connection?: ConnectOptions) {
  const repay = tool("repay", {
    description: "",
    input: z.object({}),
    approve: true,
    run: () => 1,
  });
  const [slow, asked] = [gate(), [] as string[]];
  const reply = async ({ last }: ScriptedRequest) => {
    asked.push(last);
    if (last === "wait") await slow.opened;
    return last === "repay" ? { toolCalls: [{ name: "repay", input: {} }] } : last;
  };
  const model = scriptedModel(upTo(10).map(() => reply));
  const desk = assistant("desk", { model, tools: [repay], ...spec });
  const [own, mesh] = [await meshes.join(connection), await meshes.join()];
  const old = await serve(own, desk);
  const chat = conversation(mesh, desk, "slow");
  const question = (await chat.send("repay").result).questions[0]!.id;
  asked.length = 0;
  const { result } = chat.send("wait");
  await expect.poll(() => asked, PATIENT).toEqual(["wait"]);
  const drained = old.drain();
  await expect.poll(() => mesh.agents.list("assistant-desk"), PATIENT).toEqual([]);
  /** Starts another host, and resolves when it has answered in the partition of `slow`. */
  const replace = async (where?: Mesh, options?: ServeOptions) => {
    const next = await serve(where ?? (await meshes.join()), desk, options);
    const signal = AbortSignal.timeout(PATIENT.timeout);
    await conversation(mesh, desk, neighborId()).send("hello", { signal }).result;
    return next;
  };
  const finish = () => slow.open();
  return {
    own,
    mesh,
    chat,
    question,
    result,
    asked,
    drained,
    replace,
    finish,
    [Symbol.dispose]: finish,
  };
}

it("a host that starts during a drain answers the other conversations while the old one finishes its call", async () => {
  using old = await draining();
  await old.replace();
  old.finish();
  expect(await old.result).toMatchObject({ status: "completed", text: "wait" });
  await old.drained;
  expect(old.asked).toEqual(["wait", "hello"]);
});

it.each([false, true])(
  "what a draining host has told can be read while its conversation has no owner (forgettable: %s)",
  async (forgettable) => {
    using old = await draining({ forgettable });
    const { mesh, chat } = old;
    await (await old.replace()).drain();
    expect((await mesh.questions.list()).questions).toHaveLength(1);

    const approved = chat.answer(old.question, true);
    await approved.accepted;
    expect((await chat.history()).events.at(-1)).toMatchObject({ type: "answer" });
    expect((await mesh.questions.list()).questions).toEqual([]);
    const { conversations } = await listConversations(mesh, "desk");
    expect(conversations[0]).toMatchObject({ id: "slow", busy: true, questions: 0 });

    old.finish();
    await Promise.all([old.result, old.drained]);
    const before = (await chat.history()).events;
    await old.replace();
    expect(await approved.result).toMatchObject({ status: "completed" });
    expect((await chat.history()).events.slice(0, before.length)).toEqual(before);
    expect(old.asked.filter((text) => text === "wait")).toHaveLength(1);
  },
);

it("a turn that has ended on a draining host has ended for every reader, with no host left", async () => {
  using old = await draining();
  const { mesh, chat } = old;
  await (await old.replace()).drain();
  old.finish();
  const end = { ...(await old.result), at: expect.any(Number) as unknown }; // a frame has its own time

  expect((await chat.history()).events.at(-1)).toEqual(end);
  expect((await chat.storedAfter("0")).events.at(-1)).toEqual(end);
  expect((await Array.fromAsync(chat.follow({ untilIdle: true }))).at(-1)).toEqual(end);
  const { conversations } = await listConversations(mesh, "desk");
  expect(conversations.map(({ busy }) => busy)).toEqual([false, false]);
  const store = mesh.threads(assistantContract("desk"));
  const states = (await Array.fromAsync(store.summaries())).map(({ state }) => state);
  expect(new Set(states)).toEqual(new Set(["over", "waiting"]));
  const pages = await Array.fromAsync(store.readOnwards(conversationThread(chat.address), 0));
  expect(String(pages.flat().at(-1)!.position)).toBe(end.position);
});

it("commands that are under way when a draining host gives their conversation back reach the new owner", async () => {
  await using network = await startProxy({ target: meshes.broker.url });
  using old = await draining({}, { servers: network.url });
  const { chat } = old;
  await old.replace();
  const waiting = chat.send("And then?", { id: "next" });
  await waiting.accepted;
  network.delay(15);
  const state = { hasDrained: false };
  const again = async (command: () => Promise<unknown>) => {
    while (!state.hasDrained) await command();
  };
  const commands = Promise.all([
    again(() => chat.stop("an-earlier-turn")),
    again(() => chat.send("And then?", { id: "next" }).accepted),
    again(() => expect(chat.answer("none", true).accepted).rejects.toThrow(/no open question/)),
  ]);
  old.finish();
  await Promise.all([commands, old.drained.then(() => (state.hasDrained = true))]);
  expect(await waiting.result).toMatchObject({ status: "completed" });
  expect(old.asked).toEqual(["wait", "hello", "And then?"]);
  await old.own.close(); // while its network is there
});

it("the new owner goes on at once when a draining host has stored its result and shut down", async () => {
  await using network = await startProxy({ target: meshes.broker.url });
  using old = await draining();
  const next = await meshes.join({ servers: network.url });
  await old.replace(next, { lease: "1m" });
  const waiting = old.chat.send("And then?");
  await waiting.accepted;
  // The owner's questions reach the broker only when the old host is gone.
  network.hold("toTarget");
  old.finish();
  await old.drained;
  await network.heal();
  const history = async () => (await old.chat.history()).events.at(-1);
  await expect.poll(history, PATIENT).toMatchObject({ type: "turn-end", text: "And then?" });
  await next.close(); // while its network is there
});

it("a host that closes its mesh lets a tool finish its call to another agent", async () => {
  const Stock = agent("stock", {
    capabilities: { count: { input: z.null(), output: z.number() } },
  });
  const [host, mesh, begun, slow] = [await meshes.join(), await meshes.join(), gate(), gate()];
  await mesh.host(Stock, { count: () => (begun.open(), slow.opened.then(() => 7)) });
  const run = () => host.get(Stock).count(null);
  const count = tool("count", { description: "", input: z.object({}), run });
  const model = scriptedModel([{ toolCalls: [{ name: "count", input: {} }] }]);
  await serve(host, assistant("desk", { model, tools: [count] }));
  const events = until(
    conversation(mesh, "desk", "a").send("How many?"),
    ({ type }) => type === "tool-result",
  );
  await begun.opened;
  const closed = host.close();
  slow.open();
  expect((await events).at(-1)).toMatchObject({ output: 7 });
  await closed;
});
