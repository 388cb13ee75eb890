import type { DeploymentSpec, FailureKind } from "@plexus/llm";

// Synthetic answers in the shapes that the providers' documentation gives; `table.ts` names the pages.

export type Provider = NonNullable<DeploymentSpec["provider"]>;
/** What a provider answers, and what that means. */
export type ProviderAnswer = [
  Provider,
  status: number,
  FailureKind,
  body: unknown,
  headers?: Record<string, string>,
];

export const openAi = (message: string, code: string | null, type = "invalid_request_error") => ({
  error: { message, type, param: null, code },
});
const anthropic = (type: string, message: string) => ({ type: "error", error: { type, message } });
const google = (code: number, status: string, message: string, ...details: object[]) => ({
  error: { code, message, status, details },
});
const reason = (name: string) => ({
  "@type": "type.googleapis.com/google.rpc.ErrorInfo",
  reason: name,
});
const mistral = (message: unknown, type: string, code: string) => ({
  object: "error",
  message,
  type,
  param: null,
  code,
});
export const PROVIDER_ANSWERS: readonly ProviderAnswer[] = [
  [
    "openai",
    400,
    "request",
    openAi("Invalid value for 'messages': at least one is required.", null),
  ],
  ["openai", 400, "request", openAi("messages[0]: missing key 'role', invalid token", null)],
  ["openai", 401, "auth", openAi("Incorrect API key provided: sk-abc***xyz.", "invalid_api_key")],
  ["openai", 403, "auth", openAi("Country not supported", "unsupported_country_region_territory")],
  ["openai", 404, "missing", openAi("The model `gpt-x` does not exist", "model_not_found")],
  ["openai", 400, "tooLong", openAi("Reduce the length.", "context_length_exceeded")],
  ["xai", 400, "tooLong", openAi("This model's maximum prompt length is 131072.", null)],
  ["openai", 400, "refused", openAi("Invalid prompt: it was flagged", "invalid_prompt")],
  [
    "openai",
    429,
    "credit",
    openAi("You exceeded your current quota", "insufficient_quota", "insufficient_quota"),
  ],
  ["openai", 429, "credit", openAi("No credit", "credit_balance_exhausted", "insufficient_quota")],
  [
    "openai",
    429,
    "tooLong",
    openAi(
      "Request too large for gpt-4o on tokens per min (TPM): Limit 30000, Requested 50000.",
      "rate_limit_exceeded",
      "tokens",
    ),
  ],
  [
    "openai",
    429,
    "rateLimit",
    openAi("Rate limit reached for requests", "rate_limit_exceeded", "requests"),
  ],
  [
    "openai",
    503,
    "server",
    openAi("Slow down", "server_is_overloaded", "service_unavailable_error"),
  ],
  [
    "azure",
    400,
    "refused",
    {
      error: {
        code: "content_filter",
        status: 400,
        message: "The response was filtered",
        innererror: { code: "ResponsibleAIPolicyViolation" },
      },
    },
  ],
  [
    "azure",
    401,
    "auth",
    {
      error: {
        code: "401",
        message: "Access denied due to invalid subscription key or wrong API endpoint.",
      },
    },
  ],
  [
    "azure",
    404,
    "missing",
    {
      error: {
        code: "DeploymentNotFound",
        message: "The API deployment for this resource does not exist.",
      },
    },
  ],
  [
    "anthropic",
    400,
    "credit",
    anthropic(
      "invalid_request_error",
      "Your credit balance is too low to access the Anthropic API.",
    ),
  ],
  [
    "anthropic",
    400,
    "credit",
    anthropic("invalid_request_error", "You have reached your specified API usage limits."),
  ],
  [
    "anthropic",
    400,
    "tooLong",
    anthropic("invalid_request_error", "prompt is too long: 208310 tokens > 200000 maximum"),
  ],
  [
    "anthropic",
    400,
    "request",
    anthropic("invalid_request_error", "messages: roles must alternate"),
  ],
  [
    "anthropic",
    402,
    "credit",
    anthropic("billing_error", "There is an issue with your billing information."),
  ],
  ["anthropic", 404, "missing", anthropic("not_found_error", "model: claude-1")],
  ["anthropic", 413, "tooLong", anthropic("request_too_large", "Request exceeds the maximum size")],
  ["anthropic", 529, "server", anthropic("overloaded_error", "Overloaded")],
  [
    "google",
    400,
    "auth",
    google(
      400,
      "INVALID_ARGUMENT",
      "API key not valid. Please pass a valid API key.",
      reason("API_KEY_INVALID"),
    ),
  ],
  [
    "google",
    400,
    "auth",
    google(400, "FAILED_PRECONDITION", "User location is not supported for the API use."),
  ],
  [
    "google",
    400,
    "unsupported",
    google(400, "INVALID_ARGUMENT", "Developer instruction is not enabled for models/gemma-3"),
  ],
  [
    "google",
    400,
    "tooLong",
    google(
      400,
      "INVALID_ARGUMENT",
      "The input token count (1200000) exceeds the maximum number of tokens allowed (1048576).",
    ),
  ],
  [
    "google",
    402,
    "credit",
    google(402, "RESOURCE_EXHAUSTED", "Your prepayment credits are depleted."),
  ],
  [
    "google",
    404,
    "missing",
    google(
      404,
      "NOT_FOUND",
      "models/gemini-1 is not found for API version v1beta, or is not supported for generateContent.",
    ),
  ],
  [
    "google",
    429,
    "rateLimit",
    google(
      429,
      "RESOURCE_EXHAUSTED",
      "You exceeded your current quota, please check your plan and billing details.",
    ),
  ],
  ["google", 503, "server", google(503, "UNAVAILABLE", "The model is overloaded.")],
  ["mistral", 400, "missing", mistral("Invalid model: mistral-9", "invalid_model", "1500")],
  [
    "mistral",
    422,
    "request",
    mistral(
      { detail: [{ type: "missing", loc: ["body", "messages"], msg: "Field required" }] },
      "invalid_request_error",
      "1000",
    ),
  ],
  [
    "mistral",
    429,
    "rateLimit",
    mistral(
      "Service tier capacity exceeded for this model.",
      "service_tier_capacity_exceeded",
      "3505",
    ),
  ],
  [
    "xai",
    400,
    "auth",
    {
      code: "Client specified an invalid argument",
      error:
        "Incorrect API key provided: ab***cd. You can obtain an API key from https://console.x.ai.",
    },
  ],
  [
    "xai",
    403,
    "credit",
    {
      code: "The caller does not have permission to execute the specified operation",
      error: "Your newly created team doesn't have any credits yet.",
    },
  ],
  ["xai", 403, "refused", { code: "forbidden", error: "Content violates usage guidelines." }],
  ["deepseek", 400, "missing", openAi("Model Not Exist", "invalid_request_error")],
  ["deepseek", 400, "refused", openAi("Content Exists Risk", "invalid_request_error")],
  [
    "deepseek",
    402,
    "credit",
    openAi("Insufficient Balance", "invalid_request_error", "unknown_error"),
  ],
  [
    "groq",
    400,
    "unusable",
    {
      error: {
        message: "Failed to generate JSON.",
        type: "invalid_request_error",
        code: "json_validate_failed",
        failed_generation: "{",
      },
    },
  ],
  ["groq", 400, "credit", openAi("Access is blocked", "blocked_api_access")],
  ["groq", 400, "missing", openAi("The model `x` has been decommissioned", "model_decommissioned")],
  [
    "groq",
    413,
    "tooLong",
    openAi("Request too large on tokens per minute", "rate_limit_exceeded", "tokens"),
  ],
  ["groq", 498, "server", openAi("Flex tier capacity exceeded", "capacity_exceeded")],
];
