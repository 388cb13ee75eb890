import Anthropic from "@anthropic-ai/sdk";
import { agent } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { explain } from "@plexus/gateway/why";
import type { ModelsOptions } from "@plexus/llm";
import type OpenAI from "openai";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { startEmbeddings } from "../../support/embeddings.ts";
import { silent, useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { startService, type Work } from "./service.ts";

const t = useMeshes();
const stubs = useModels();
const PATIENTLY = { timeout: 30_000 };
const retry = { attempts: 2, first: "10ms", max: "10ms" } as const;
const Writer = agent("writer", {
  capabilities: { write: { input: z.string(), output: z.unknown(), durable: { retry } } },
});
const usage = { inputTokens: 1_000, outputTokens: 500 }; // $0.002
const parameters = { type: "object", properties: { order: { type: "string" } } };

/** Hosts a service whose first attempt fails after `steps`, unless `once` is set. */
async function hosted(
  steps: (work: Work) => Promise<unknown>,
  { once, ...options }: ModelsOptions & { once?: true } = {},
) {
  const warn = vi.fn<(fields: object, text: string) => void>();
  const log = Object.assign(Object.create(silent) as typeof silent, { warn, child: () => log });
  const [mesh, provider] = await Promise.all([t.join({ log }), stubs.server()]);
  provider.always(() => ({ kind: "reply", text: `answer number ${provider.count}`, usage }));
  const groups = { default: { deployments: [deployment(provider)] } };
  const models = await stubs.open({ fleet: mesh, groups, ...options });
  const outputs: unknown[] = [];
  const service = await startService(async (work) => {
    outputs.push(await steps(work));
    if (work.attempt === 1 && !once) throw new Error("crashed");
    return { output: outputs.at(-1) };
  });
  await mesh.host(Writer, { write: forward(service.url, { models }) });
  const submit = () => mesh.submit(Writer, "write", "A7");
  const warnings = () => warn.mock.calls.filter(([, text]) => text.includes("Plexus-Key"));
  const run = async () => (await submit()).result();
  return { ...service, mesh, provider, outputs, warnings, submit, run };
}

test("equal requests, in a row and at once, are paid once each, and why shows their cost", async () => {
  const { mesh, provider, outputs, submit, warnings } = await hosted(async ({ say }) => [
    await say("same"),
    ...(await Promise.all([say("same"), say("same"), say("other")])).map(String).toSorted(),
  ]);
  const task = await submit();
  expect(new Set((await task.result()) as string[]).size).toBe(4);
  expect(outputs[1]).toEqual(outputs[0]);
  expect(provider.count).toBe(4);
  expect((await explain(mesh, task.id)).request).toMatchObject({ modelCalls: 4, costUsd: 0.008 });
  expect(warnings()).toEqual([]);
});

test("a streamed tool loop arrives in pieces, and later from its records", async () => {
  const pieces: number[] = [];
  const { provider, outputs, run } = await hosted(async ({ client }) => {
    const messages: OpenAI.ChatCompletionMessageParam[] = [{ role: "user", content: "Find A7." }];
    const tools = [{ type: "function" as const, function: { name: "find", parameters } }];
    for (let count = 0; ; count = 0) {
      const stream = client.chat.completions.stream({ model: "main", messages, tools });
      const said = await stream.on("content", () => count++).finalMessage();
      if (!said.tool_calls?.length) return (pieces.push(count), said.content);
      messages.push(said, { role: "tool", tool_call_id: said.tool_calls[0]!.id, content: "here" });
    }
  });
  provider.next({ kind: "reply", toolCalls: [{ name: "find", input: { order: "A7" } }] });
  await run();
  expect(outputs).toEqual(["answer number 1", "answer number 1"]);
  expect(provider.count).toBe(2);
  expect(pieces[0]).toBeGreaterThan(1);
});

test("the Responses API finds its records although its items get new ids, and so does Anthropic's", async () => {
  const { provider, outputs, run } = await hosted(async ({ client, url, token }) => {
    const tools = [{ type: "function" as const, name: "find", parameters, strict: false }];
    const input: OpenAI.Responses.ResponseInput = [{ role: "user", content: "Find A7." }];
    const { output } = await client.responses.create({ model: "main", input, tools });
    const call = output.find((item) => item.type === "function_call")!;
    input.push(...(output as typeof input));
    input.push({ type: "function_call_output", call_id: call.call_id, output: "here" });
    const second = await client.responses.stream({ model: "main", input, tools }).finalResponse();
    const third = new Anthropic({ baseURL: url, apiKey: token }).messages.stream({
      model: "main",
      max_tokens: 99,
      messages: [{ role: "user", content: "Hello" }],
    });
    return [second.output_text, await third.finalText()];
  });
  provider.next({ kind: "reply", text: "Wait.", toolCalls: [{ name: "find", input: {} }] });
  expect(await run()).toEqual(["answer number 1", "answer number 2"]);
  expect(outputs[0]).toEqual(outputs[1]);
  expect(provider.count).toBe(3);
});

test("a client that gives up and asks again gets the call that is under way", async () => {
  const { provider, run } = await hosted(
    async ({ say }) => {
      const impatient = new AbortController();
      const first = say("slow", { signal: impatient.signal }).catch(() => undefined);
      await vi.waitFor(() => expect(provider.count).toBe(1), PATIENTLY);
      impatient.abort();
      await first;
      await new Promise((resolve) => setTimeout(resolve, 300)); // the client's back-off
      return say("slow");
    },
    { once: true },
  );
  provider.next({ kind: "reply", text: "at last", latencyMs: 1_500 });
  expect(await run()).toBe("at last");
  expect(provider.count).toBe(1);
});

test("a call is recorded although the service dies while it runs", async () => {
  const { provider, run } = await hosted(async ({ attempt, say, response }) => {
    const said = say("slow", { maxRetries: 0 });
    if (attempt === 1) {
      await vi.waitUntil(() => provider.count === 1, PATIENTLY);
      response.destroy();
    }
    return said;
  });
  provider.next({ kind: "reply", text: "kept", latencyMs: 500 });
  expect(await run()).toBe("kept");
  expect(provider.count).toBe(1);
});

test("a prompt that changes is paid again with a warning, unless the header names it", async () => {
  const { provider, run, warnings } = await hosted(async ({ attempt, say }) => [
    await say(`It is ${attempt} o'clock.`, { headers: { "Plexus-Key": "draft" } }),
    await say(`It is ${attempt} o'clock.`),
  ]);
  expect(await run()).toEqual(["answer number 0", "answer number 2"]);
  expect(provider.count).toBe(3);
  expect(warnings()).toHaveLength(1);
});

test("a call inside a recorded effect causes no warning", async () => {
  const { run, warnings } = await hosted(async ({ attempt, say, host }) => {
    if (!(await host("/effects/start", { key: "draft" }))["done"])
      await host("/effects/finish", { key: "draft", result: await say("inside") });
    if (!(await host("/effects/start", { key: "named" }))["done"]) {
      const result = await say("inside", { headers: { "Plexus-Key": "named" } });
      await host("/effects/finish", { key: "named", result });
    }
    return say(`new in ${attempt}`, attempt === 1 ? { headers: { "Plexus-Key": "a" } } : {});
  });
  await run();
  expect(warnings()).toEqual([]);
});

test("a call inside a recorded effect does not answer an equal call that follows", async () => {
  const { provider, run, warnings } = await hosted(async ({ attempt, say, host }) => {
    const { done, idempotencyKey } = await host("/effects/start", { key: "draft" });
    const headers = { "Plexus-Within": String(idempotencyKey) };
    if (!done)
      await host("/effects/finish", { key: "draft", result: await say("same", { headers }) });
    return attempt === 1 ? undefined : say("same");
  });
  expect(await run()).toBe("answer number 1");
  expect(provider.count).toBe(2);
  expect(warnings()).toEqual([]);
});

test("one name for two calls fails the task", async () => {
  const { run } = await hosted(async ({ say }) => {
    for (const text of ["a", "b"]) await say(text, { headers: { "Plexus-Key": "one" } });
  });
  await expect(run()).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
});

test("a direct call gets answers and vectors, too", async () => {
  const [mesh, provider] = await Promise.all([t.join(), stubs.server()]);
  provider.next({ kind: "reply", text: "Hello" });
  const embedding = deployment(provider, {
    id: "vectors",
    baseUrl: (await startEmbeddings(4)).url,
  });
  const models = await stubs.open({ groups: { default: deployment(provider), embedding } });
  const { url } = await startService(async ({ say, client }) => {
    const { data } = await client.embeddings.create({ model: "embedding", input: "a" });
    return { output: [await say("Hi"), data[0]!.embedding.length] };
  });
  const Plain = agent("plain", { capabilities: { ask: { input: z.void(), output: z.unknown() } } });
  await mesh.host(Plain, { ask: forward(url, { models }) });
  expect(await mesh.get(Plain).ask()).toEqual(["Hello", 4]);
});

test("a spent budget ends the execution, although the service swallows the refusal", async () => {
  const { provider, run } = await hosted(({ say }) => say("dear").catch(() => "made up"), {
    once: true,
    budgets: { mesh: { usd: 1e-9 } },
  });
  await expect(run()).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  expect(provider.count).toBe(0);
});

test("a provider's failure in a stream uses an attempt, although the service swallows it", async () => {
  const { provider, run, seen } = await hosted(
    ({ client }) => {
      const stream = client.chat.completions.stream({
        model: "main",
        messages: [{ role: "user", content: "Hi" }],
      });
      return stream.finalContent().catch(() => "made up");
    },
    { once: true },
  );
  provider.next({ kind: "streamError", afterChunks: 3 });
  expect(await run()).toBe("answer number 1");
  expect(seen).toHaveLength(2);
});

test("the service may mend a request that the provider refuses", async () => {
  const { provider, run, seen } = await hosted(
    ({ say }) => say("long").catch((error: { status: number }) => say(`after ${error.status}`)),
    { once: true },
  );
  provider.next({ kind: "status", status: 400, message: "The prompt is too long." });
  expect(await run()).toBe("answer number 1");
  expect(provider.calls[1]!.messages[0]!.text).toBe("after 400");
  expect(seen).toHaveLength(1);
});
