import { randomBytes } from "node:crypto";
import { isObject } from "@plexus/core";
import type { FinishReason, Usage } from "@plexus/llm";
import { publicError, statusOf } from "../base/errors.ts";
import { frame } from "../server/event-stream.ts";
import type { Reply, Writer } from "./dialect.ts";
import { bundleOf, type Call } from "./history.ts";
import { TooLong } from "./wire.ts";

const STOPS: Partial<Record<FinishReason, string>> = {
  length: "max_tokens",
  "content-filter": "refusal",
};

const TYPES: Readonly<Record<number, string>> = {
  401: "authentication_error",
  402: "billing_error",
  403: "permission_error",
  404: "not_found_error",
  413: "request_too_large",
  429: "rate_limit_error",
  503: "overloaded_error",
  504: "timeout_error",
};

type Block = { readonly type: string; readonly input?: unknown } & Record<string, unknown>;

/** Writes an answer in the shape of Anthropic's messages: a text, then reasoning, then calls. */
export class MessageWriter implements Writer {
  readonly #head: object;
  #started = false;
  #speaks = false;

  constructor(model: string) {
    const id = `msg_${randomBytes(16).toString("hex")}`;
    this.#head = { id, type: "message", role: "assistant", model };
  }

  whole(reply: Reply): object {
    const { text, calls, usage, facts } = reply;
    const content = [...(text === "" ? [] : [{ type: "text", text }]), ...blocksOf(calls)];
    return { ...this.#head, content, ...stopOf(reply), usage: usageOf(usage), plexus: facts };
  }

  piece(text: string): string {
    const frames = [this.#begin()];
    if (text === "") return frames[0]!;
    if (!this.#speaks)
      frames.push(
        event("content_block_start", { index: 0, content_block: { type: "text", text: "" } }),
      );
    this.#speaks = true;
    frames.push(event("content_block_delta", { index: 0, delta: { type: "text_delta", text } }));
    return frames.join("");
  }

  end(reply: Omit<Reply, "text">): string {
    const frames = [this.#begin(), this.#speaks ? event("content_block_stop", { index: 0 }) : ""];
    for (const [at, block] of blocksOf(reply.calls).entries()) {
      const index = at + Number(this.#speaks);
      const isCall = block.type === "tool_use";
      const delta = { type: "input_json_delta", partial_json: JSON.stringify(block.input) };
      frames.push(
        event("content_block_start", {
          index,
          content_block: isCall ? { ...block, input: {} } : block,
        }),
        isCall ? event("content_block_delta", { index, delta }) : "",
        event("content_block_stop", { index }),
      );
    }
    const last = { delta: stopOf(reply), usage: usageOf(reply.usage), plexus: reply.facts };
    return frames.join("") + event("message_delta", last) + event("message_stop", {});
  }

  failed(error: unknown): string {
    return event("error", messageError(error));
  }

  /** Writes `message_start` once, with zero usage. Clients take the real usage from `message_delta`. */
  #begin(): string {
    if (this.#started) return "";
    this.#started = true;
    const empty = { content: [], stop_reason: null, stop_sequence: null, usage: usageOf() };
    return event("message_start", { message: { ...this.#head, ...empty } });
  }
}

export function messageError(error: unknown): object {
  const { code, message: said } = publicError(error);
  const status = statusOf(error);
  const type = TYPES[status] ?? (status < 500 ? "invalid_request_error" : "api_error");
  // Clients recognize this error by Anthropic's wording.
  const message = error instanceof TooLong ? `prompt is too long: ${said}` : said;
  return { type: "error", error: { type, message, code } };
}

function event(type: string, fields: object): string {
  return frame(JSON.stringify({ type, ...fields }), type);
}

function blocksOf(calls: readonly Call[]): Block[] {
  const data = bundleOf(calls);
  const uses = calls.map(({ id, name, input }) => ({
    type: "tool_use",
    id,
    name,
    // This API cannot carry non-object arguments. With empty input, the tool's error tells the model what is missing.
    input: isObject(input) ? input : {},
  }));
  return data === "" ? uses : [{ type: "redacted_thinking", data }, ...uses];
}

function stopOf({ calls, finishReason }: Omit<Reply, "text">): object {
  const reason = calls.length > 0 ? "tool_use" : (STOPS[finishReason] ?? "end_turn");
  return { stop_reason: reason, stop_sequence: null };
}

/** Anthropic's `input_tokens` leave out what its cache has read and written. */
function usageOf(usage: Partial<Usage> = {}): object {
  const { inputTokens = 0, outputTokens = 0, cachedTokens = 0, cacheWriteTokens = 0 } = usage;
  return {
    input_tokens: Math.max(0, inputTokens - cachedTokens - cacheWriteTokens),
    cache_read_input_tokens: cachedTokens,
    cache_creation_input_tokens: cacheWriteTokens,
    output_tokens: outputTokens,
  };
}
