import type { FailureKind } from "../../base/failure.ts";
import type { PromptCache } from "../history/cache-rules.ts";
import type { HistoryRules } from "../history/history-rules.ts";

/** Providers that have a row in `table.ts`. `openai-compatible` is any gateway that speaks OpenAI's chat completions. */
export type ProviderName =
  | "openai-compatible"
  | "openai"
  | "azure"
  | "anthropic"
  | "google"
  | "bedrock"
  | "vertex"
  | "mistral"
  | "xai"
  | "deepseek"
  | "groq"
  | "openrouter"
  | "perplexity"
  | "ollama"
  | "vllm";

/** A format of requests. `openai` is chat completions, `bedrock` is Converse, and `sdk` whatever an unknown model object speaks. */
export type Wire = "openai" | "responses" | "anthropic" | "google" | "bedrock" | "sdk";

/** Settings of a request that not every model takes. */
export type Setting =
  | "temperature"
  | "seed"
  | "topP"
  | "frequencyPenalty"
  | "presencePenalty"
  | "stop"
  | "reasoningEffort";

/** How a model is told that its answer must be JSON of a schema. */
export type JsonMode =
  /** Through `response_format` with the schema, or the provider's equivalent. */
  | "schema"
  /** `response_format: json_object`, and the schema in the prompt. */
  | "object"
  /** Only the prompt asks for JSON. */
  | "prompt";

/** The rules for building a request to one model. */
export interface RequestRules {
  readonly history: HistoryRules;
  readonly promptCache: PromptCache;
  /** The name of the request field for the output limit. */
  readonly maxTokens: "max_tokens" | "max_completion_tokens";
  /** Settings that the model refuses: they are left out. */
  readonly without: readonly Setting[];
  readonly json: JsonMode;
  /**
   * With `json: "schema"`, whether the model is forced to follow the schema (`strict: true`). The schema must then require every property
   * and allow no others. Any other schema is sent as a hint (`strict: false`).
   */
  readonly strictSchema: boolean;
  /** Whether a stream reports its usage only on request (`stream_options`). */
  readonly streamUsage: boolean;
  /** When to send `reasoning_effort: "none"`, without which chat completions refuse tools: if no effort is set (`unasked`), or `always`. */
  readonly toolsWithoutReasoning: "never" | "unasked" | "always";
  /** The efforts that the model accepts. Set once the model has rejected an effort. */
  readonly efforts?: readonly string[];
  /** Whether this is an OpenAI reasoning model, whose reasoning only the Responses API returns. Undefined if the name does not tell. */
  readonly reasons?: boolean;
  /** True if the model does not reason unless a request asks for it, so that leaving the effort out means `none`. */
  readonly reasonsOnlyIfAsked?: boolean;
  /** Whether unsigned reasoning is sent back with its tool calls: the model's `own` reasoning, or `always` some text in every turn. */
  readonly returnReasoning: "never" | "own" | "always";
  /** Settings that have no effect, and no error, unless `reasoningEffort` is `none`: they are left out. */
  readonly ignoredWhileThinking: readonly Setting[];
  /** Whether the model takes a thinking budget in tokens instead of an effort, in Anthropic's and Google's formats. */
  readonly thinkingBudget: boolean;
}

/** One row of the provider table, which describes how a provider behaves in practice. */
export interface ProviderFamily {
  readonly name: ProviderName;
  /** The wire format of a deployment that names this provider. */
  readonly wire: Wire;
  /** The provider's value for OpenTelemetry's `gen_ai.provider.name`, if that is not `name`. */
  readonly spanName?: string;
  /** The API's default URL. */
  readonly baseUrl?: string;
  /** Environment variables that supply the API key if the deployment has none. The first that is set wins. */
  readonly keyVariables?: readonly string[];
  /** Recognises a base URL when no provider is named. */
  readonly hosts?: RegExp;
  /** Request rules for all the provider's models, where they differ from the defaults. */
  readonly request?: Partial<RequestRules>;
  /** Request rules for particular models. Every pattern that matches the model's name adds its rules. */
  readonly models?: readonly (readonly [RegExp, Partial<RequestRules>])[];
  /** Changes a request's body where names or forms differ from OpenAI's. */
  readonly body?: (body: Record<string, unknown>) => Record<string, unknown>;
  /** The error codes in the provider's response bodies, by the kind of failure that they mean. */
  readonly codes: Readonly<Partial<Record<FailureKind, readonly string[]>>>;
  /** Reads the cost in US dollars from a response's `usage`. */
  readonly cost?: (usage: Readonly<Record<string, unknown>>) => unknown;
  /** Price multipliers of service tiers, optionally limited to models that match a pattern. Other tiers have an unknown price. */
  readonly tiers?: readonly (readonly [tier: string, factor: number, models?: RegExp])[];
  /** Price multipliers of the regions that responses report. Other regions cost the list price. */
  readonly regions?: ReadonlyMap<string, number>;
  /** True if the provider's tokens cost nothing. */
  readonly free?: boolean;
}
