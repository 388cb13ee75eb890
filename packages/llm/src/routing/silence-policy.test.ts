import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { silence } from "@plexus/core";
import { startModelServer, type ModelServer, type StubBehaviour } from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { openModels, type ModelsOptions } from "../models.ts";
import { tool } from "../tools/tool.ts";

/** Stands for 30 s. The clocks of model calls stand still while this process, which also runs the servers, is late. */
const SILENCE_MS = 1_000;
const LONG_MS = 2.5 * SILENCE_MS;
const usual = silence.ms;
beforeAll(() => void (silence.ms = SILENCE_MS));
afterAll(() => void (silence.ms = usual));

const at = (server: ModelServer, model: string, more: Partial<DeploymentSpec> = {}) => ({
  model,
  baseUrl: server.url,
  apiKey: "key",
  price: { input: 1, output: 10 },
  ...more,
});
const open = (deployment: DeploymentSpec, more: ModelsOptions = {}) =>
  openModels({ groups: { default: { deployments: [deployment] } }, ...more });
const thought = (text: string): StubBehaviour => ({ kind: "reply", latencyMs: LONG_MS, text });
const piece = (content: string, finish: string | null = null) => ({
  choices: [{ index: 0, delta: { content }, finish_reason: finish }],
});
const slowly = (...events: unknown[]): StubBehaviour => ({
  kind: "exact",
  events,
  pauseMs: SILENCE_MS / 5,
});
const letters = (text: string) =>
  slowly(...Array.from(text, (one) => piece(one)), piece("", "stop"));

const usage = { input_tokens: 3, output_tokens: 1 };
const chat = { choices: [{ message: { content: "whole" }, finish_reason: "stop" }] };
const content = [{ type: "output_text", text: "whole", annotations: [] }];
const WHOLE: Record<string, { body: object; spec?: Partial<DeploymentSpec> }> = {
  "chat completions": { body: chat, spec: {} },
  "a model object": { body: chat },
  responses: {
    body: { id: "r", output: [{ type: "message", role: "assistant", id: "m", content }], usage },
    spec: { provider: "openai", api: "responses" },
  },
  anthropic: {
    body: {
      type: "message",
      content: [{ type: "text", text: "whole" }],
      stop_reason: "end_turn",
      usage,
    },
    spec: { provider: "anthropic" },
  },
  google: {
    body: { candidates: [{ content: { parts: [{ text: "whole" }] }, finishReason: "STOP" }] },
    spec: { provider: "google" },
  },
};

describe.concurrent("without a timeout", () => {
  test("a model that thinks is asked once, however long it is silent", async () => {
    await using server = await startModelServer();
    server.always(thought('{"n":7}'));
    await using llm = await open(at(server, "gpt-5.4"));
    const [text, object, streamed] = await Promise.all([
      llm.generate("a", "Count."),
      llm.object("a", { prompt: "Count.", schema: z.object({ n: z.number() }) }),
      llm.stream("a", "Count.").answer,
    ]);
    expect([text.text, object.object, streamed.text]).toEqual(['{"n":7}', { n: 7 }, '{"n":7}']);
    expect(server.count).toBe(3);
  });

  test("a stream lasts as long as pieces come", async () => {
    await using server = await startModelServer();
    server.always(letters("twelve chars"));
    await using llm = await open(at(server, "plain"));
    expect((await llm.stream("a", "Spell.").answer).text).toBe("twelve chars");
  });

  test("comments that keep a stream alive count as signs of life", async () => {
    await using server = await startModelServer();
    server.always(slowly(...Array<string>(12).fill(": wait\n\n"), piece("here", "stop")));
    await using llm = await open(at(server, "plain"));
    expect(await llm.stream("a", "Wait.").answer).toMatchObject({ text: "here", attempts: 1 });
  });

  test("a model that has proved slow is asked for streams, also for an object", async () => {
    await using server = await startModelServer();
    server.always(({ stream }) => (stream ? letters('{"answer":[4]}') : { kind: "stall" }));
    await using llm = await open(at(server, "plain"));
    const ask = () => llm.object("a", { prompt: "List.", schema: z.array(z.number()) });
    expect(await ask()).toMatchObject({ object: [4], attempts: 2 });
    expect(await ask()).toMatchObject({ object: [4], attempts: 1 });
  });

  test.each(Object.entries(WHOLE))(
    "a slow server of %s that ignores `stream` is understood, and not asked for one again",
    async (name, { body, spec }) => {
      await using server = await startModelServer();
      const sdkModel = createOpenAICompatible({ name: "own", baseURL: server.url })("plain");
      await using llm = await open(spec ? at(server, "plain", spec) : { model: "m", sdkModel });
      server.next({ kind: "reply", latencyMs: 0.6 * SILENCE_MS });
      await llm.generate("a", "A long one.");
      const before = server.count;
      server.always({ kind: "exact", body, headers: { "content-type": "application/json" } });
      for (const prompt of ["One.", "Two."])
        expect(await llm.generate("a", prompt)).toMatchObject({ text: "whole", attempts: 1 });
      const asked = server.calls.slice(before).map(({ stream }) => stream);
      expect(asked).toEqual(name === "a model object" ? [true, false, false] : [true, false]);
    },
  );

  test("a silent provider is given up after two silences", async () => {
    await using server = await startModelServer();
    server.always({ kind: "stall" });
    await using llm = await open(at(server, "plain"));
    await expect(llm.generate("a", "Hello")).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(server.count).toBe(2);
  });

  test("a model that thinks is given up when it falls silent in its text", async () => {
    await using server = await startModelServer();
    server.always({ kind: "stall", afterChunks: 2 });
    await using llm = await open(at(server, "o3"));
    await expect(llm.stream("a", "Hello").answer).rejects.toThrow(/stalled for 1000 ms/);
  });

  test("calls that share a slow answer wait for it", async () => {
    await using server = await startModelServer();
    server.always(thought("once"));
    await using llm = await open(at(server, "o3"));
    const ask = () => llm.generate("a", "Same.", { cache: true });
    expect(await Promise.all([ask(), ask()])).toMatchObject([{ text: "once" }, { text: "once" }]);
    expect(server.count).toBe(1);
  });

  test("a tool lasts while it waits for a model, and one that hangs does not", async () => {
    await using server = await startModelServer();
    await using llm = await open(at(server, "o3"));
    const spec = { description: "Helps", input: z.object({}) };
    const tools = [
      tool("expert", { ...spec, run: async () => (await llm.generate("a", "Think.")).text }),
      tool("stuck", { ...spec, run: () => new Promise(() => undefined) }),
    ];
    const toolCalls = tools.map(({ name }) => ({ name, input: {} }));
    server.next({ kind: "reply", toolCalls }, thought("insight"), { kind: "reply", text: "done" });
    const { messages } = await llm.run("a", { prompt: "Go.", tools });
    expect(messages.find(({ role }) => role === "tool")).toMatchObject({
      results: [{ output: "insight" }, { failed: true, output: expect.stringMatching(/1000 ms/) }],
    });
  });

  test("a stream that is not read gives its place back", async () => {
    await using server = await startModelServer();
    await using llm = await open(at(server, "plain", { concurrency: 1 }));
    await llm.stream("a", "Hello")[Symbol.asyncIterator]().next();
    await expect(llm.generate("a", "Next.", { timeout: "1m" })).resolves.toBeDefined();
  });
});

test("a timeout of the call or the deployment cuts a model that thinks", async () => {
  await using server = await startModelServer();
  server.always({ kind: "stall" });
  await using patient = await open(at(server, "o3"));
  await using strict = await open(at(server, "o3", { timeout: 50 }));
  await expect(patient.generate("a", "Hi", { timeout: 100 })).rejects.toThrow(/100 ms in all/);
  await expect(strict.generate("a", "Hi")).rejects.toThrow(/within 50 ms/);
});

const limits = ({ calls }: ModelServer) => calls.map(({ maxTokens }) => maxTokens);

describe("without maxTokens", () => {
  test("the provider's own limit holds, and Claude is told its largest", async () => {
    await using server = await startModelServer();
    await using plain = await open(at(server, "plain"));
    await using claude = await open(at(server, "claude-haiku-4-5", { provider: "anthropic" }));
    await plain.generate("a", "Hi");
    await claude.generate("a", "Hi");
    expect(limits(server)).toEqual([undefined, 64_000]);
  });

  test("a budget allows as long an answer as it easily covers, and at least 4,096 tokens", async () => {
    await using server = await startModelServer();
    for (const usd of [100, 0.521, 0.042]) {
      await using llm = await open(at(server, "gpt-4o"), { budgets: { mesh: { usd } } });
      await llm.generate("a", "Hi");
    }
    const [rich, middling, poor] = limits(server);
    expect([rich, poor]).toEqual([16_384, 4_096]);
    expect(middling).toBeGreaterThan(12_000);
    expect(middling).toBeLessThanOrEqual(13_025); // a quarter of $0.521
  });

  test("a budget and a rate limit with room for 20 short answers carry 20 calls at once", async () => {
    await using server = await startModelServer();
    server.always({ kind: "stall" });
    const budgets = { mesh: { tokens: 20 * 4_200 } };
    await using llm = await open(at(server, "o3", { tpm: 6_000_000 }), { budgets });
    for (let n = 0; n < 20; n++) llm.generate("a", "Hi").catch(() => undefined);
    await expect.poll(() => server.open.now, { timeout: 20_000 }).toBe(20);
    expect(limits(server).reduce((sum, one) => sum! + one!)).toBeLessThanOrEqual(20 * 4_200);
  });

  test.each([
    [
      "max_tokens is too large: 32768. This model supports at most 8192 completion tokens.",
      [32_768, 8_192, 8_192],
    ],
    [
      "This model's maximum context length is 4096 tokens. However, you requested 32968 tokens (200 in the messages, 32768 in the completion).",
      [32_768, 3_896, 32_768, 3_896],
    ],
    ["Requested tokens (32800) exceed what is available", [32_768, 16_384, 32_768, 16_384]],
  ])("a server that says %j is asked for less", async (message, expected) => {
    await using server = await startModelServer();
    server.always(({ maxTokens }) =>
      maxTokens === 32_768 ? { kind: "status", status: 400, message } : undefined,
    );
    await using llm = await open(at(server, "plain"), { budgets: { mesh: { usd: 100 } } });
    await llm.generate("a", "Hi");
    await llm.stream("a", "Hi").answer;
    expect(limits(server)).toEqual(expected);
    await expect(llm.generate("a", { prompt: "Hi", maxTokens: 32_768 })).rejects.toThrow(message);
  });
});
