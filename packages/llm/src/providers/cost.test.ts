import type { ModelServer, StubReply } from "@plexus/testing";
import { beforeEach, describe, expect, test } from "vitest";
import { countingFleet, deployment, useModels } from "../../../../test/support/models.ts";
import type { DeploymentSpec } from "./families/deployment-spec.ts";
import { pricing } from "./prices/price.ts";

const models = useModels();
let server: ModelServer;

beforeEach(async () => {
  server = await models.server();
});

const usage = { inputTokens: 1_000, outputTokens: 100 };
/** Without a price of its own: a dollar per million tokens of input, two of output, are the test deployment's. */
async function charged(
  spec: Partial<DeploymentSpec>,
  reply: StubReply & { headers?: Record<string, string> },
) {
  server.always({ kind: "reply", usage, ...reply });
  const llm = await models.open({
    groups: { desk: { deployments: [deployment(server, { timeout: "10s", ...spec })] } },
  });
  const whole = await llm.generate("desk", "Hello");
  const stream = llm.stream("desk", "Hello");
  for await (const _ of stream);
  return { ...whole, streamed: await stream.answer };
}

describe("what a call cost", () => {
  test("includes the reasoning that xAI counts beside the answer", async () => {
    const rawUsage = {
      total_tokens: 1_600,
      completion_tokens_details: { reasoning_tokens: 500 },
    };
    const { usage: counted, costUsd, streamed } = await charged({ provider: "xai" }, { rawUsage });
    expect(counted).toMatchObject({ outputTokens: 600, reasoningTokens: 500 });
    expect([costUsd, streamed.costUsd]).toEqual([0.002_2, 0.002_2]);
  });

  test("does not count reasoning twice where it is part of the answer", async () => {
    const rawUsage = { completion_tokens_details: { reasoning_tokens: 80 } };
    const { usage: counted } = await charged({ provider: "openai" }, { rawUsage });
    expect(counted).toMatchObject({ outputTokens: 100, reasoningTokens: 80 });
  });

  test.each<[NonNullable<DeploymentSpec["provider"]>, object, number]>([
    ["openrouter", { cost: 0.05 }, 0.05],
    [
      "openrouter",
      { cost: 0.01, is_byok: true, cost_details: { upstream_inference_cost: 0.2 } },
      0.21,
    ],
    ["openrouter", { cost: 0, is_byok: true }, 0.001_2],
    ["perplexity", { cost: { request_cost: 0.005, total_cost: 0.006 } }, 0.006],
    ["perplexity", { citation_tokens: 2_000, reasoning_tokens: 50 }, 0.003_3],
    ["openai-compatible", { reasoning_tokens: 50 }, 0.001_2],
    ["xai", { cost_in_usd_ticks: 232_856_000 }, 0.023_285_6],
    ["openai-compatible", { cost: "0.07" }, 0.07],
    ["openai-compatible", { cost: -1 }, 0.001_2],
    ["openai-compatible", { cost: null }, 0.001_2],
  ])("is what the provider says (%s, %o)", async (provider, rawUsage, costUsd) => {
    const answer = await charged({ provider }, { rawUsage: rawUsage as Record<string, unknown> });
    expect(answer.costUsd).toBeCloseTo(costUsd, 12);
    expect(answer.streamed.costUsd).toBeCloseTo(costUsd, 12);
  });

  test("is what LiteLLM says in its header", async () => {
    const { costUsd } = await charged({}, { headers: { "x-litellm-response-cost": "0.031" } });
    expect(costUsd).toBe(0.031);
  });

  test("includes a fee per request, also the second time", async () => {
    const price = { input: 1, output: 1, request: 0.005 };
    const { costUsd, streamed } = await charged({ price }, {});
    expect([costUsd, streamed.costUsd]).toEqual([0.006_1, 0.006_1]);
    const listed = await pricing({ provider: "perplexity", model: "sonar" });
    const call = { inputTokens: 1_000, outputTokens: 100, cachedTokens: 0 };
    expect(listed(call)).toBeGreaterThan(5e6); // nano-dollars
    expect(listed(call)).toBe(listed(call));
  });

  test("has cached input at its own price, read and written", async () => {
    const price = { input: 1, output: 0, cached: 0.1, cacheWrite: 1.25 };
    const hit = await charged(
      { provider: "deepseek", price },
      { rawUsage: { prompt_cache_hit_tokens: 500 } },
    );
    expect(hit.costUsd).toBe(0.000_55);
    const rawUsage = { cache_creation_input_tokens: 1_000, cache_read_input_tokens: 1_000 };
    const claude = await charged({ provider: "anthropic", price }, { rawUsage });
    expect(claude.usage).toMatchObject({ inputTokens: 3_000, cachedTokens: 1_000 });
    expect(claude.costUsd).toBe(0.002_35);
  });

  test("is estimated when a gateway says nothing, or nothing but zeros", async () => {
    const rawUsage = { prompt_tokens: 0, completion_tokens: 0, total_tokens: 0 };
    const { costUsd, streamed } = await charged({}, { rawUsage, text: "A long answer" });
    expect(costUsd).toBeGreaterThan(0);
    expect(streamed.costUsd).toBeGreaterThan(0);
  });
});

test("a budget holds for what the provider says it has charged", async () => {
  server.always({ kind: "reply", usage, rawUsage: { cost: 0.6 } });
  const spec = deployment(server, { provider: "openrouter", timeout: "10s" });
  const llm = await models.open({
    fleet: countingFleet(),
    groups: { desk: { deployments: [spec] } },
    budgets: { mesh: { usd: 1 } },
  });
  await llm.generate("desk", "One");
  await llm.generate("desk", "Two");
  await expect(llm.generate("desk", "Three")).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  expect(server.count).toBe(2);
});

test("a server of one's own costs nothing", async () => {
  const price = await pricing({ provider: "ollama", model: "llama3" });
  expect(price({ inputTokens: 1_000, outputTokens: 100, cachedTokens: 0 })).toBe(0);
});

test.each([
  { model: "qwen3-coder:480b-cloud" },
  { model: "gemma4:cloud" },
  { model: "gemma4:31b", baseUrl: "https://ollama.com/v1" },
])("Ollama's paid model $model is not free", async (spec) => {
  const price = await pricing({ provider: "ollama", ...spec });
  expect(price({ inputTokens: 1_000, outputTokens: 100, cachedTokens: 0 })).not.toBe(0);
});

test.each([
  [{ prompt_tokens: 1_000, completion_tokens: 100 }, { costUsd: 0.003_5 }],
  [undefined, { usage: { estimated: true } }],
])(
  "Azure is charged by the model that answers, and an estimate is marked: %o",
  async (told, expected) => {
    const choices = [{ index: 0, delta: { content: "Hi" }, finish_reason: "stop" }];
    server.always({
      kind: "exact",
      events: [{ id: "x", model: "gpt-4o-2024-08-06", choices, usage: told }],
    });
    const { price: _, ...azure } = deployment(server, {
      provider: "azure",
      model: "gpt-4o-mini",
      timeout: "10s",
    });
    const llm = await models.open({ groups: { desk: { deployments: [azure] } } });
    const stream = llm.stream("desk", "Hello");
    await Array.fromAsync(stream);
    expect(await stream.answer).toMatchObject(expected);
  },
);
