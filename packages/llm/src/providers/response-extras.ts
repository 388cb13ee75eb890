import type { LanguageModelV4Source, LanguageModelV4Usage } from "@ai-sdk/provider";
import { holdsError } from "../base/error-body.ts";
import { BillingDetails } from "./prices/billing-details.ts";

type Block = Record<string, unknown>;

const AT_LIMIT = new Set<unknown>(["length", "max_tokens", "MAX_TOKENS", "max_output_tokens"]);

interface ChoiceMessage {
  readonly content?: unknown;
  readonly reasoning?: unknown;
  readonly reasoning_content?: unknown;
  readonly tool_calls?: readonly unknown[] | null;
  readonly annotations?: unknown;
  readonly refusal?: unknown;
  readonly reasoning_details?: unknown;
}

/** A chat completion or a chunk of one. `x_groq` is `XGroq` of Groq's Python SDK. */
interface Completion {
  readonly type?: unknown;
  readonly usage?: unknown;
  readonly model?: unknown;
  readonly modelVersion?: unknown;
  readonly message?: { readonly model?: unknown } | null;
  readonly response?: unknown;
  readonly citations?: unknown;
  readonly search_results?: unknown;
  readonly error?: unknown;
  readonly choices?: readonly {
    readonly message?: ChoiceMessage;
    readonly delta?: ChoiceMessage;
    readonly finish_reason?: unknown;
    readonly native_finish_reason?: unknown;
    readonly error?: unknown;
  }[];
  readonly x_groq?: {
    readonly error?: unknown;
    readonly usage?: {
      readonly prompt_tokens?: number;
      readonly completion_tokens?: number;
      readonly prompt_tokens_details?: { readonly cached_tokens?: number };
    };
  };
}

/** Collects the fields of a provider's response that the AI SDK does not pass on. */
export class ResponseExtras {
  /** The model that has answered. */
  model: string | undefined;
  readonly terms = new BillingDetails();
  /** URLs that the answer cites. */
  sources: readonly string[] = [];
  /** True if a content filter stopped the answer, whatever later chunks say. */
  filtered = false;
  /** True if the provider behind a router reached its token limit, whatever finish reason the router reports. */
  exhausted = false;
  /** The text of the model's refusal. */
  refusal = "";
  /** Why the provider has ended the stream early. */
  error: unknown;
  /** OpenRouter's `reasoning_details`, which must be sent back with the results of the model's tool calls. */
  readonly blocks: Block[] = [];
  #usage: NonNullable<Completion["x_groq"]>["usage"];
  /** How the stream reported its usage after its last content: in a chunk without choices, in a chunk with a choice, or not at all. */
  #counted: "apart" | "beside" | undefined;
  #hasStopped = false;

  /** Reads a whole response body, or the next chunk of a stream. */
  read(body: unknown): this {
    const whole = (body ?? {}) as Completion;
    // The Responses API begins and ends a stream with the whole response.
    if (typeof whole.response === "object") return this.read(whole.response);
    const { choices, x_groq: groq, error: told } = whole;
    const model = whole.model ?? whole.modelVersion ?? whole.message?.model; // the last two are Google's and Anthropic's fields
    this.terms.read(body);
    if (typeof model === "string" && model !== "") this.model = model;
    const { message, delta, error } = choices?.[0] ?? {};
    const { refusal, reasoning_details: blocks } = message ?? delta ?? {};
    this.#cite(body ?? {}, message ?? delta ?? {});
    if (Array.isArray(blocks))
      for (const block of blocks) this.#add({ ...(block as Block) }, !message);
    if (typeof refusal === "string") this.refusal += refusal;
    this.error ??= error ?? groq?.error ?? (holdsError(body) ? told : undefined);
    this.filtered ||= choices?.[0]?.finish_reason === "content_filter";
    this.exhausted ||= AT_LIMIT.has(choices?.[0]?.native_finish_reason);
    this.#usage = groq?.usage ?? this.#usage;
    if (whole.usage ?? groq?.usage) this.#counted = choices?.length === 0 ? "apart" : "beside";
    else if (delta && isPiece(delta)) this.#counted = undefined;
    this.#hasStopped ||= whole.type === "message_stop";
    return this;
  }

  /**
   * Whether a stream without a finish reason has ended in order: with its usage, and then `[DONE]` or Anthropic's `message_stop`.
   * @param hasEndMarker undefined if `[DONE]` cannot be seen; the usage must then have a chunk of its own, which OpenAI's format puts last
   */
  isClosed(hasEndMarker: boolean | undefined): boolean {
    if (this.#counted === undefined) return false;
    return this.#hasStopped || (hasEndMarker ?? this.#counted === "apart");
  }

  /** Adds a source that the SDK has parsed, as it does for Google and Anthropic. */
  found(source: LanguageModelV4Source): void {
    if (source.sourceType === "url" && !this.sources.includes(source.url))
      this.sources = [...this.sources, source.url];
  }

  /** Collects citations. Perplexity repeats its whole list in each chunk; OpenAI and OpenRouter annotate incrementally. */
  #cite({ citations, search_results: results }: Completion, { annotations }: ChoiceMessage): void {
    const [listed, annotated] = [addressesIn(citations ?? results), addressesIn(annotations)];
    if (listed.length > 0) this.sources = listed;
    else if (annotated.length > 0) this.sources = [...new Set([...this.sources, ...annotated])];
  }

  /** Adds a reasoning block. A stream delivers a block's text in pieces, which are merged, and its signature last. */
  #add(block: Block, streamed: boolean): void {
    const last = this.blocks.at(-1);
    const field = /^reasoning\.(text|summary)$/.exec(String(block["type"]))?.[1];
    if (
      streamed &&
      field &&
      last &&
      last["type"] === block["type"] &&
      last["index"] === block["index"]
    ) {
      Object.assign(last, block, { [field]: [last[field], block[field]].join("") });
    } else this.blocks.push(block);
  }

  /** Fills in the usage from Groq's `x_groq` field if the SDK found none. */
  complete(usage: LanguageModelV4Usage): LanguageModelV4Usage {
    if (this.#usage === undefined || usage.inputTokens.total !== undefined) return usage;
    return {
      inputTokens: {
        ...usage.inputTokens,
        total: this.#usage.prompt_tokens,
        cacheRead: this.#usage.prompt_tokens_details?.cached_tokens,
      },
      outputTokens: { ...usage.outputTokens, total: this.#usage.completion_tokens },
    };
  }
}

function isPiece(delta: ChoiceMessage): boolean {
  return Boolean(
    delta.content || delta.reasoning || delta.reasoning_content || delta.tool_calls?.length,
  );
}

function addressesIn(list: unknown): string[] {
  if (!Array.isArray(list)) return [];
  return list
    .map(
      (one: { url?: unknown; url_citation?: { url?: unknown } } | null): unknown =>
        one?.url_citation?.url ?? one?.url ?? one,
    )
    .filter((address) => typeof address === "string");
}
