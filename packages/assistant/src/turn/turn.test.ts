import { tool } from "@plexus/llm";
import { scriptedModel, type ScriptStep } from "@plexus/testing";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { MemoryTurns } from "../../../../test/support/memory-turns.ts";
import { WatchedShop } from "../../../../test/support/watched-shop.ts";
import { assistant, type AssistantSpec } from "../assistant.ts";

const usage = { inputTokens: 100, outputTokens: 10 };
const LOOKUP = { toolCalls: [{ name: "lookup", input: {} }], usage };
const lookup = tool("lookup", {
  description: "Looks up.",
  input: z.object({}),
  run: () => "Found.",
});
const never = () => new Promise<never>(() => undefined);

function scripted(script: ScriptStep[], spec: AssistantSpec = {}) {
  const model = scriptedModel(script);
  return Object.assign(new MemoryTurns(assistant("shop", { model, ...spec })), { model });
}

describe("instructions", () => {
  it("that are a function are made for the conversation", async () => {
    await using chat = scripted([({ system }) => system], {
      instructions: ({ id }) => `In ${id}.`,
    });
    expect((await chat.ask("Hi")).text).toBe("In chat.");
  });

  it("that never come fail the turn at the timeout", async () => {
    await using chat = scripted([], { instructions: never, toolTimeout: 1 });
    expect(await chat.ask("Hi")).toMatchObject({ status: "failed", error: { code: "TIMEOUT" } });
  });
});

describe("the end of a turn", () => {
  it.each([
    ["streamed", {}],
    ["checked", { checks: { after: () => true as const } }],
  ])("counts each %s reply's tokens once, and no duration exceeds the test's", async (_, spec) => {
    await using chat = scripted([LOOKUP, { text: "Done.", usage }], { tools: [lookup], ...spec });
    const began = performance.now();

    expect(await chat.ask("Hi")).toMatchObject({ inputTokens: 200, outputTokens: 20 });

    const timed = [...chat.entries("reply"), ...chat.entries("tool-result")];
    expect(Math.max(...timed.map(({ ms }) => ms))).toBeLessThan(performance.now() - began + 1);
  });

  it("is a failure when the model has used up its steps", async () => {
    await using chat = scripted([LOOKUP, LOOKUP, "Done."], { tools: [lookup], maxSteps: 2 });
    expect((await chat.ask("Hi")).error).toMatchObject({ code: "STEP_LIMIT" });
    expect(chat.model.remaining).toBe(1);
  });

  it("lists only its own open questions, and a call that waits already is not asked about again", async () => {
    await using shop = new WatchedShop();
    await shop.chat.ask("refund 500");

    const { questions } = await shop.chat.ask("refund 500, refund 600");

    expect(questions).toMatchObject([{ call: { input: { of: "600" } } }]);
    expect(shop.chat.entries("tool-result")).toMatchObject([
      { failed: true, output: expect.stringContaining("waits for approval already") },
    ]);
  });
});

describe("an output", () => {
  const output = z.object({ total: z.number() });

  it("that matches its schema behind a tool costs no further call", async () => {
    await using chat = scripted([LOOKUP, { json: { total: 5 } }], { output, tools: [lookup] });
    expect(await chat.ask("Hi")).toMatchObject({ output: { total: 5 } });
  });

  it("that does not match is repaired once, and both answers are charged", async () => {
    const script = [
      { text: "Five.", usage },
      { json: { total: 5 }, usage },
    ];
    await using chat = scripted(script, { output });
    expect(await chat.ask("Hi")).toMatchObject({ output: { total: 5 }, inputTokens: 200 });
  });

  it("that does not match after the repair fails the turn, and no reader gets it", async () => {
    await using chat = scripted(["Five.", "Still five."], { output });
    expect((await chat.ask("Hi")).error).toMatchObject({ code: "INVALID_OUTPUT" });
    expect(chat.entries("reply")).toEqual([]);
  });
});

it("a check that throws fails the turn, and only the host's log learns why", async () => {
  await using chat = scripted(["A secret."], {
    checks: { after: ({ text }) => Promise.reject(new Error(text)) },
  });
  expect((await chat.ask("Hi")).error).toMatchObject({ code: "AGENT_FAILED" });
  expect(JSON.stringify(chat.frames)).not.toContain("secret");
  expect(chat.warnings).toEqual([expect.stringContaining("A check of shop has failed")]);
});

it.each<[string, ScriptStep | Error]>([
  ["refused", { text: "", finishReason: "content-filter" }],
  ["tooLong", Object.assign(new Error("prompt is too long"), { statusCode: 400 })],
  ["unavailable", Object.assign(new Error("Unknown field."), { statusCode: 400 })],
])("a summary that fails is recorded as %s, and the turn is answered", async (failed, step) => {
  const replies = scriptedModel(["One.", "Two."]);
  // Replies are streamed, so only a summary calls `doGenerate`.
  const doGenerate = async (call: unknown): Promise<unknown> => {
    if (step instanceof Error) throw step;
    return Object(scriptedModel([step])).doGenerate(call);
  };
  const model = { ...replies, doGenerate };
  await using chat = new MemoryTurns(assistant("shop", { model, summary: { maxTokens: 200 } }));
  const story = "A long story. ".repeat(40);
  await chat.ask(story);

  expect(await chat.ask(story)).toMatchObject({ status: "completed", text: "Two." });
  const summary = chat.entries("note").find(({ effect }) => effect?.startsWith("summary."));
  expect(summary).toMatchObject({ failed });
});

it("older messages are cut while no summary can be written", async () => {
  await using shop = new WatchedShop({ summary: { maxTokens: 200 }, refuses: /You summarise/ });
  for (let i = 0; i < 7; i++) await shop.chat.ask("A long story. ".repeat(40));

  expect(await shop.chat.ask("Hi")).toMatchObject({
    status: "completed",
    leftOut: expect.arrayContaining([expect.objectContaining({ what: "message", why: "size" })]),
  });
});

it("a history that exceeds the budget of a turn is shortened, so that the conversation goes on", async () => {
  await using shop = new WatchedShop({ budget: { per: "turn", tokens: 8_000 }, maxTokens: 100 });
  const statuses = [];
  for (let i = 0; i < 10; i++) statuses.push((await shop.chat.ask("A story. ".repeat(400))).status);

  expect(new Set(statuses)).toEqual(new Set(["completed"]));
  expect((await shop.chat.state()).lessons).toMatchObject([{ room: expect.any(Number) }]);
});

it("a regenerated answer sends a refused item again", async () => {
  await using shop = new WatchedShop({ refuses: /poison is done/ });
  await shop.chat.ask("lookup poison");
  const sent = shop.executions.length;

  await shop.chat.sendCommand("regenerate", null);

  expect(await shop.chat.lastEnd()).toMatchObject({ status: "completed" });
  expect(shop.executions[sent]!.what).toContain("poison is done");
});

it("a check that throws on a steering message fails that message's own turn, and not the running one", async () => {
  const steer = async () => {
    await chat.sendCommand("send", { text: "Other", whileBusy: "steer" });
    return LOOKUP;
  };
  await using chat: MemoryTurns = scripted([steer, "Done."], {
    tools: [lookup],
    checks: { before: ({ text }) => text === "Hi" || Promise.reject(new Error("Broken.")) },
  });
  await chat.ask("Hi");
  expect(chat.entries("turn-end").map(({ status }) => status)).toEqual(["completed", "failed"]);
});
