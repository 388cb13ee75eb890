import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { ModelServer } from "@plexus/testing";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { deployment, useModels } from "../../../../test/support/models.ts";
import type { DeploymentSpec } from "./families/deployment-spec.ts";

const models = useModels();
let main: ModelServer;
let spare: ModelServer;

beforeEach(async () => {
  [main, spare] = [await models.server(), await models.server()];
});

type Provider = NonNullable<DeploymentSpec["provider"]>;
const open = (provider: Provider, withSpare = true) => {
  const baseUrl = `http://127.0.0.1:${main.port}/${provider === "google" ? "v1beta" : "v1"}`;
  const own = deployment(main, { provider, baseUrl, timeout: "10s" });
  return models.open({
    groups: {
      desk: { deployments: [own], fallback: withSpare ? ["spare"] : [], attempts: 1 },
      spare: { deployments: [deployment(spare, { id: "spare", timeout: "10s" })] },
    },
  });
};

describe.each<[Provider, string]>([
  ["deepseek", "insufficient_system_resource"],
  ["deepseek", "aborted"],
  ["vllm", "abort"],
  ["vllm", "repetition"],
  ["mistral", "error"],
  ["openrouter", "error"],
  ["google", "OTHER"],
  ["google", "LANGUAGE"],
])("half an answer of %s that ends with %s", (provider, rawFinish) => {
  test("is a failure that may pass, and another deployment is asked", async () => {
    main.always({ kind: "reply", text: "The first half", rawFinish });
    const alone = await open(provider, false);
    await expect(alone.generate("desk", "Hello")).rejects.toMatchObject({
      code: "MODEL_FAILED",
      retryable: true,
      details: { kind: "unusable" },
      message: expect.stringContaining(rawFinish),
    });
    const both = await open(provider);
    expect(await both.generate("desk", "Hello")).toMatchObject({ model: "spare", attempts: 2 });
  });
});

test("an answer that the end of the context leaves empty says that the prompt is too long", async () => {
  main.always({ kind: "reply", text: "", rawFinish: "model_length" });
  const llm = await open("mistral", false);
  await expect(llm.generate("desk", "Hello")).rejects.toMatchObject({
    details: { kind: "tooLong" },
  });
});

test("half an object is asked for elsewhere, not repaired", async () => {
  const rawFinish = "insufficient_system_resource";
  main.always({ kind: "reply", text: '{"city":"Pa', rawFinish });
  spare.always({ kind: "reply", text: '{"city":"Paris"}' });
  const llm = await open("deepseek");
  const schema = z.object({ city: z.string() });
  const answer = await llm.object("desk", { prompt: "Where?", schema });
  expect([answer.object, main.count]).toEqual([{ city: "Paris" }, 1]);
});

test("a stream that breaks off is told as such", async () => {
  main.always({ kind: "reply", text: "The first half", rawFinish: "aborted" });
  const llm = await open("deepseek");
  const texts: string[] = [];
  const read = async () => {
    for await (const text of llm.stream("desk", "Hello")) texts.push(text);
  };
  await expect(read()).rejects.toMatchObject({ retryable: true, details: { kind: "unusable" } });
  expect(texts.join("")).toBe("The first half");
});

test.each<[Provider, string, string]>([
  ["mistral", "model_length", "length"],
  ["xai", "end_turn", "other"],
  ["openai-compatible", "eos", "other"],
])("an answer of %s that ends with %s is one", async (provider, rawFinish, finishReason) => {
  main.always({ kind: "reply", text: "All of it", rawFinish });
  const llm = await open(provider);
  expect(await llm.generate("desk", "Hello")).toMatchObject({ text: "All of it", finishReason });
});

test("what Google's Model Armor stops is refused", async () => {
  main.always({ kind: "reply", text: "As", rawFinish: "MODEL_ARMOR" });
  const llm = await open("google", false);
  await expect(llm.generate("desk", "Hello")).rejects.toMatchObject({
    details: { kind: "refused" },
  });
});

test.each(["generate", "stream"])("Mistral's tool arguments may be an object: %s", async (way) => {
  const input = { city: "Köln", days: 2, arguments: { deep: 1.5 } };
  const call = { id: "a1b2c3d4e", index: 0, function: { name: "weather", arguments: input } };
  const said = { role: "assistant", content: "", tool_calls: [call] };
  const answer = (field: string) => ({
    choices: [{ index: 0, [field]: said, finish_reason: "tool_calls" }],
    usage: { prompt_tokens: 3, completion_tokens: 4 },
  });
  const llm = await open("mistral", false);
  const ask = {
    prompt: "Hi",
    tools: [{ name: "weather", description: "", input: { type: "object" } }],
  };
  const streamed = way === "stream";
  main.always({
    kind: "exact",
    ...(streamed ? { events: [answer("delta")] } : { body: answer("message") }),
  });
  const stream = streamed ? llm.stream("desk", ask) : undefined;
  if (stream) await Array.fromAsync(stream);
  const { toolCalls } = await (stream?.answer ?? llm.generate("desk", ask));
  expect(toolCalls).toMatchObject([{ name: "weather", input }]);
});

test.each<[Provider, string]>([
  ["mistral", "model_length"],
  ["anthropic", "model_context_window_exceeded"],
])(
  "an object of %s that the end of the context cuts says that the prompt is too long",
  async (provider, rawFinish) => {
    main.always({ kind: "reply", text: '{"sum', rawFinish });
    const llm = await open(provider, false);
    await expect(
      llm.object("desk", { prompt: "Hi", schema: z.object({ sum: z.number() }) }),
    ).rejects.toMatchObject({
      details: { kind: "tooLong" },
    });
  },
);

test("an answer whose connection breaks is charged by an estimate, unlike one that never began", async () => {
  const cutting = createServer((_request, response) => {
    response.writeHead(200, { "content-type": "application/json", "content-length": 500 });
    response.write('{"choices":[', () => response.socket?.end());
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void cutting.close());
  await once(cutting, "listening");
  const inputTokens = async (baseUrl: string): Promise<number> => {
    const deployments = [deployment(main, { baseUrl, timeout: "10s" })];
    const llm = await models.open({
      groups: {
        desk: { deployments, fallback: ["spare"], attempts: 1 },
        spare: { deployments: [deployment(spare, { id: "spare", timeout: "10s" })] },
      },
    });
    return (await llm.generate("desk", "x".repeat(4_000))).usage.inputTokens;
  };
  main.always({ kind: "reset" });
  const unanswered = await inputTokens(`http://127.0.0.1:${main.port}/v1`);
  const cut = await inputTokens(`http://127.0.0.1:${(cutting.address() as AddressInfo).port}/v1`);
  expect(cut - unanswered).toBeGreaterThanOrEqual(1_000);
});

test("a line without an end is refused at 256 MiB, and its connection is closed", async () => {
  const closed = Promise.withResolvers<void>();
  const chunk = Buffer.alloc(2 ** 20, "x");
  const server = createServer((_, response) => {
    response.writeHead(200, { "content-type": "text/event-stream" }).write("data: ");
    response.on("drain", () => response.write(chunk)).write(chunk);
    response.on("close", closed.resolve);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close().closeAllConnections());
  const baseUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
  const llm = await models.open({
    groups: { desk: { deployments: [deployment(main, { baseUrl, timeout: "60s" })], attempts: 1 } },
  });
  await expect(Array.fromAsync(llm.stream("desk", "Hello"))).rejects.toMatchObject({
    code: "MODEL_FAILED",
    message: expect.stringContaining("an event of the answer is larger than 256 MiB"),
  });
  await closed.promise;
}, 120_000);
