import { expect, test } from "vitest";
import { useModels } from "../../../../../test/support/models.ts";
import type { DeploymentSpec } from "../families/deployment-spec.ts";
import { providerModel } from "../provider.ts";

const models = useModels();

/** Answers of 100,000 tokens in and 10,000 out, whole and as events, in the shapes of the providers' documentation. */
function chat(more: object = {}, used: object = {}) {
  const usage = { prompt_tokens: 100_000, completion_tokens: 10_000, ...used };
  const said = { content: "Hi" };
  const choices = [{ index: 0, message: said, delta: said, finish_reason: "stop" }];
  const body = { choices, usage, ...more };
  return { body, events: [body] };
}

function claude(used: object) {
  const usage = { input_tokens: 100_000, output_tokens: 10_000, ...used };
  const message = { type: "message", id: "m", role: "assistant", usage };
  const block = { type: "text", text: "" };
  return {
    body: { ...message, content: [{ ...block, text: "Hi" }], stop_reason: "end_turn" },
    events: [
      { type: "message_start", message },
      { type: "content_block_start", index: 0, content_block: block },
      { type: "content_block_delta", index: 0, delta: { type: "text_delta", text: "Hi" } },
      { type: "content_block_stop", index: 0 },
      { type: "message_delta", delta: { stop_reason: "end_turn" }, usage },
      { type: "message_stop" },
    ],
  };
}

function gemini(used: object, more: object = {}, modelVersion?: string) {
  const body = {
    candidates: [{ content: { parts: [{ text: "Hi" }] }, finishReason: "STOP", ...more }],
    usageMetadata: { promptTokenCount: 100_000, candidatesTokenCount: 10_000, ...used },
    modelVersion,
  };
  return { body, events: [body] };
}

const gpt = { provider: "openai", model: "gpt-5" } as const;
const opus = { provider: "anthropic", model: "claude-opus-5" } as const;
const flash = { provider: "google", model: "gemini-2.5-flash" } as const;
const large = { provider: "mistral", model: "mistral-large-latest" } as const;
const price = { input: 1, output: 0, cacheWrite: 1.25 };
const priority = { service_tier: "priority" };
const searched = claude({ server_tool_use: { web_search_requests: 3, web_fetch_requests: 0 } });
const written = claude({
  input_tokens: 0,
  cache_creation_input_tokens: 100_000,
  cache_creation: { ephemeral_5m_input_tokens: 40_000, ephemeral_1h_input_tokens: 60_000 },
});
const cached = { prompt_tokens_details: { cached_tokens: 100_000 } };
const grounded = gemini({}, { groundingMetadata: { webSearchQueries: ["rain"] } });

test.each<[string, DeploymentSpec, { body: object; events: object[] }, number, true?]>([
  ["the standard tier", gpt, chat({ service_tier: "default" }), 0.225],
  ["priority", gpt, chat({ ...priority, model: "gpt-5-2025-08-07" }), 0.45],
  ["flex", gpt, chat({ service_tier: "flex" }), 0.112_5],
  ["an unknown tier", gpt, chat({ service_tier: "scale" }), 0.225, true],
  ["a tier at one's own price", { ...gpt, price }, chat(priority), 0.1],
  ["another model", gpt, chat({ model: "gpt-4o" }), 0.35],
  ["a model that is not listed", gpt, chat({ model: "newcomer" }), 0.225, true],
  ["a searching model", { ...gpt, model: "gpt-4o-search-preview" }, chat(), 0.35, true],
  [
    "cache writes",
    { ...gpt, price },
    chat({}, { prompt_tokens_details: { cache_write_tokens: 100_000 } }),
    0.125,
  ],
  ["Claude's standard", opus, claude({ service_tier: "standard", inference_geo: "global" }), 0.75],
  ["Claude's priority", opus, claude(priority), 0.75, true],
  ["Claude's fast mode", opus, claude({ speed: "fast" }), 0.75, true],
  ["Claude in the US", opus, claude({ inference_geo: "us" }), 0.825],
  ["cache writes for an hour", opus, written, 1.1],
  ["these at one's own price", { ...opus, price }, written, 0.17],
  ["Claude's searches", opus, searched, 0.78],
  ["these without a price", { ...opus, price }, searched, 0.1, true],
  ["Google's flex", flash, gemini({ serviceTier: "flex" }), 0.027_5],
  ["Vertex's priority", flash, gemini({ trafficType: "ON_DEMAND_PRIORITY" }), 0.055, true],
  ["Google's search", flash, grounded, 0.055, true],
  [
    "a long prompt",
    { ...flash, model: "gemini-1.5-pro" },
    gemini({ promptTokenCount: 300_000 }),
    0.85,
  ],
  [
    "an alias that is resolved",
    { ...flash, model: "gemini-flash-latest" },
    gemini({}, {}, flash.model),
    0.055,
  ],
  ["an alias that is not", large, chat({ model: large.model }, cached), 0.02, true],
  ["Mistral's fixed name", large, chat({ model: "mistral-large-2512" }), 0.065],
])("an answer is charged, or flagged, for %s", async (_, spec, { body, events }, usd, unpriced) => {
  const server = await models.server();
  server.next({ kind: "exact", body });
  server.next({ kind: "exact", events });
  const model = providerModel({ ...spec, baseUrl: server.url, apiKey: "key" });
  const request = { messages: [{ role: "user" as const, text: "Hello" }] };
  const options = { signal: new AbortController().signal };
  const whole = await model.generate(request, options);
  const end = (await Array.fromAsync(model.stream(request, options))).at(-1);
  for (const reply of [whole, end?.type === "end" ? end.reply : undefined])
    expect([reply?.costUsd, reply?.unpriced]).toEqual([expect.closeTo(usd, 9), unpriced]);
});

test("what is known of a flagged answer counts for its budget", async () => {
  const server = await models.server();
  server.always({ kind: "exact", body: chat({ service_tier: "scale" }).body });
  const deployments = [{ ...gpt, baseUrl: server.url, apiKey: "key" }];
  const llm = await models.open({
    groups: { default: { deployments } },
    budgets: { mesh: { usd: 0.25 } },
  });
  expect(await llm.generate("a", "One")).toMatchObject({ costUsd: 0.225, unpriced: true });
  await expect(llm.generate("a", "Two")).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
});
