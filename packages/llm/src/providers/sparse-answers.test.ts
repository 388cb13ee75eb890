import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import type { StubBehaviour } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { deployment, useModels } from "../../../../test/support/models.ts";
import type { Ask } from "../answers/answer.ts";
import { eventBody } from "./events/event-body.ts";
import type { DeploymentSpec } from "./families/deployment-spec.ts";

const models = useModels();
type Given = Omit<Extract<StubBehaviour, { kind: "exact" }>, "kind">;
type Seat = Partial<DeploymentSpec> | "model object";

async function answerTo(given: Given, seat: Seat = {}, more: Ask = {}) {
  const server = await models.server();
  server.always({ kind: "exact", ...given });
  const sdkModel = createOpenAICompatible({ name: "own", baseURL: server.url })("m");
  const spec = seat === "model object" ? { model: "m", sdkModel } : deployment(server, seat);
  const llm = await models.open({ groups: { default: { deployments: [spec], attempts: 1 } } });
  const ask = { prompt: "Hi", ...more };
  return given.events ? llm.stream("a", ask).answer : llm.generate("a", ask);
}

const RESPONSES = { provider: "openai", api: "responses", model: "gpt-5.5" } as const;
const CLAUDE = { provider: "anthropic", model: "claude-haiku-4-5" } as const;
const DONE = "data: [DONE]\n\n";
const usage = { prompt_tokens: 3, completion_tokens: 4, input_tokens: 3, output_tokens: 4 };
const chunk = (delta: object, finish_reason?: string) => ({ choices: [{ delta, finish_reason }] });
const calling = (more: object) => ({
  tool_calls: [{ index: 0, id: "c", function: { name: "look", ...more } }],
});
const item = { type: "function_call", id: "fc", call_id: "c", name: "look", status: "completed" };
const streamedItem = (one: object, ...between: object[]) => [
  { type: "response.output_item.added", output_index: 0, item: one },
  ...between,
  { type: "response.output_item.done", output_index: 0, item: one },
  { type: "response.completed", response: { output: [one], usage } },
];
const claudeStream = (block: object, stop_reason: string | null) => [
  { type: "message_start", message: { usage } },
  { type: "content_block_start", index: 0, content_block: block },
  { type: "content_block_stop", index: 0 },
  { type: "message_delta", delta: { stop_reason }, usage },
  { type: "message_stop" },
];
const use = { type: "tool_use", id: "c", name: "look" };
const event = (one: object) => `: hi\r\ndata:${JSON.stringify({ item: one })}\r\n\r\ndata: [DONE]`;

describe("a call without arguments", () => {
  const whole = (more: object) => ({
    body: { choices: [{ message: calling(more), finish_reason: "tool_calls" }] },
  });
  const ofClaude = (block: object) => ({
    body: { type: "message", content: [block], stop_reason: "tool_use", usage },
  });

  test.each<[string, Given, Seat?]>([
    ["a completion", whole({})],
    ["a completion with null", whole({ arguments: null })],
    ["a completion with the text null", whole({ arguments: "null" })],
    ["a streamed completion", { events: [chunk(calling({}), "tool_calls")] }],
    ["a response", { body: { id: "r", created_at: 1, output: [item], usage } }, RESPONSES],
    ["a streamed response", { events: streamedItem(item) }, RESPONSES],
    ["Claude's message", ofClaude(use), CLAUDE],
    ["Claude's message with null", ofClaude({ ...use, input: null }), CLAUDE],
    ["Claude's stream", { events: claudeStream(use, "tool_use") }, CLAUDE],
  ])("has an empty input in %s", async (_, given, seat) => {
    const { toolCalls } = await answerTo(given, seat);
    expect(toolCalls.map(({ name, input }) => [name, input])).toEqual([["look", {}]]);
  });

  test("keeps the arguments that a response has streamed before its item", async () => {
    const type = "response.function_call_arguments.delta";
    const deltas = ['{"id"', ":7}"].map((delta) => ({
      type,
      item_id: "fc",
      output_index: 0,
      delta,
    }));
    const { toolCalls } = await answerTo({ events: streamedItem(item, ...deltas) }, RESPONSES);
    expect(toolCalls).toMatchObject([{ input: { id: 7 } }]);
  });

  test("is mended wherever the network divides its event, and other events pass unchanged", async () => {
    const bytes = Buffer.from(event(item));
    for (let at = 0; at <= bytes.length; at++) {
      const body = ReadableStream.from([bytes.subarray(0, at), bytes.subarray(at)]);
      const passed = await new Response(eventBody(body, undefined, undefined)).text();
      expect(passed).toBe(
        `data: ${JSON.stringify({ item: { ...item, arguments: "" } })}\n\n${DONE}`,
      );
    }
  });
});

describe("a stream without a finish reason", () => {
  const piece = chunk({ content: "Hello" });
  const counted = { choices: [], usage };

  test.each<[string, string, Given["events"], Seat?, Ask?]>([
    ["usage and [DONE]", "stop", [piece, counted, DONE]],
    ["usage beside its last piece", "stop", [{ ...piece, usage }, DONE]],
    ["[DONE] without a line break", "stop", [piece, counted, "data: [DONE]"]],
    ["a call", "tool-calls", [piece, chunk(calling({ arguments: "{}" })), counted, DONE]],
    ["all its tokens", "length", [piece, counted, DONE], {}, { maxTokens: 4 }],
    ["a chunk of usage", "stop", [piece, counted, DONE], "model object"],
  ])("that ends with %s is an answer (%s)", async (_, finishReason, events, seat, ask) => {
    expect(await answerTo({ events: events! }, seat, ask)).toMatchObject({
      text: "Hello",
      finishReason,
      usage: { inputTokens: 3, outputTokens: 4 },
    });
  });

  test("that ends with Claude's message_stop is an answer", async () => {
    const answer = await answerTo({ events: claudeStream(use, null) }, CLAUDE);
    expect(answer.finishReason).toBe("tool-calls");
  });

  test.each<[string, Given["events"], Seat?]>([
    ["no [DONE]", [piece, counted]],
    ["[DONE] only in its text", [chunk({ content: "\ndata: [DONE]\n" }), counted]],
    ["no usage", [piece, DONE]],
    ["usage only before its last piece", [{ ...piece, usage }, piece, DONE]],
    ["half a call", [piece, chunk(calling({ arguments: '{"id":' })), counted, DONE]],
    ["an error", [piece, { error: { message: "Lost." } }, counted, DONE]],
    ["an event that is no JSON", [piece, "data: {a\n\n", counted, DONE]],
    ["usage in each piece, behind a model object", [{ ...piece, usage }], "model object"],
    ["no message_stop", claudeStream(use, null).slice(0, -1), CLAUDE],
  ])("has broken off if it has %s", async (_, events, seat) => {
    await expect(answerTo({ events: events! }, seat)).rejects.toMatchObject({
      code: "MODEL_FAILED",
      retryable: true,
    });
  });

  test("reaches a hosted framework with a finish reason, and without an error", async () => {
    const heard: unknown[] = [];
    const options = { prompt: [{ role: "user", content: [{ type: "text", text: "Hi" }] }] };
    const relay = {
      options,
      streams: true,
      hear: (parts: readonly unknown[]) => void heard.push(...parts),
    };
    await answerTo({ events: [piece, counted, DONE] }, {}, { relay });
    expect(heard.at(-1)).toMatchObject({ type: "finish", finishReason: { unified: "stop" } });
    expect(heard).not.toContainEqual(expect.objectContaining({ type: "error" }));
  });
});
