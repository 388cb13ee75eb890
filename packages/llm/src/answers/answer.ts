import { MeshError, summingMessages, type Attachment, type Duration } from "@plexus/core";
import { conversationOf, forModels } from "../base/attachments.ts";
import { checkNumber } from "../base/check-number.ts";
import { checkPromptCache } from "../providers/history/cache-rules.ts";
import { providerOptionsProblem } from "../providers/wires/provider-options.ts";
import type { BudgetScope } from "../spending/budget-limits.ts";
import type { CacheOutcome } from "./cache.ts";
import type {
  AnswerParts,
  FinishReason,
  Message,
  ModelRequest,
  TextSection,
  ToolCall,
  Usage,
} from "../base/model.ts";

/** The input of a model call: a prompt, or a whole conversation. */
export interface Ask extends Omit<ModelRequest, "messages" | "embed"> {
  readonly prompt?: string;
  /** Images, PDFs, sounds and text files that go with `prompt`. */
  readonly attachments?: readonly Attachment[];
  readonly system?: string;
  /** Earlier messages, which are sent between `system` and `prompt`. */
  readonly messages?: readonly Message[];
}

/**
 * Validates an answer. Returns `true` to accept it, and `false` or a description of the problem to reject it. A thrown error also rejects
 * the answer and describes the problem.
 */
export type AnswerCheck<More = unknown> = (
  answer: Pick<Answer, "text" | "toolCalls" | "finishReason" | "model"> & More,
  asked: { readonly messages: readonly Message[]; readonly signal: AbortSignal },
) => boolean | string | Promise<boolean | string>;

/** The outcome of the `cheapFirst` policy for one call. */
export interface CheapFirstOutcome {
  /** True if the call was escalated to the strong group. */
  readonly escalated: boolean;
  /** Why the cheap answer was rejected. */
  readonly reason?: string;
  /**
   * US dollars saved: the answer's tokens at the strong group's lowest price, minus the amount paid. Negative after an escalation, and
   * absent if a price is unknown.
   */
  readonly savedUsd?: number;
}

/** Options of a model call. */
export interface CallOptions extends BudgetScope {
  readonly signal?: AbortSignal;
  /**
   * Timeout of the whole call, including waits, retries and fallbacks. Default: the group's timeout, or 60 s, not counting time in which an
   * answer is arriving. In a workflow node or a task the default is 30 min, and time in a queue does not count.
   */
  readonly timeout?: Duration;
  /**
   * How long to wait for a busy provider (429, 503, overloaded) when no other deployment can answer. After that, or at once for 0, the call
   * fails with `details.retryAfterMs`. Also limits the wait for budget that calls in flight have reserved. Default: the call's timeout.
   */
  readonly wait?: Duration;
  /**
   * Whether to read and write the fleet's answer cache. Default: only at temperature 0, and without
   * a file that is given by `url`. Streams are never cached. Each tenant has its own answers, except
   * in calls with `shared`.
   */
  readonly cache?: boolean | "shared";
  /** Only calls with the same scope share cached answers. */
  readonly cacheScope?: string;
  /**
   * Validates the answer. A rejected answer escalates to the strong group of `cheapFirst`, or else fails with `INVALID_OUTPUT`. A checked
   * stream arrives in one chunk.
   */
  readonly check?: AnswerCheck;
  /** Called with the call's cost when the call ends, even if it fails. */
  readonly onCharge?: (charge: Charge) => void;
  /**
   * If true, the call returns only once its charge is recorded or its time is up. Default: the charge is recorded in the background, and if
   * the process is killed first, the whole reservation counts as spent. Tool loops in durable tasks default to true.
   */
  readonly confirm?: boolean;
  /** Sent to gateways that use idempotency keys to recognize a repeated request, with the call's tenant. */
  readonly idempotencyKey?: string;
}

/** The result of a model call, as plain data. */
export interface Answer {
  readonly text: string;
  readonly toolCalls: readonly ToolCall[];
  readonly finishReason: FinishReason;
  /** URLs that a model with web search has cited. `[1]` in the text refers to the first. */
  readonly sources?: readonly string[];
  /** @internal Describes the files in tool results that the model cannot accept. The model got a note in place of each file. */
  readonly unshown?: readonly string[] | undefined;
  /** @internal The separate messages that make up `text`. Set for an `exact` request. */
  readonly sections?: readonly TextSection[] | undefined;
  /** The names or media types of old files that the model has not received, because the provider limits the files of a request. */
  readonly displaced?: readonly string[] | undefined;
  /** @internal */
  readonly details?: AnswerParts | undefined;
  /** The deployment that answered. */
  readonly model: string;
  /** Token usage of all charged attempts, including failed attempts. Zero for a cached answer. */
  readonly usage: Usage;
  readonly costUsd: number;
  /** Set if the price of a model, a tier or a fee is unknown. `costUsd` then holds only the known part. */
  readonly unpriced?: true;
  readonly cheapFirst?: CheapFirstOutcome;
  readonly attempts: number;
  readonly cache?: CacheOutcome;
}

/** The cost of a call. */
export type Charge = Pick<Answer, "usage" | "costUsd" | "unpriced" | "cheapFirst" | "attempts">;

const NUMBERS = ["temperature", "seed", "topP", "frequencyPenalty", "presencePenalty"] as const;

/** Builds a model request from the caller's input. Throws `INVALID_INPUT` for invalid numbers or attachments. */
export function toRequest(ask: Ask | string): ModelRequest {
  if (typeof ask === "string") return { messages: [{ role: "user", text: ask }] };
  const { prompt: _, attachments: __, system, messages = [], ...rest } = ask;
  checkNumber("INVALID_INPUT", "maxTokens", rest.maxTokens, "a whole number, 1 or more");
  for (const name of NUMBERS) checkNumber("INVALID_INPUT", name, rest[name], "a number");
  checkPromptCache("INVALID_INPUT", "promptCache", rest.promptCache);
  const problem = providerOptionsProblem(rest.providerOptions);
  if (problem !== undefined) throw new MeshError("INVALID_INPUT", problem);
  if (rest.relay) return { ...rest, messages };
  if (rest.tools?.some(({ input }) => input === undefined)) {
    const text =
      "Only run() executes what tool() makes. generate() and stream() take { name, description, input }, with a JSON Schema as input.";
    throw new MeshError("INVALID_INPUT", text);
  }
  if (countTextless(messages) > 0) {
    const text = `Message ${messages.findIndex(lacksText) + 1} has no text. A message is { role, text }.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (isZod(rest.schema) || rest.tools?.some(({ input }) => isZod(input))) {
    const text =
      "Only object() and tool() take a zod schema. Give generate() and stream() a JSON Schema: z.toJSONSchema(schema).";
    throw new MeshError("INVALID_INPUT", text);
  }
  const first: Message[] = system === undefined ? [] : [{ role: "system", text: system }];
  return { ...rest, messages: first.concat(forModels(conversationOf(ask))) };
}

function lacksText(one: Message): boolean {
  return one.role !== "tool" && typeof one.text !== "string" && !("toolCalls" in one);
}

const countTextless = summingMessages((one: Message) => Number(lacksText(one)));

function isZod(schema: unknown): boolean {
  return typeof (schema as { safeParse?: unknown } | undefined)?.safeParse === "function";
}
