import { isMeshError } from "../base/errors.ts";
import { attachmentTokens, tokensOfAll } from "../media/attachment-tokens.ts";
import { describeAttachment, type Attachment } from "../media/attachment.ts";
import { forModel, type ToolOutput } from "../media/tool-output.ts";
import { withResults } from "./changed.ts";
import type { PromptMessage } from "./message.ts";
import { isSegment, joinParts, oncePerSegment, partsOf, sameSegment } from "./segments.ts";

const BYTES_PER_TOKEN = 4;
/** Tool results with more tokens than this fit no model's context, so they are truncated without first trying a request. */
const MAX_TOKENS = 1_000_000;
/** Results are never cut below this size. A prompt that is still too long then is too long for another reason. */
const MIN_TOKENS = 200;
/** The newest tool results get this many times as much room as older results, because the model is working on them. */
const NEWEST_SHARE = 4;

/** A tool result in full, and as the model sees it. */
interface Fitted {
  readonly whole: ToolOutput;
  shown: ToolOutput;
  /** An upper bound on the tokens of the result as the model sees it, not counting the truncation notices. */
  tokens: number;
}

/**
 * Truncates tool results that do not fit a model's context. Only the provider knows what fits, and a refused request costs nothing, so each
 * refusal halves the total room for results, and the largest are cut first. A cut stays the same in later steps, which keeps the provider's
 * prompt cache valid. The conversation itself keeps every result whole.
 */
export class ResultCutter {
  readonly #fitted = new WeakMap<ToolOutput, Fitted>();
  #hasCut = false;

  /** Calls `ask` with the messages, and retries with shorter tool results for as long as the provider finds the prompt too long. */
  async ask<Answer>(
    messages: readonly PromptMessage[],
    key: string,
    ask: (messages: PromptMessage[], key: string) => Promise<Answer>,
  ): Promise<Answer> {
    for (let cuts = 0; ; cuts++) {
      const shown = joinParts(partsOf(messages).map((part) => this.#shown(part)));
      try {
        // Use a new idempotency key for each cut, because a gateway may repeat its earlier answer for a known key.
        return await ask(shown, cuts === 0 ? key : `${key}.cut${cuts}`);
      } catch (error) {
        if (!isTooLong(error) || !this.#halve(messages)) throw error;
      }
    }
  }

  #shown(part: readonly PromptMessage[]): readonly PromptMessage[] {
    return isSegment(part) && !this.#hasCut ? uncut(part) : fitting(part, (one) => this.#fit(one));
  }

  #fit(result: ToolOutput): Fitted {
    let fitted = this.#fitted.get(result);
    if (fitted === undefined) this.#fitted.set(result, (fitted = firstFit(result)));
    return fitted;
  }

  /** Halves the total room for tool results. Returns false if nothing is left to cut. */
  #halve(messages: readonly PromptMessage[]): boolean {
    this.#hasCut = true;
    const newest = messages.findLast(({ role }) => role === "tool");
    const all = messages.flatMap((message) =>
      (message.role === "tool" ? message.results : []).map((result) => ({
        fitted: this.#fit(result),
        tokens: this.#fit(result).tokens,
        share: message === newest ? NEWEST_SHARE : 1,
      })),
    );
    let left = all.reduce((sum, { tokens }) => sum + tokens, 0) / 2;
    let shares = all.reduce((sum, { share }) => sum + share, 0);
    let shorter = false;
    // Small results stay whole, and leave the rest of their share to the larger results.
    for (const one of all.toSorted((a, b) => a.tokens / a.share - b.tokens / b.share)) {
      const room = Math.max(MIN_TOKENS, Math.floor((left * one.share) / shares));
      narrow(one.fitted, room);
      shorter ||= room < one.tokens;
      left -= Math.min(room, one.tokens);
      shares -= one.share;
    }
    return shorter;
  }
}

/** Prepares a range of messages for the model while the provider has not yet refused a prompt as too long. The result is cached. */
const uncut = oncePerSegment((part: readonly PromptMessage[]) =>
  sameSegment(part, fitting(part, firstFit)),
);

function fitting(
  messages: readonly PromptMessage[],
  fit: (result: ToolOutput) => Fitted,
): PromptMessage[] {
  return messages.map((one) =>
    one.role === "tool" ? withResults(one, (result) => fit(result).shown as typeof result) : one,
  );
}

function firstFit(result: ToolOutput): Fitted {
  const whole = forModel(result);
  const fitted = { whole, shown: whole, tokens: tokensOf(whole) };
  narrow(fitted, MAX_TOKENS);
  return fitted;
}

function narrow(fitted: Fitted, room: number): void {
  if (fitted.tokens <= room) return;
  fitted.tokens = room;
  fitted.shown = cut(fitted.whole, room);
}

/** True if any deployment of the group found the prompt too long, even if another failed later for a different reason. */
function isTooLong(error: unknown): boolean {
  if (!isMeshError(error)) return false;
  const failure = (error.details ?? {}) as { kind?: unknown; others?: { kind?: unknown }[] };
  return [failure, ...(failure.others ?? [])].some(({ kind }) => kind === "tooLong");
}

/** A result's output as the text that the model reads. */
export function outputText({ output }: ToolOutput): string {
  return typeof output === "string" ? output : (JSON.stringify(output) ?? "");
}

function tokensOf(result: ToolOutput): number {
  const text = Math.ceil(Buffer.byteLength(outputText(result)) / BYTES_PER_TOKEN);
  return text + tokensOfAll(result.attachments);
}

/** Cuts a result to `room` tokens: keeps the attachments that fit, and the beginning and the end of the text. */
function cut(result: ToolOutput, room: number): ToolOutput {
  const bytes = Buffer.from(outputText(result));
  let left = room - Math.min(bytes.length / BYTES_PER_TOKEN, room / 4);
  const attachments: Attachment[] = [];
  const notes: string[] = [];
  for (const one of result.attachments ?? []) {
    const { likely } = attachmentTokens(one);
    if (likely <= left) {
      attachments.push(one);
      left -= likely;
    } else
      notes.push(`[Not shown, as it is too large for your context: ${describeAttachment(one)}]`);
  }
  const text = cutBytes(bytes, room - tokensOfAll(attachments), resultGap);
  return { ...result, output: [text, ...notes].join("\n"), attachments };
}

/** Returns the notice that replaces the omitted middle of a truncated tool result. */
export function resultGap(missing: number, total: number): string {
  return `[This result is too long for your context and was cut: ${missing} of its ${total} bytes are left out here. If you need them, ask the tool for a smaller part.]`;
}

/** Cuts a UTF-8 text to about `tokens` tokens: keeps its beginning and its end, with a note between them. */
export function cutBytes(bytes: Buffer, tokens: number, gap: typeof resultGap): string {
  const half = Math.floor((tokens * BYTES_PER_TOKEN) / 2);
  const missing = bytes.length - 2 * half;
  if (missing <= 0) return bytes.toString();
  const [first, last] = [bytes.subarray(0, half), bytes.subarray(bytes.length - half)];
  return [first.toString(), gap(missing, bytes.length), last.toString()].join("\n");
}
