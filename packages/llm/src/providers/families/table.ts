import type { DeploymentSpec } from "./deployment-spec.ts";
import { grammarBody } from "./grammar-schema.ts";
import { mistralBody } from "./mistral-body.ts";
import type { ProviderFamily, RequestRules, Wire } from "./family.ts";

/**
 * Rules for OpenAI's reasoning models, with any gateway prefix. The `-chat` models do not reason. "Azure OpenAI reasoning models"
 * (https://learn.microsoft.com/en-us/azure/ai-services/openai/how-to/reasoning): `max_completion_tokens`, no temperature. From GPT-5.1 on,
 * models accept a temperature while they do not reason, which Plexus learns from their errors. Chat completions accept tools for GPT-5.6
 * only without reasoning (https://github.com/BerriAI/litellm/pull/34569). Most GPT-6 models cannot turn reasoning off.
 */
const openAiModels: readonly (readonly [RegExp, Partial<RequestRules>])[] = [
  [/(?:^|[/:])(?:o\d|gpt-[5-9])(?![^/]*-chat)/, { maxTokens: "max_completion_tokens" }],
  [/(?:^|[/:])(?:o\d|gpt-5(?![.\d]))(?![^/]*-chat)/, { without: ["temperature"] }],
  [/(?:^|[/:])gpt-5\.(?:[6-9]|\d\d)(?![^/]*-chat)/, { toolsWithoutReasoning: "unasked" }],
  [/(?:^|[/:])(?:o\d|gpt-[5-9]|codex-)(?![^/]*-(?:chat|search))/, { reasons: true }],
  [/(?:^|[/:])(?:chat)?gpt-[34]/, { reasons: false }],
];

/**
 * Request rules for Claude: "Thinking configuration"
 * (https://platform.claude.com/docs/en/build-with-claude/thinking/reference/configuration)
 */
const claudeModels: readonly (readonly [RegExp, Partial<RequestRules>])[] = [
  [/claude-(?:[a-z]+-(?:4-[6-9]|[5-9])|mythos)/, { thinkingBudget: false }],
  [/claude-3-(?!7)/, { without: ["reasoningEffort"], reasonsOnlyIfAsked: true }],
];

/** Request rules for Gemini models, as https://ai.google.dev/gemini-api/docs/thinking states them. */
const geminiModels: readonly (readonly [RegExp, Partial<RequestRules>])[] = [
  [/gemini-2\.5/, { thinkingBudget: true }],
  [/gemini-(?:1|2\.0)|gemma-[1-3]/, { without: ["reasoningEffort"], reasonsOnlyIfAsked: true }],
];

/**
 * DeepSeek answers 400 if tool calls come back without their reasoning ("Thinking Mode",
 * https://api-docs.deepseek.com/guides/thinking_mode).
 */
const deepSeekModels: readonly (readonly [RegExp, Partial<RequestRules>])[] = [
  [/deepseek/i, { returnReasoning: "always" }],
];

/**
 * "Priority Processing" (https://openai.com/api-priority-processing/) has a price for each model; "Flex processing"
 * (https://developers.openai.com/api/docs/guides/flex-processing) is billed as batches are. A project's settings may choose the tier.
 */
const openAiTiers: NonNullable<ProviderFamily["tiers"]> = [
  ["flex", 0.5],
  ["priority", 2.5, /^gpt-5\.5(?:-[\d-]{10})?$/],
  ["priority", 2, /^gpt-5(?:\.[124]|\.4-mini)?(?:-[\d-]{10})?$/],
  ["priority", 1.8, /^gpt-5-mini(?:-[\d-]{10})?$/],
  ["priority", 1.75, /^gpt-4\.1(?:-[\d-]{10})?$/],
];

/**
 * The provider table, with one row for how each provider behaves in practice. Gateways forward the errors of upstream providers, so the
 * error codes of all rows apply everywhere. A provider's own row takes precedence.
 */
export const PROVIDERS: readonly ProviderFamily[] = [
  {
    // "Error codes" (https://developers.openai.com/docs/guides/error-codes) and "Troubleshooting API usage and spend limits"
    // (https://help.openai.com/en/articles/6614457-troubleshooting-api-usage-and-spend-limits): error.code tells quota from credit
    name: "openai",
    wire: "openai",
    keyVariables: ["OPENAI_API_KEY"],
    baseUrl: "https://api.openai.com/v1",
    hosts: /(?:^|\.)openai\.com$/,
    models: openAiModels,
    tiers: openAiTiers,
    codes: {
      auth: [
        "invalid_api_key",
        "invalid_organization",
        "mismatched_organization",
        "account_deactivated",
        "unsupported_country_region_territory",
        "ip_not_authorized",
      ],
      credit: [
        "insufficient_quota",
        "credit_balance_exhausted",
        "organization_usage_limit_exceeded",
        "organization_spend_limit_exceeded",
        "project_spend_limit_exceeded",
        "api_key_spend_limit_exceeded",
        "billing_hard_limit_reached",
        "billing_not_active",
      ],
      missing: ["model_not_found"],
      tooLong: ["context_length_exceeded", "string_above_max_length"],
      refused: ["content_policy_violation", "invalid_prompt"],
      unsupported: ["unsupported_parameter", "unsupported_value"],
      rateLimit: ["rate_limit_exceeded", "slow_down"],
      server: ["server_error", "server_is_overloaded", "engine_overloaded"],
    },
  },
  {
    // Flagged prompts are 400 with `content_filter` (https://learn.microsoft.com/en-us/answers/questions/5896505/); the address ends
    // in /openai/v1 (https://learn.microsoft.com/en-us/azure/ai-services/openai/how-to/reasoning)
    name: "azure",
    wire: "openai",
    spanName: "azure.ai.openai",
    keyVariables: ["AZURE_OPENAI_API_KEY", "AZURE_API_KEY"],
    hosts: /\.(?:openai|services\.ai|cognitiveservices)\.azure\.(?:com|us|cn)$/,
    models: openAiModels,
    codes: {
      refused: ["content_filter", "ResponsibleAIPolicyViolation"],
      missing: ["DeploymentNotFound", "OperationNotSupported"],
      auth: ["PermissionDenied", "AccessDenied"],
      rateLimit: ["TooManyRequests", "NoCapacity"],
    },
  },
  {
    // "Errors" (https://platform.claude.com/docs/en/api/errors). A lack of credit is a 402, or a 400 with only a message: see
    // `answer-texts.ts`
    name: "anthropic",
    wire: "anthropic",
    baseUrl: "https://api.anthropic.com/v1",
    keyVariables: ["ANTHROPIC_API_KEY"],
    request: { strictSchema: false, thinkingBudget: true },
    models: claudeModels,
    // "Data residency" (https://platform.claude.com/docs/en/manage-claude/data-residency): a workspace's settings may choose the region
    regions: new Map([["us", 1.1]]),
    hosts: /(?:^|\.)anthropic\.com$/,
    codes: {
      auth: ["authentication_error", "permission_error"],
      credit: ["billing_error", "enforced_spend_limit_reached"],
      missing: ["not_found_error"],
      tooLong: ["request_too_large"],
      rateLimit: ["rate_limit_error"],
      server: ["api_error", "overloaded_error", "timeout_error"],
    },
  },
  {
    // "Troubleshooting guide" (https://ai.google.dev/gemini-api/docs/troubleshooting): a free tier that is not offered here is 400 with
    // FAILED_PRECONDITION, an invalid key 400 with the reason API_KEY_INVALID; RetryInfo says how long to wait
    name: "google",
    wire: "google",
    baseUrl: "https://generativelanguage.googleapis.com/v1beta",
    keyVariables: ["GOOGLE_GENERATIVE_AI_API_KEY", "GEMINI_API_KEY", "GOOGLE_API_KEY"],
    spanName: "gcp.gemini",
    request: { strictSchema: false },
    models: geminiModels,
    // "Optimization" (https://ai.google.dev/gemini-api/docs/optimization): priority is "75% to 100% more"
    tiers: [["flex", 0.5]],
    hosts: /(?:^|\.)googleapis\.com$/,
    codes: {
      auth: [
        "API_KEY_INVALID",
        "API_KEY_SERVICE_BLOCKED",
        "UNAUTHENTICATED",
        "PERMISSION_DENIED",
        "SERVICE_DISABLED",
        "FAILED_PRECONDITION",
      ],
      credit: ["BILLING_DISABLED"],
      missing: ["NOT_FOUND"],
      rateLimit: ["RESOURCE_EXHAUSTED", "RATE_LIMIT_EXCEEDED"],
      server: ["INTERNAL", "UNAVAILABLE", "DEADLINE_EXCEEDED"],
    },
  },
  {
    // "Troubleshooting Amazon Bedrock API Error Codes" (https://docs.aws.amazon.com/bedrock/latest/userguide/troubleshooting-api-error-codes.html):
    // the code is in the header x-amzn-errortype. A ValidationException says only in words what is wrong
    name: "bedrock",
    wire: "bedrock",
    spanName: "aws.bedrock",
    keyVariables: ["AWS_BEARER_TOKEN_BEDROCK"],
    request: { strictSchema: false },
    models: [
      [/claude/, { thinkingBudget: true }],
      ...claudeModels,
      [/amazon\.nova/, { reasonsOnlyIfAsked: true }],
    ],
    codes: {
      auth: [
        "ExpiredToken",
        "UnrecognizedClient",
        "InvalidSignature",
        "IncompleteSignature",
        "NotAuthorized",
        "RequestExpired",
      ],
      missing: ["ResourceNotFound"],
      unusable: ["ModelErrorException"],
      rateLimit: ["Throttling", "ServiceQuotaExceeded", "ModelNotReady"],
    },
  },
  {
    // Gemini and Claude, each in its maker's format ("Claude on Vertex AI", https://docs.anthropic.com/en/api/claude-on-vertex-ai).
    // Errors have Google's codes, or Anthropic's
    name: "vertex",
    wire: "google",
    spanName: "gcp.vertex_ai",
    keyVariables: ["GOOGLE_VERTEX_API_KEY"],
    request: { strictSchema: false },
    models: [[/claude/, { thinkingBudget: true }], ...claudeModels, ...geminiModels],
    tiers: [["flex", 0.5]],
    codes: {},
  },
  {
    // "Error glossary" (https://docs.mistral.ai/resources/error-glossary). It refuses every setting that it does not know
    // (https://github.com/mistralai/platform-docs-public/issues/7): the seed is `random_seed`, a stream tells its usage unasked
    name: "mistral",
    wire: "openai",
    keyVariables: ["MISTRAL_API_KEY"],
    baseUrl: "https://api.mistral.ai/v1",
    hosts: /(?:^|\.)mistral\.ai$/,
    request: { streamUsage: false, returnReasoning: "own" },
    body: mistralBody,
    codes: {
      missing: ["unknown_model", "invalid_model"],
      rateLimit: ["service_tier_capacity_exceeded"],
    },
  },
  {
    // "Debugging errors" (https://docs.x.ai/developers/debugging): an incorrect key is 400. "Consumption and rate limits"
    // (https://docs.x.ai/developers/rate-limits): reasoning is counted beside completion_tokens. "Cost
    // tracking" (https://docs.x.ai/developers/cost-tracking): what was charged, in ticks of 10⁻¹⁰ US$
    name: "xai",
    wire: "openai",
    spanName: "x_ai",
    keyVariables: ["XAI_API_KEY"],
    baseUrl: "https://api.x.ai/v1",
    hosts: /(?:^|\.)x\.ai$/,
    request: { maxTokens: "max_completion_tokens" },
    codes: {},
    cost: ({ cost_in_usd_ticks: ticks }) => (typeof ticks === "number" ? ticks / 1e10 : undefined),
  },
  {
    // "Error codes" (https://api-docs.deepseek.com/quick_start/error_codes): 402 without credit. "JSON output"
    // (https://api-docs.deepseek.com/guides/json_mode): only json_object, and the prompt has to ask for JSON
    name: "deepseek",
    wire: "openai",
    keyVariables: ["DEEPSEEK_API_KEY"],
    baseUrl: "https://api.deepseek.com",
    hosts: /(?:^|\.)deepseek\.com$/,
    request: { json: "object", returnReasoning: "always" },
    // "Thinking Mode" (https://api-docs.deepseek.com/guides/thinking_mode): thinking is on by default
    models: [
      [
        /^deepseek-(?!chat)/,
        { ignoredWhileThinking: ["temperature", "topP", "presencePenalty", "frequencyPenalty"] },
      ],
    ],
    codes: {},
  },
  {
    // "API error codes" (https://console.groq.com/docs/errors); "Flex processing" (https://console.groq.com/docs/flex-processing): 498;
    // "Structured outputs" (https://console.groq.com/docs/structured-outputs): only some models are held to a schema
    name: "groq",
    wire: "openai",
    keyVariables: ["GROQ_API_KEY"],
    baseUrl: "https://api.groq.com/openai/v1",
    hosts: /(?:^|\.)groq\.com$/,
    request: { maxTokens: "max_completion_tokens", strictSchema: false },
    models: [[/gpt-oss/, { strictSchema: true }]],
    tiers: [["flex", 1]],
    codes: {
      auth: ["organization_restricted"],
      credit: ["blocked_api_access"], // "Spend Limits" (https://console.groq.com/docs/spend-limits)
      missing: ["model_decommissioned", "model_terms_required"],
      unusable: ["json_validate_failed", "tool_use_failed"],
      server: ["capacity_exceeded"],
    },
  },
  {
    // "Errors and debugging" (https://openrouter.ai/docs/api/reference/errors-and-debugging): 200 with an error inside, 403 for
    // flagged input, 402 with Retry-After while other calls hold the credit. "Usage accounting"
    // (https://openrouter.ai/docs/use-cases/usage-accounting): with a key of one's own, `cost` is only OpenRouter's share
    name: "openrouter",
    wire: "openai",
    keyVariables: ["OPENROUTER_API_KEY"],
    baseUrl: "https://openrouter.ai/api/v1",
    hosts: /(?:^|\.)openrouter\.ai$/,
    models: deepSeekModels,
    codes: { rateLimit: ["openrouter_in_flight_budget", "in_flight_budget_exhausted"] },
    cost: ({ cost, is_byok: own, cost_details: details }) => {
      if (own !== true) return cost;
      const { upstream_inference_cost: upstream } = (details ?? {}) as Record<string, unknown>;
      return typeof upstream === "number" ? Number(cost) + upstream : undefined;
    },
  },
  {
    // A fee per request beside the tokens. Its own chat completions were to end on 27 September 2026, in favour of the Agent API
    // (https://docs.perplexity.ai/docs/agent-api/migrate-from-sonar/overview, https://github.com/vercel/ai/releases/tag/@ai-sdk%2Fperplexity@3.1.0);
    // gateways answer in this form, so an address has to be given
    name: "perplexity",
    wire: "openai",
    keyVariables: ["PERPLEXITY_API_KEY"],
    hosts: /(?:^|\.)perplexity\.ai$/,
    codes: {},
    cost: ({ cost }) => (cost as { total_cost?: unknown } | undefined)?.total_cost,
  },
  {
    // "OpenAI compatibility" (https://docs.ollama.com/api/openai-compatibility)
    name: "ollama",
    wire: "openai",
    baseUrl: "http://localhost:11434/v1",
    body: grammarBody,
    codes: {},
    free: true,
  },
  {
    // "OpenAI-compatible server" (https://docs.vllm.ai/en/latest/serving/openai_compatible_server.html)
    name: "vllm",
    wire: "openai",
    baseUrl: "http://localhost:8000/v1",
    body: grammarBody,
    codes: { missing: ["NotFoundError"] },
    free: true,
  },
  {
    // Any other gateway. LiteLLM's errors carry the names of its exceptions ("Exception mapping",
    // https://docs.litellm.ai/docs/exception_mapping); llama.cpp's server has codes of its own
    name: "openai-compatible",
    wire: "openai",
    models: [...openAiModels, ...deepSeekModels],
    body: grammarBody,
    codes: {
      auth: ["AuthenticationError", "PermissionDeniedError", "token_not_found_in_db"],
      credit: [
        "budget_exceeded",
        "insufficient_balance",
        "payment_required",
        "exceeded_current_quota_error",
        "Arrearage",
      ],
      missing: ["key_model_access_denied"],
      tooLong: ["ContextWindowExceededError", "exceed_context_size_error"],
      refused: ["ContentPolicyViolationError", "data_inspection_failed"],
      unsupported: ["UnsupportedParamsError"],
      rateLimit: ["RateLimitError"],
      server: ["ServiceUnavailableError", "InternalServerError", "BadGatewayError"],
    },
    cost: ({ cost }) =>
      typeof cost === "object" ? (cost as Record<string, unknown>)?.["total_cost"] : cost,
  },
];

/** The table row for a deployment: that of the provider it names, or else of the provider that its `baseUrl` belongs to. */
export function familyOf({ provider, baseUrl }: DeploymentSpec): ProviderFamily {
  const named = provider === "openai-compatible" ? undefined : provider;
  const host = URL.parse(baseUrl ?? "")?.hostname ?? "";
  const found = PROVIDERS.find(({ name, hosts }) =>
    named === undefined ? hosts?.test(host) : name === named,
  );
  return found ?? PROVIDERS.at(-1)!;
}

/** True for a server of one's own. Ollama also has paid models (https://docs.ollama.com/cloud). */
export function isFree(spec: DeploymentSpec): boolean {
  const isCloud = URL.parse(spec.baseUrl ?? "")?.hostname === "ollama.com";
  return familyOf(spec).free === true && !isCloud && !/:(?:[^:]*-)?cloud$/.test(spec.model);
}

/** Whether a deployment names its provider and uses that provider's own URL. */
export function usesProviderUrl(spec: DeploymentSpec): boolean {
  const { name, hosts } = familyOf(spec);
  if (spec.provider !== name) return false;
  return (
    spec.baseUrl === undefined || hosts?.test(URL.parse(spec.baseUrl)?.hostname ?? "") === true
  );
}

/** Maps the `provider` names of the AI SDK's model objects to their wire formats. */
const SDK_WIRES: readonly (readonly [RegExp, Wire])[] = [
  [/(?:^|\.)anthropic\.messages$/, "anthropic"],
  [/^google\.(?:generative-ai|vertex\.chat)$/, "google"],
  [/^amazon-bedrock$/, "bedrock"],
  [/^(?:openai|azure)\.responses$/, "responses"],
];

/** A deployment's wire format. A URL alone selects rules but no format, because Anthropic and Google also offer OpenAI's format. */
export function wireOf(spec: DeploymentSpec): Wire {
  const { provider = "openai-compatible", model, api, sdkModel } = spec;
  if (sdkModel) return SDK_WIRES.find(([name]) => name.test(sdkModel.provider))?.[1] ?? "sdk";
  if (provider === "vertex" && model.startsWith("claude")) return "anthropic";
  const wire = provider === "openai-compatible" ? "openai" : familyOf(spec).wire;
  const named = api ?? (/\/responses\/?(?:\?|$)/.test(spec.baseUrl ?? "") ? "responses" : "chat");
  return wire === "openai" && named === "responses" ? named : wire;
}
