import { createAnthropic } from "@ai-sdk/anthropic";
import { expect, test } from "vitest";
import { deployment, useModels } from "../../../../test/support/models.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { extentOf } from "./request-extent.ts";

const models = useModels();
const enabled = { type: "enabled", budgetTokens: 9_000 };
const claude = { provider: "anthropic", model: "claude-haiku-4-5" } as const;
const chat = { model: "local" };
const viaChat = (openaiCompatible: object) => ({ providerOptions: { openaiCompatible } });
const thinks = { providerOptions: { anthropic: { thinking: enabled } } };
const search = (id: `${string}.${string}`, args = {}) => ({
  name: "web_search",
  description: "",
  input: {},
  provider: { id, args, executes: true },
});
const extent = (spec: DeploymentSpec, request: object) =>
  extentOf({ messages: [], ...request }, spec);

test.each<[string, DeploymentSpec, object, number]>([
  ["a deployment's thinking", { ...claude, ...thinks }, {}, 9_500],
  [
    "thinking that the call turns off",
    { ...claude, ...thinks },
    { providerOptions: { anthropic: { thinking: { type: "disabled" } } } },
    500,
  ],
  [
    "thinking without a budget",
    claude,
    { providerOptions: { anthropic: { thinking: { type: "enabled" } } } },
    1_524,
  ],
  ["an effort", claude, { reasoningEffort: "high" }, 500],
  ["Claude at Vertex", { ...claude, provider: "vertex" }, thinks, 9_500],
  [
    "Bedrock",
    { ...claude, provider: "bedrock" },
    { providerOptions: { amazonBedrock: { reasoningConfig: enabled } } },
    9_500,
  ],
  [
    "Gemini",
    { provider: "google", model: "gemini-2.5-pro" },
    { providerOptions: { vertex: { thinkingConfig: { thinkingBudget: 9_000 } } } },
    9_500,
  ],
  ["a gateway's reasoning", chat, viaChat({ reasoning: { max_tokens: 9_000 } }), 9_500],
  ["a limit among the options", chat, viaChat({ max_completion_tokens: 7_000 }), 7_000],
  ["several answers", chat, viaChat({ n: 3 }), 1_500],
  ["another provider's options", chat, thinks, 500],
])("the output of a request with 500 maxTokens: %s", (_, spec, request, tokens) => {
  expect(extent(spec, request).outputFor(500)).toBe(tokens);
});

test.each(["minimal", "low", "medium", "high", "xhigh", "max"] as const)(
  "the output covers what a framework's own model asks for at the effort %s",
  async (reasoning) => {
    const server = await models.server();
    const model = createAnthropic({ baseURL: server.url, apiKey: "key" })(claude.model);
    const prompt = [{ role: "user" as const, content: [{ type: "text" as const, text: "Hi" }] }];
    const options = { prompt, reasoning, maxOutputTokens: 500 };
    const { request } = await model.doGenerate(options);
    const { outputFor } = extent(chat, { reasoningEffort: reasoning, relay: { model, options } });
    expect(request?.body).toMatchObject({ max_tokens: outputFor(500) });
  },
);

test("only the searches that the deployment's provider runs count", () => {
  const tools = [
    search("anthropic.web_search_20250305", { maxUses: 2 }),
    search("anthropic.tool_search_bm25_20251119"),
    search("openai.web_search"),
  ];
  const gpt = { provider: "openai", model: "gpt-5" } as const;
  expect(extent(claude, { tools }).searches).toBe(2);
  expect(extent(gpt, { tools }).searches).toBe(5);
  expect(extent(gpt, { tools, providerOptions: { openai: { maxToolCalls: 9 } } }).searches).toBe(9);
});

const searches = { tools: [search("anthropic.web_search_20250305", { maxUses: 1 })] };

test.each([
  ["think", thinks, { inputTokens: 5, outputTokens: 9_500 }],
  ["search", searches, { inputTokens: 12_000, outputTokens: 500 }],
])("concurrent calls that %s stay within their budget", async (_, more, usage) => {
  const server = await models.server();
  server.always({ kind: "reply", text: "Yes", usage });
  const groups = { default: { deployments: [deployment(server, claude)] } };
  const llm = await models.open({ groups, budgets: { mesh: { tokens: 50_000 } } });
  const ask = (n: number) => llm.generate("desk", { prompt: `${n}?`, maxTokens: 500, ...more });
  await Promise.allSettled(Array.from({ length: 20 }, (__, n) => ask(n)));
  expect(server.count).toBeGreaterThan(1);
  expect(server.count * (usage.inputTokens + usage.outputTokens)).toBeLessThanOrEqual(50_000);
});

test("a budget that is smaller than the allowance for searches still admits a call", async () => {
  const groups = { default: { deployments: [deployment(await models.server(), claude)] } };
  const llm = await models.open({ groups, budgets: { mesh: { tokens: 5_000 } } });
  await expect(
    llm.generate("desk", { prompt: "Hi", maxTokens: 500, ...searches }),
  ).resolves.toBeDefined();
});
