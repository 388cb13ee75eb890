import type { Attachment, NativeReply, PartPiece, ReplyPart, Summary } from "@plexus/core";
import type { Failure } from "./failure.ts";

/** A call of a tool that a model asks for. */
export interface ToolCall {
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
  /** Metadata that the provider expects back with this call in later requests. */
  readonly meta?: Record<string, unknown>;
}

/** The result of a tool call. */
export interface ToolResult {
  readonly id: string;
  readonly name: string;
  readonly output: unknown;
  /** The tool failed, and `output` says why. */
  readonly failed?: boolean;
  /** Files beside `output`, in a conversation that you write yourself. A tool just returns them within its output. */
  readonly attachments?: readonly Attachment[];
}

/** @internal Names one of the messages that make up a model's turn in OpenAI's Responses API. */
export interface SectionLabel {
  /** Pieces of text with the same id belong to one message. */
  readonly id?: string;
  /** The message's role within the model's turn, as OpenAI names it: `commentary` or `final_answer`. */
  readonly phase?: string;
}

/** @internal One of the messages that make up a model's turn in OpenAI's Responses API. Their texts, concatenated, are the turn's text. */
export interface TextSection extends SectionLabel {
  readonly text: string;
}

/** One turn of a conversation. */
export type Message = {
  /** Asks Claude to cache the prompt up to this message, for the given time. If you set any mark, Plexus sets none. */
  readonly cacheMark?: "5m" | "1h";
} & (
  | {
      readonly role: "system" | "user";
      readonly text: string;
      /** Images, PDFs, sounds and text files. Only a user's message can have them. */
      readonly attachments?: readonly Attachment[];
    }
  | {
      readonly role: "assistant";
      readonly text: string;
      readonly toolCalls?: readonly ToolCall[];
      /** Set on the answer of a tool loop that has summarized the conversation for its model. */
      readonly summary?: Summary;
      /** @internal The separate messages that make up `text`. */
      readonly sections?: readonly TextSection[];
      /** @internal */
      readonly native?: NativeReply;
    }
  | { readonly role: "tool"; readonly results: readonly ToolResult[] }
);

/** A JSON Schema. */
export type JsonSchema = Record<string, unknown>;

/** A tool as a model sees it. */
export interface ToolSpec {
  readonly name: string;
  readonly description: string;
  readonly input: JsonSchema;
  /** @internal Set for a provider-defined tool. `executes` is true if the provider also runs the tool. */
  readonly provider?: {
    readonly id: `${string}.${string}`;
    readonly args: Record<string, unknown>;
    readonly executes: boolean;
  };
  /** @internal The `strict`, `inputExamples` and `providerOptions` of a function tool of the AI SDK. */
  readonly options?: object;
}

/** @internal Asks for all parts of an answer, with or without its reasoning. */
export interface PartsWanted {
  readonly reasoning: boolean;
}

/** @internal The contents of an answer besides its text and tool calls. Set if the request has `parts`. */
export interface AnswerParts {
  readonly parts?: readonly ReplyPart[] | undefined;
  readonly native?: NativeReply | undefined;
  /** Names of the tools and tool options that were not sent to the model. */
  readonly unused?: readonly string[] | undefined;
}

/** Options of the AI SDK's providers, by provider: `{ openai: { serviceTier: "flex" } }`. A model reads only its own provider's. */
export type ProviderOptions = Readonly<Record<string, Readonly<Record<string, unknown>>>>;

/** A request to a model. It is plain data, so it can be sent, hashed and recorded. */
export interface ModelRequest {
  readonly messages: readonly Message[];
  /** Asks for a vector of each message, not for an answer. */
  readonly embed?: true;
  readonly tools?: readonly ToolSpec[];
  readonly toolChoice?: "auto" | "none" | "required";
  /** @internal The tool that `toolChoice: "required"` demands. Default: any. */
  readonly forcedTool?: string;
  /** The JSON Schema that the answer must match. */
  readonly schema?: JsonSchema;
  /** Upper bound of the answer, in tokens. */
  readonly maxTokens?: number;
  /** Sampling temperature. Omitted, like `seed`, for a model that rejects the setting. */
  readonly temperature?: number;
  readonly seed?: number;
  readonly topP?: number;
  readonly frequencyPenalty?: number;
  readonly presencePenalty?: number;
  /** Stop sequences: the answer ends before any of these texts. */
  readonly stop?: readonly string[];
  /** How hard the model should reason, such as `low` or `high`. */
  readonly reasoningEffort?: string;
  /** @internal The AI SDK derives the thinking budget from `reasoningEffort`, as it does from `streamText`'s `reasoning`. */
  readonly sdkReasoning?: true;
  /** Turns on the provider's JSON mode, if it has one. The prompt has to ask for JSON. */
  readonly json?: boolean;
  /**
   * Whether to ask the provider to cache the prompt. Default: only in loops and conversations. `true` also caches the system prompt of a
   * single call. `"1h"` caches for an hour instead of five minutes.
   */
  readonly promptCache?: boolean | "1h";
  /** Forbids dropping or changing any setting. A model that does not support a setting fails as `unsupported`. */
  readonly exact?: boolean;
  /** Options passed to the provider. They override the deployment's options. */
  readonly providerOptions?: ProviderOptions;
  /** @internal */
  readonly parts?: PartsWanted;
  /** @internal Sent in place of `messages` and `tools`, which are then used only for estimates and the log. */
  readonly relay?: Relay;
}

/** @internal A call built by another framework. Request and reply stay in the AI SDK's format, so that nothing is lost. */
export interface Relay {
  /** The options of `doGenerate` and `doStream`. Naming the SDK's type would make users install the types that it imports. */
  readonly options: object;
  /** Whether to call `doStream` rather than `doGenerate`. */
  readonly streams: boolean;
  /** The caller's own model object, which receives the options unchanged. The deployment then only supplies the limits. */
  readonly model?: object;
  /** The caller makes the request itself, so the request cannot be retried. */
  readonly once?: true;
  /** Receives the stream parts, or the `doGenerate` result, of the attempt whose answer is used. */
  hear(parts: readonly unknown[]): void;
}

/** The tokens that a call used. */
export interface Usage {
  /** All input tokens, including cached tokens. */
  readonly inputTokens: number;
  /** All output tokens, including reasoning tokens. */
  readonly outputTokens: number;
  /** Output tokens spent on reasoning, if the provider reports them. */
  readonly reasoningTokens?: number;
  /** Input tokens read from the provider's prompt cache. */
  readonly cachedTokens: number;
  /** Input tokens written to the provider's prompt cache, which may cost extra. */
  readonly cacheWriteTokens?: number;
  /** US dollars saved by the provider's cache, minus the surcharge for writes. Absent if the cache was unused or has no price. */
  readonly cacheSavedUsd?: number;
  /** The counts are estimates, because the provider reported none or an attempt was cut off. */
  readonly estimated?: true;
}

export type FinishReason = "stop" | "length" | "tool-calls" | "content-filter" | "other";

/** A model's reply to one attempt. */
export interface ModelReply {
  /** @internal */
  readonly details?: AnswerParts | undefined;
  readonly vectors?: readonly (readonly number[])[];
  readonly text: string;
  readonly toolCalls: readonly ToolCall[];
  readonly usage: Usage;
  readonly finishReason: FinishReason;
  /** The reply was truncated because the context window is full. */
  readonly contextFull?: boolean;
  /** URLs that a model with web search has cited. `[1]` in the text refers to the first. */
  readonly sources?: readonly string[];
  /** @internal Describes the files in tool results that the model cannot accept. The model got a note in place of each file. */
  readonly unshown?: readonly string[] | undefined;
  /** @internal The separate messages that make up `text`. Set for an `exact` request. */
  readonly sections?: readonly TextSection[] | undefined;
  /** @internal Names of old files that were dropped for newer ones, because the provider limits the files in a request. */
  readonly displaced?: readonly string[] | undefined;
  /** Cost in US dollars, derived from the provider's response. Undefined: the deployment's price applies. */
  readonly costUsd?: number;
  /** The provider's bill may differ from `costUsd`. */
  readonly unpriced?: true;
  /** Set if the response succeeded but is not a usable answer. The attempt is still charged. */
  readonly failure?: Failure;
  /** The AI SDK's stream parts or result that have not yet been passed to the calling framework's {@link Relay}. */
  readonly relayed?: readonly unknown[];
}

/** A chunk of a streamed answer. The last chunk holds the whole reply. */
export type AnswerPart =
  | {
      readonly type: "text";
      readonly text: string;
      readonly label?: SectionLabel | undefined;
      readonly relayed?: readonly unknown[];
    }
  /** Only for a request with `parts`. A missing `piece` means that a new attempt begins and earlier pieces are void. */
  | { readonly type: "piece"; readonly piece?: PartPiece }
  | { readonly type: "end"; readonly reply: ModelReply };

/** A chunk of a model's stream. `alive` reports `bytes` of hidden output, such as reasoning or a tool's input. */
export type ModelPart = AnswerPart | { readonly type: "alive"; readonly bytes: number };

/** Options of one attempt. */
export interface AttemptOptions {
  readonly signal: AbortSignal;
  /** Sent as `Idempotency-Key`, for gateways that support the header. */
  readonly idempotencyKey?: string;
  /** The caller uses only the end of the stream, so the request is built as for a non-streamed answer. */
  readonly whole?: boolean;
  /** @internal With `whole`: called if the server has answered with one JSON body all the same. */
  readonly onNoStream?: () => void;
}

/** One model at one provider. Each method makes one attempt and throws on failure. The route decides whether to retry. */
export interface Model {
  /** Resolves when the model's dependencies are loaded. */
  load(): Promise<unknown>;
  generate(request: ModelRequest, options: AttemptOptions): Promise<ModelReply>;
  /** Streams the answer. The last part is always a single `end`. */
  stream(request: ModelRequest, options: AttemptOptions): AsyncIterable<ModelPart>;
}
