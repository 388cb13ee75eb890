import { createAmazonBedrock } from "@ai-sdk/amazon-bedrock";
import { createAnthropic } from "@ai-sdk/anthropic";
import { createGoogleGenerativeAI } from "@ai-sdk/google";
import { createOpenAI } from "@ai-sdk/openai";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { assistant, conversation, type AssistantOptions } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import { streamText, tool } from "ai";
import { expect, expectTypeOf, it, vi } from "vitest";
import { z } from "zod";
import type { INSTEAD } from "../../../packages/assistant/src/stream-text-options.ts";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const execute = vi.fn<() => string>(() => "rain");
const weather = tool({ inputSchema: z.object({}), execute });
const tools = { weather, trains: weather };
const CALL = { kind: "reply", toolCalls: [{ name: "weather", input: {} }] } as const;

async function chatWith(options: AssistantOptions) {
  execute.mockClear();
  const { mesh } = await rig.host(assistant("shop", options));
  return conversation(mesh, "shop", "c");
}

/** The fields of a request that hold the prompt, or say how it is cached and streamed. */
const PROMPT = /^(?:messages|input|contents|tools|store|include|stream_options|prompt_cache_key)$/;
const sent: unknown[] = [];
const noting = {
  apiKey: "synthetic",
  baseURL: "http://provider.invalid/v1",
  async fetch(this: void, _: unknown, init?: RequestInit) {
    sent.push(
      JSON.parse(init!.body as string, (key, one: unknown) => (PROMPT.test(key) ? undefined : one)),
    );
    return Response.json({ error: { message: "Noted." } }, { status: 401 });
  },
};
const claude = createAnthropic(noting)("claude-haiku-4-5");
const bedrock = createAmazonBedrock({ ...noting, region: "us-east-1" });
const SAMPLING = { topP: 0.4, seed: 0, stopSequences: ["END"] };
const SETTINGS = [
  { ...SAMPLING, toolChoice: { type: "tool", toolName: "trains" } },
  { reasoning: "medium" },
  { reasoning: "none", toolChoice: "required" },
  { reasoning: "provider-default", toolChoice: "none" },
] as const;

const MODELS = [
  claude,
  createAnthropic(noting)("claude-sonnet-4-6"),
  createOpenAI(noting)("gpt-5.2"),
  createOpenAI(noting)("gpt-4.1"),
  createOpenAI(noting).chat("gpt-5.2"),
  createGoogleGenerativeAI(noting)("gemini-2.5-flash"),
  createGoogleGenerativeAI(noting)("gemini-3-pro-preview"),
  bedrock("us.anthropic.claude-sonnet-4-5-20250929-v1:0"),
  createOpenAICompatible({ ...noting, name: "local" })("qwen3"),
];

it.each(SETTINGS)(
  "each provider gets the same request as from streamText for %j",
  async (settings) => {
    vi.stubGlobal("AI_SDK_LOG_WARNINGS", false);
    const options = { tools, ...settings };
    const { mesh } = await rig.host(
      assistant("shop", {
        ...options,
        model: ({ id }) => MODELS[Number(id)]!,
        maxTokens: 900,
        show: { outputs: true, reasoning: true },
      }),
    );
    for (const [at, model] of MODELS.entries()) {
      sent.length = 0;
      await streamText({
        ...options,
        model,
        prompt: "Hi",
        maxOutputTokens: 900,
        onError() {},
      }).consumeStream();
      await expect(conversation(mesh, "shop", String(at)).send("Hi").result).rejects.toThrow(
        "Noted",
      );
      expect.soft([model.modelId, sent[1]]).toEqual([model.modelId, sent[0]]);
    }
  },
);

it("a budget reserves the thinking that reasoning adds to maxTokens", async () => {
  sent.length = 0;
  const budget = { tokens: 5_000, per: "turn" } as const;
  const chat = await chatWith({ model: claude, reasoning: "high", maxTokens: 900, budget });
  await expect(chat.send("Hi").result).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  expect(sent).toEqual([]);
});

it("the answer cache tells the settings apart", async () => {
  const model = { model: "stub", baseUrl: rig.provider.url };
  await using llm = await openModels({ fleet: await rig.meshes.join(), model });
  const asks = [
    {},
    { topP: 0.4 },
    { seed: 1 },
    { stop: ["END"] },
    { forcedTool: "a" },
    { sdkReasoning: true },
  ] as const;
  for (const ask of [...asks, ...asks])
    await llm.generate("default", { prompt: "Hi", ...ask }, { cache: true });
  expect(rig.provider.calls).toHaveLength(asks.length);
});

it.each([
  [{}, 1],
  [{ maxSteps: 3 }, 3],
])("a forced turn with %j completes after %i calls", async (limit, calls) => {
  for (let i = 0; i < 4; i++) rig.provider.next(CALL);
  const many = Object.fromEntries(Array.from({ length: 30 }, (_, i) => [`t${i}`, weather]));
  const chat = await chatWith({
    tools: { ...many, weather },
    toolChoice: { type: "tool", toolName: "weather" },
    ...limit,
  });
  expect(await chat.send("Hi").result).toMatchObject({ status: "completed" });
  expect(execute).toHaveBeenCalledTimes(calls);
  expect(rig.provider.calls.map(({ body }) => body["tool_choice"])).toEqual(
    Array.from({ length: calls }, () => ({ type: "function", function: { name: "weather" } })),
  );
});

it("no tool runs with toolChoice none, even if the model calls it", async () => {
  rig.provider.next(CALL);
  await (await chatWith({ tools, toolChoice: "none" })).send("Hi").result;
  expect(rig.provider.calls).toHaveLength(2);
  expect(execute).not.toHaveBeenCalled();
});

it("a turn fails if toolChoice names no tool", async () => {
  const chat = await chatWith({ tools, toolChoice: { type: "tool", toolName: "wether" } });
  await expect(chat.send("Hi").result).rejects.toThrow("toolChoice names wether");
});

it("titles and summaries get none of the settings", async () => {
  const chat = await chatWith({
    model: {
      provider: "anthropic",
      model: "claude-sonnet-4-6",
      apiKey: "synthetic",
      baseUrl: rig.provider.url,
    },
    tools: { weather: tool({ inputSchema: z.object({}), execute: () => "rain ".repeat(900) }) },
    ...SAMPLING,
    reasoning: "low",
    toolChoice: "required",
    maxSteps: 9,
    title: { instructions: "Name this chat." },
    summary: { maxTokens: 4_000 },
  });
  await chat.send("Hi").result;
  const others = () => rig.provider.calls.map(({ body }) => body).filter((one) => !one["stream"]);
  await expect
    .poll(() => JSON.stringify(others()), { timeout: 20_000 })
    .toContain("Name this chat.");
  for (let i = 0; i < 5; i++) rig.provider.next(CALL);
  await chat.send("Go on").result;
  expect(others().some((one) => one["tools"])).toBe(true); // a summary that continues the cached prompt
  expect(JSON.stringify(others())).not.toMatch(
    /"(?:top_p|seed|stop_sequences|thinking)":|"type":"any"/,
  );
});

type Plain<Name> = Name extends `experimental_${infer Rest}` ? Rest : Name;

it("each option of streamText is taken, or refused with what to write instead", () => {
  type Lacking = Exclude<keyof Parameters<typeof streamText>[0], keyof AssistantOptions>;
  expectTypeOf<Exclude<Plain<Lacking>, keyof typeof INSTEAD>>().toBeNever();
  const options: object = { system: "", stopWhen: [], experimental_steering: {}, sead: 1 };
  expect(() => assistant("shop", options)).toThrow(/instructions.*maxSteps.*whileBusy.*seed/s);
});

it.each<[object, string]>([
  [{ reasoning: true }, "reasoning is one of"],
  [{ reasoning: "low", reasoningEffort: "high" }, "either"],
  [{ toolChoice: "weather" }, "toolChoice is"],
  [{ toolChoice: "required", output: z.string() }, "never writes the output"],
  [{ topP: Number.NaN }, "topP is"],
  [{ seed: 0.5 }, "seed is"],
  [{ stopSequences: "END" }, "stopSequences is"],
  [{ toolApproval: "user-approval" }, "toolApproval is"],
  [{ toolApproval: new Map() }, "toolApproval is"],
  [{ toolApproval: { pay: true } }, "toolApproval.pay is"],
])("refuses %j", (options, text) => {
  expect(() => assistant("shop", options)).toThrow(text);
});
