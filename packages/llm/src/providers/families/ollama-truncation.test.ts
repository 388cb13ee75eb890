import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { useModels } from "../../../../../test/support/models.ts";
import type { ProviderName } from "./family.ts";

const models = useModels();
const words = (count: number) => "lorem ipsum ".repeat(count / 2);

/** Answers as Ollama 0.24 does, with this count of tokens. Without a `context` it stands behind a proxy that passes only /v1. */
async function ollama(counted: number, context?: number, provider: ProviderName = "ollama") {
  const usage = { prompt_tokens: counted, completion_tokens: 1, total_tokens: counted + 1 };
  const said = { role: "assistant", content: "Yes" };
  const choices = [{ index: 0, finish_reason: "stop", message: said, delta: said }];
  const server = createServer(({ url, headers }, response) => {
    const running = { models: [{ name: "small:latest", context_length: context }] };
    const json = JSON.stringify({ choices, usage, data: [{ embedding: [1] }] });
    if (url === "/api/ps") response.end(context ? JSON.stringify(running) : "Not found");
    else if (!headers.accept?.includes("event-stream")) response.end(json);
    else response.setHeader("content-type", "text/event-stream").end(`data: ${json}\n\n`);
  });
  onTestFinished(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const baseUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
  const deployments = [{ provider, model: "small", baseUrl }];
  return models.open({ groups: { default: { deployments } } });
}

const tooLong = { code: "INVALID_INPUT", details: { kind: "tooLong" } };

test.each([
  ["the context", 8_192, words(12_000)],
  ["half the context", 4_098, words(9_000)],
  ["the context, in Chinese", 2_048, "今天天气很好".repeat(3_000)],
])("a prompt that Ollama has cut to %s is too long", async (_, counted, prompt) => {
  const llm = await ollama(counted);
  await expect(llm.generate("desk", prompt)).rejects.toMatchObject(tooLong);
  await expect(llm.stream("desk", prompt).answer).rejects.toMatchObject(tooLong);
});

test("a conversation whose first messages Ollama has dropped is too long, and so is a text to embed", async () => {
  const llm = await ollama(31, 4_096);
  const messages = [{ role: "user", text: words(6_000) }] as const;
  const asked = llm.generate("desk", { messages, prompt: "And?" });
  await expect(asked).rejects.toMatchObject(tooLong);
  await expect(asked).rejects.toThrow(/context of 4096 tokens.*OLLAMA_CONTEXT_LENGTH/);
  await expect(llm.embed("desk", [words(6_000)])).rejects.toMatchObject(tooLong);
});

test("a prompt that fills the context to the last token was cut, however few words it has", async () => {
  const llm = await ollama(4_096, 4_096);
  await expect(llm.generate("desk", words(3_000))).rejects.toMatchObject(tooLong);
});

const image = { mediaType: "image/png", data: `iVBORw0KGgo${"Ab+1/".repeat(40_001)}` };
const thoughts = { role: "assistant", text: `<think>${words(9_000)}</think>No` } as const;

test.each([
  ["a cached prompt that is counted in part", 12, 4_096, { prompt: words(3_000) }],
  ["the same, where the context is not told", 1_500, undefined, { prompt: words(9_000) }],
  ["text that compresses well", 2_048, 4_096, { prompt: `${"=".repeat(80)}\n    `.repeat(900) }],
  ["an image", 1_024, 2_048, { prompt: "What is it?", attachments: [image] }],
  ["earlier thoughts, which it leaves out", 20, 2_048, { messages: [thoughts], prompt: "Why?" }],
])("%s is no cut", async (_, counted, context, ask) => {
  const llm = await ollama(counted, context);
  expect(await llm.generate("desk", ask)).toMatchObject({ text: "Yes" });
});

test("the count of another provider is believed", async () => {
  const llm = await ollama(4_096, 4_096, "vllm");
  expect(await llm.generate("desk", words(20_000))).toMatchObject({ text: "Yes" });
});
