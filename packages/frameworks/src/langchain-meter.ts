import {
  APICallError,
  type LanguageModelV4CallOptions,
  type LanguageModelV4GenerateResult,
} from "@ai-sdk/provider";
import { isPlainObject, onAbort } from "@plexus/core";
import { noteModelFailure } from "./final-errors.ts";
import type { EffectScope } from "./effect-scope.ts";
import { limited } from "./model-call.ts";
import { searchFields } from "./outline.ts";

/** The fields of a LangChain message that this adapter uses. */
export interface Message {
  readonly type: string;
  readonly content: unknown;
  readonly tool_calls?: readonly { id?: string; name: string; args: unknown }[];
  /** `tool_outputs` lists the calls that OpenAI has run itself, which have fees. */
  readonly additional_kwargs?: Readonly<Record<string, unknown>>;
  /** `usage` is in the provider's own format. Anthropic counts its web searches there. */
  readonly response_metadata?: Readonly<Record<string, unknown>>;
  readonly usage_metadata?: {
    readonly input_tokens: number;
    readonly output_tokens: number;
    readonly input_token_details?: { cache_read?: number; cache_creation?: number };
    readonly output_token_details?: { reasoning?: number };
  };
}

/** The arguments of LangChain's `handleChatModelStart` callback. */
type Start = [
  model: { readonly id?: readonly string[] },
  prompts: Message[][],
  run: string,
  parent?: string,
  extra?: { readonly invocation_params?: { readonly tools?: unknown } },
  tags?: string[],
  about?: { ls_provider?: string; ls_model_name?: string; ls_max_tokens?: number },
];

interface Generated {
  readonly generations: readonly (readonly ({ readonly message?: Message } | undefined)[])[];
}

/** A model call that LangChain has in flight. */
interface Open {
  readonly parent: string | undefined;
  readonly answer: PromiseWithResolvers<LanguageModelV4GenerateResult>;
  /** Resolves once the model layer has charged the call. */
  readonly charged: Promise<void>;
}

const ROLES: Readonly<Record<string, string>> = { ai: "assistant", system: "system", tool: "tool" };

/**
 * Applies a recording's budgets and rate limits to the chat models of a LangChain run. LangChain makes each call itself, but its start
 * callback waits until the model layer admits the call. The model layer sees a stand-in model that returns LangChain's result.
 */
export class ModelMeter implements AsyncDisposable {
  readonly #scope: EffectScope;
  readonly #open = new Map<string, Open>();

  constructor(scope: EffectScope) {
    this.#scope = scope;
  }

  /** A callback handler for the run's configuration. */
  get handler(): object {
    // No callback reports an abandoned stream, so close its call when the parent chain or tool ends.
    const left = (_: unknown, run: string) => this.#abandon((call) => call.parent === run);
    return {
      name: "plexus",
      awaitHandlers: true,
      raiseError: true,
      handleChatModelStart: (...start: Start) => this.#begin(start),
      handleLLMEnd: ({ generations }: Generated, run: string) =>
        this.#end(run, ({ resolve }) => resolve(resultOf(generations[0]?.[0]?.message))),
      handleLLMError: (error: unknown, run: string) => {
        noteModelFailure(error);
        return this.#end(run, ({ reject }) => reject(asRefusal(error)));
      },
      handleChainEnd: left,
      handleChainError: left,
      handleToolEnd: left,
      handleToolError: left,
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#abandon(() => true);
  }

  async #begin([model, [prompt = []], run, parent, extra, , about = {}]: Start): Promise<void> {
    const scope = this.#scope;
    if (scope.recording.options.limits === false || this.#open.has(run)) return;
    const admitted = Promise.withResolvers<void>();
    const answer = Promise.withResolvers<LanguageModelV4GenerateResult>();
    answer.promise.catch(() => undefined); // the model layer may have stopped waiting
    const carrier = {
      specificationVersion: "v4",
      provider: about.ls_provider ?? "langchain",
      modelId: about.ls_model_name ?? model.id?.at(-1) ?? "model",
      doGenerate({ abortSignal }: LanguageModelV4CallOptions) {
        admitted.resolve();
        const unwatch = onAbort(abortSignal, () => answer.reject(abortSignal!.reason));
        return answer.promise.finally(unwatch);
      },
    };
    const options = optionsOf(prompt, extra?.invocation_params?.tools, about.ls_max_tokens);
    const asking = limited(scope, carrier, { options, streams: false, live: false, once: true });
    const charged = asking(() => undefined).then(
      () => undefined,
      (error: unknown) => {
        // LangChain reports the failure of a call that has ended. Any other failure ends the run here, because a node might catch it.
        if (this.#open.delete(run)) scope.end(error).catch(() => admitted.reject(error));
      },
    );
    this.#open.set(run, { parent, answer, charged });
    await admitted.promise;
  }

  async #end(run: string, settle: (answer: Open["answer"]) => void): Promise<void> {
    const call = this.#open.get(run);
    if (call === undefined) return;
    this.#open.delete(run);
    settle(call.answer);
    await call.charged;
  }

  /** Closes calls that will not finish. They are charged by the estimated size of their prompt. */
  async #abandon(which: (call: Open) => boolean): Promise<void> {
    const calls = [...this.#open].filter(([, call]) => which(call));
    await Promise.all(calls.map(([run]) => this.#end(run, ({ resolve }) => resolve(resultOf()))));
  }
}

/** The text of a message, without its other parts. */
export function textOf({ content }: Message): string {
  if (!Array.isArray(content)) return typeof content === "string" ? content : "";
  return content
    .map((part) => (isPlainObject(part) && part["type"] === "text" ? part["text"] : ""))
    .join("");
}

/** Builds call options for budgets, rate limits and the log to measure. The options are never sent to a provider. */
function optionsOf(messages: Message[], tools: unknown, maxOutputTokens: number | undefined) {
  const prompt = messages.map(({ type, content, tool_calls: calls = [] }) => ({
    role: ROLES[type] ?? "user",
    content: [...[content].flat().map(partOf), ...calls],
  }));
  const described = (Array.isArray(tools) ? tools : []).map((tool: Record<string, unknown>) => {
    const { name = "tool", description, ...rest } = (tool["function"] ?? tool) as typeof tool;
    const inputSchema = rest["parameters"] ?? rest["input_schema"] ?? rest;
    return Object.assign({ name, description, inputSchema }, searchFields(tool));
  });
  const all = { prompt, maxOutputTokens, ...(described.length > 0 && { tools: described }) };
  return all as LanguageModelV4CallOptions;
}

/** Converts a LangChain file or image part to the form that `outline` understands. */
function partOf(part: unknown): unknown {
  if (!isPlainObject(part)) return part;
  const { image_url: image, source, mimeType, mime_type: mediaType = mimeType } = part;
  if (image) return { type: "image", url: isPlainObject(image) ? image["url"] : image };
  if (!isPlainObject(source) || source["type"] !== "base64") return { ...part, mediaType };
  return { type: "file", data: source["data"], mediaType: source["media_type"] };
}

function resultOf(message?: Message): LanguageModelV4GenerateResult {
  const { tool_calls: calls = [], usage_metadata: used } = message ?? {};
  const { cache_read: cacheRead, cache_creation: cacheWrite } = used?.input_token_details ?? {};
  const reasoning = used?.output_token_details?.reasoning;
  return {
    content: [
      { type: "text", text: message ? textOf(message) : "" },
      ...calls.map(({ id = "", name: toolName, args }) => {
        return {
          type: "tool-call",
          toolCallId: id,
          toolName,
          input: JSON.stringify(args),
        } as const;
      }),
    ],
    finishReason: { unified: calls.length > 0 ? "tool-calls" : "stop", raw: undefined },
    usage: {
      inputTokens: { total: used?.input_tokens, noCache: undefined, cacheRead, cacheWrite },
      outputTokens: { total: used?.output_tokens, text: undefined, reasoning },
    },
    response: {
      body: {
        output: message?.additional_kwargs?.["tool_outputs"],
        usage: message?.response_metadata?.["usage"],
      },
    },
    warnings: [],
  };
}

/** Converts an error of a provider's client to an `APICallError`, so that the model layer classifies it by its HTTP status. */
function asRefusal(error: unknown): unknown {
  const { status, headers, error: body } = Object(error) as Record<string, unknown>;
  if (typeof status !== "number" || !(error instanceof Error)) return error;
  return new APICallError({
    message: error.message,
    url: "",
    requestBodyValues: undefined,
    statusCode: status,
    responseHeaders: headers instanceof Headers ? Object.fromEntries(headers) : {},
    responseBody: JSON.stringify({ error: body }),
  });
}
