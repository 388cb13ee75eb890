import { anthropic } from "@ai-sdk/anthropic";
import {
  assistant,
  conversation,
  listAllConversations,
  serve,
  type AssistantOptions,
} from "@plexus/assistant";
import { openModels, tool } from "@plexus/llm";
import { MemoryCheckpointer } from "@plexus/workflow";
import * as ai from "ai";
import { describe, expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { COPYING } from "../../../packages/assistant/src/log/copy.ts";
import { OwnedLog } from "../../../packages/assistant/src/host/owned-log.ts";
import { ConversationHost } from "../../../packages/assistant/src/host/conversation-host.ts";
import { until, useAssistants } from "../../support/assistants.ts";
import { call, openShop, say } from "../../support/chat-page.ts";
import { claude, found, says, searches, thinking } from "../../support/claude-search.ts";
import { gate } from "../../support/mesh.ts";
import { pageOf } from "../../support/ui-parts.ts";
import { pick } from "../../support/user-tool-pages.ts";

/* Edits, forks, details, users' tools, parts and contexts, used together. */

const rig = useAssistants(2);
const seat = { output: { seat: "12A" } };
const sent = () => rig.provider.calls.at(-1)!.messages.map(({ text }) => text);
const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

async function shop(...more: ReturnType<typeof tool>[]) {
  const opened = await openShop(rig, ai, { more: [pick, ...more] });
  const get = (path: string) => opened.handler(new Request(`http://shop.invalid/chat/${path}`));
  return {
    ...opened,
    chat: conversation(opened.mesh, "shop", "c", { user: "ada" }),
    get,
    stored: (id?: string) => pageOf(opened.mesh, "shop", id).messages(),
  };
}

/** Serves an assistant that can choose the models `big`, `small` and `claude`. */
async function withModels(options: AssistantOptions) {
  const mesh = await rig.meshes.join();
  const at = { baseUrl: rig.provider.url, apiKey: "key", price: { input: 1, output: 1 } };
  const groups = {
    big: { ...at, model: "big" },
    small: { ...at, model: "small" },
    claude: { ...at, provider: "anthropic", model: "claude-haiku-4-5" } as const,
  };
  const llm = await openModels({ fleet: mesh, groups });
  onTestFinished(() => llm[Symbol.asyncDispose]());
  await serve(mesh, assistant("desk", options), { llm });
  return { mesh, chat: conversation(mesh, "desk", "c", { user: "ada" }) };
}

describe("titles, metadata and feedback", () => {
  it("outlast an edit of the first message, also a title that equals that message", async () => {
    const { chat } = await shop();
    await chat.send("Paris", { id: "m" }).result;
    await chat.rename("Paris");
    await chat.setMetadata({ order: 1 });
    await chat.send("Rome", { replaces: "m" }).result;
    expect(await chat.details()).toMatchObject({ title: "Paris", metadata: { order: 1 } });
  });

  it("stay in the history when edits abandon the place at which they were given", async () => {
    const { chat, stored } = await shop();
    const { turn } = await chat.send("One").result;
    await chat.feedback({ turn, rating: "up" });
    await chat.send("Two", { id: "m" }).result;
    await chat.feedback({ turn, rating: "down" });
    await chat.rename("Mine");
    for (const text of ["Three", "Four"]) {
      await chat.send(text, { id: "m", replaces: "m" }).result;
      expect((await stored())[1]!.metadata).toMatchObject({ feedback: { rating: "down" } });
      const titles = (await chat.history()).events.filter(({ type }) => type === "title");
      expect(titles).toMatchObject([{ title: "Mine" }]);
    }
  });

  it("reach a fork as they are now, except the feedback", async () => {
    const { chat, mesh } = await shop();
    await chat.setMetadata({ order: 1 });
    await chat.feedback({ turn: (await chat.send("One").result).turn, rating: "down" });
    await chat.send("Two", { id: "m" }).result;
    await chat.setMetadata({ order: 2 });
    await chat.rename("Mine");
    const copy = await chat.fork({ before: "m" });
    expect(await copy.details()).toEqual({ title: "Mine", metadata: { order: 2 }, feedback: [] });
    const { conversations } = await listAllConversations(mesh, "shop");
    expect(conversations).toMatchObject([
      { title: "Mine", outcomes: { completed: 1 }, feedback: { down: 0 } },
      { id: "c", outcomes: { completed: 2 }, feedback: { down: 1 } },
    ]);
  });

  it("are refused, as a tool's output is, while an import has not ended", async () => {
    const store = new MemoryCheckpointer();
    {
      await using log = await OwnedLog.open(store, "c", () => undefined);
      log.add({ type: "message", id: "m", text: "Hi", whileBusy: "wait" });
      log.add(COPYING);
      await log.stored();
    }
    const parts = { assistant: assistant("desk"), store, publish() {} };
    const { handlers } = new ConversationHost(parts as never);
    const inputs = {
      rename: { title: "Mine" },
      feedback: { turn: "t", rating: "up" },
      setMetadata: { json: '{"order":1}' },
      answerAll: { answers: [{ question: "q", approved: true, output: 1 }] },
    };
    for (const [id, input] of Object.entries(inputs)) {
      const command = { thread: "c", id, signal: new AbortController().signal };
      await expect(handlers[id]!(input, command as never)).rejects.toThrow("has not ended");
    }
  });

  it("disturb neither a draft, nor a tool's progress, nor a regeneration", async () => {
    const done = gate();
    async function* run() {
      yield "half";
      await done.opened;
      return "whole";
    }
    const { chat, get } = await shop(tool("slow", { description: "", input: z.object({}), run }));
    const text = "word ".repeat(100);
    rig.provider.next(call("slow"), say(text), say("Again."));
    const [answer, seen] = [chat.send("Go"), [] as string[]];
    for await (const event of answer) {
      if (event.type === "retract") seen.push("RETRACTED");
      if (event.type === "text" && seen.push(event.text) === 1) await chat.rename("Second");
      if (event.type !== "progress") continue;
      await chat.rename("First");
      await until(chat.follow(), ({ type }) => type === "progress");
      done.open();
    }
    await chat.feedback({ turn: (await answer.result).turn, rating: "down" });
    expect([seen.join(""), (await get("c/stream")).status]).toEqual([text, 204]);
    await chat.regenerate().result;
    expect(sent().at(-1)).toBe("whole");
  });
});

async function booked() {
  const opened = await shop();
  rig.provider.next(call("pick"), call("track"), say("Booked."));
  const first = await opened.chat.send("Book.", { id: "m" }).result;
  await opened.chat.rename("A trip");
  const second = await opened.chat.answer(first.questions[0]!.id, seat).result;
  return { ...opened, first: first.turn, second: second.turn };
}

describe("a message that spans several turns", () => {
  const calling = expect.stringContaining("function") as string;
  const steps = ["Book.", calling, '{"seat":"12A"}', calling, "1"];

  it.each(["message", "first turn"])("keeps its calls when code regenerates its %s", async (by) => {
    const { chat, first } = await booked();
    await chat.send("Thanks.").result;
    await chat.regenerate({ replaces: by === "message" ? "m" : first }).result;
    expect(sent()).toEqual(steps);
  });

  it.each([true, false])("is regenerated on a page as after a reload (id: %s)", async (byId) => {
    const { open, first, stored } = await booked();
    const page = await open();
    rig.provider.next(say("Again."));
    await page.chat.regenerate(byId ? { messageId: first } : {});
    await page.shows(
      "Book.",
      "tool-pick output-available",
      "tool-track output-available",
      "Again.",
    );
    expect([sent(), asJson(page.chat.messages)]).toEqual([steps, await stored()]);
  });

  it("has one feedback, whichever of its turns is named", async () => {
    const { chat, first, second, stored } = await booked();
    await chat.feedback({ turn: first, rating: "up" });
    await chat.feedback({ turn: second, rating: "down" });
    expect((await chat.details()).feedback).toEqual([{ turn: first, rating: "down" }]);
    expect((await stored())[1]!.metadata).toMatchObject({ feedback: { rating: "down" } });
  });

  it("keeps the text of its first turn when a stopped second turn is regenerated", async () => {
    const { chat, stored } = await shop();
    rig.provider.next(call("pick", "refund"), say("Staff decide."), { kind: "stall" });
    const { questions } = await chat.send("Book.").result;
    const second = chat.answer(questions.find((one) => one.outputSchema)!.id, seat);
    await expect.poll(() => rig.provider.calls.length).toBe(3);
    await chat.stop();
    await second.result;
    await chat.regenerate().result;
    expect(sent()).toContain("Staff decide.");
    expect(JSON.stringify(await stored())).toContain("Staff decide.");
  });

  it("is the same in a fork", async () => {
    const { chat, stored } = await booked();
    const copy = await chat.fork({ id: "d" });
    expect(await stored("d")).toEqual(await stored());
    await copy.regenerate().result;
    expect(sent()).toEqual(steps);
  });
});

describe("a call that waits for the user", () => {
  it("takes its output together with the edit of a later message", async () => {
    const { open } = await shop();
    const page = await open({ follows: false }, { sendAutomaticallyWhen: () => false });
    rig.provider.next(call("pick"), say("Hello."), say("Booked."));
    await page.chat.sendMessage({ text: "Book." });
    const { toolCallId } = page.chat.lastMessage!.parts.find(ai.isToolUIPart)!;
    await page.chat.sendMessage({ text: "Hi." });
    const [book, form, hi] = page.chat.messages as [ai.UIMessage, ai.UIMessage, ai.UIMessage];
    page.chat.messages = [book, form];
    await page.chat.addToolOutput({ tool: "pick", toolCallId, ...seat });
    page.chat.messages = [...page.chat.messages, hi];
    await page.chat.sendMessage({ text: "That one.", messageId: hi.id });
    await page.shows("Book.", "tool-pick output-available", "That one.", "Booked.");
    expect(sent().slice(3)).toEqual([expect.stringContaining("12A"), "That one."]);
  });

  it("does not keep an edit back when its output waits behind a running turn", async () => {
    const { chat } = await shop();
    rig.provider.next(call("pick"), { kind: "stall" });
    const { questions } = await chat.send("Book.").result;
    await chat.send("Hi.", { id: "m" }).accepted;
    await expect.poll(() => rig.provider.calls.length).toBe(2);
    await chat.answer(questions[0]!.id, seat).accepted;
    await chat.send("That one.", { replaces: "m" }).result;
    expect(sent().slice(3)).toEqual([expect.stringContaining("12A"), "That one."]);
  });

  it("is closed in a fork, which has no stream to resume", async () => {
    const { chat, stored, get } = await shop();
    rig.provider.next(call("pick"));
    await chat.send("Book.").result;
    await chat.fork({ id: "d" });
    expect((await stored("d"))[1]!.parts.at(-1)).toMatchObject({ state: "output-error" });
    expect((await get("d/stream")).status).toBe(204);
  });
});

it("a required context chooses the model of edits, regenerations and forks", async () => {
  const { chat } = await withModels({
    context: z.object({ size: z.string() }),
    model: ({ context }) => (context as { size: string }).size,
    budget: () => ({ usd: 1, per: "conversation" }),
    title: { model: "small" },
  });
  await chat.send("One", { id: "1", context: { size: "small" } }).result;
  await expect.poll(() => rig.provider.calls.length).toBe(2);
  await chat.send("Two", { id: "2", context: { size: "small" } }).result;
  await expect(chat.send("Three", { replaces: "2" }).result).rejects.toThrow("context");
  await chat.send("Three", { id: "3", replaces: "2", context: { size: "big" } }).result;
  await (await chat.fork({ before: "3" })).regenerate().result;
  await chat.regenerate({ replaces: "1" }).result;
  const models = rig.provider.calls.map(({ model }) => model);
  expect(models.slice(0, 5)).toEqual(["small", "small", "small", "big", "small"]);
  expect(models.at(-1)).toBe("small");
});

it("a search with signed thinking survives a fork and an edit, and leaves with its answer", async () => {
  const tools = { web_search: anthropic.tools.webSearch_20250305({}) };
  const { mesh, chat } = await withModels({ model: "claude", tools });
  const plain = claude("end_turn", says("No."));
  rig.provider.next(
    claude("end_turn", thinking("Hm."), says("So:"), searches, found, says("Yes.")),
  );
  rig.provider.always(() => plain);
  const body = () => JSON.stringify(rig.provider.calls.at(-1)!.body);
  await chat.send("Rain?", { id: "1" }).result;
  await chat.send("Snow?", { id: "2" }).result;
  const copy = await chat.fork();
  await copy.send("Hail?", { replaces: "2" }).result;
  expect(body()).toMatch(/SIGNATURE.*PAGE.*Hail/);
  await chat.regenerate({ replaces: "1" }).result;
  expect(body()).not.toContain("PAGE");
  const parts = (await pageOf(mesh, "desk").messages()).map((one) => one.parts);
  expect(parts).toMatchObject([[{ text: "Rain?" }], [{ type: "step-start" }, { text: "No." }]]);
});

it("a tool's whole output and its data parts survive a fork and a regeneration", async () => {
  const weather = ai.tool({
    inputSchema: z.object({}),
    execute: () => "WHOLE",
    toModelOutput: () => ({ type: "text", value: "short" }),
  });
  const map = tool("map", {
    description: "",
    input: z.object({}),
    run: (_, { writer }) => (writer!.write({ type: "data-map", data: "Rome" }), "drawn"),
  });
  const { mesh, chat } = await withModels({
    model: "big",
    tools: [{ weather }, map],
    show: { outputs: ["weather", "map"] },
  });
  rig.provider.next(call("weather", "map"), say("Sunny."));
  await chat.send("Rome?", { id: "1" }).result;
  await chat.send("Thanks.").result;
  const copy = await chat.fork({ id: "d" });
  await copy.regenerate({ replaces: "1" }).result;
  expect(sent().slice(2)).toEqual(["short", "drawn"]);
  expect((await pageOf(mesh, "desk", "d").messages())[1]!.parts).toMatchObject([
    { type: "step-start" },
    { output: "WHOLE" },
    { output: "drawn" },
    { type: "data-map", data: "Rome" },
    { type: "step-start" },
  ]);
});
