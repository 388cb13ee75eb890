import { summaryName } from "../effects/record-name.ts";
import { jsonDigest } from "../json/canonical-json.ts";
import { toJson } from "../json/to-json.ts";
import type { Attachment } from "../media/attachment.ts";
import { attachmentsOf, bare, messageTokens, type PromptMessage, type Summary } from "./message.ts";
import { joinParts, oncePerSegment, partsOf, summingMessages } from "./segments.ts";
import {
  readSummary,
  summaryAfter,
  summaryAsk,
  type SummaryAsk,
  type SummaryContent,
} from "./summary-request.ts";

/** When a conversation is shortened, and by which model. */
export interface SummaryOptions {
  /** When the conversation exceeds this many estimated tokens, a summary replaces the older messages. At least 100. */
  readonly maxTokens: number;
  /** The route whose models write the summary. Default: the loop's route. */
  readonly route?: string;
  /** Called with each new summary, or with undefined if the model failed to write one. The loop then continues without a new summary. */
  readonly onSummary?: (summary: Summary | undefined) => void;
}

/** Why a model has written no summary: the request was too long, its content was refused, or the model could not be asked. */
export type SummaryFailure = "tooLong" | "refused" | "unavailable";

/** Asks a model for a summary, and records the call as a named effect. An exception ends the loop, and a returned failure does not. */
export type Summarise = (
  name: string,
  ask: SummaryAsk,
) => Promise<string | { readonly failed: SummaryFailure }>;

/** The request of a loop's last step, which its provider has cached, and how many messages the conversation had then. */
export interface CachedStep {
  readonly request: SummaryAsk;
  readonly length: number;
}

/** A smaller batch of messages is not worth a summary request. */
const MIN_PORTION_TOKENS = 250;
const SKIPPED = "[Some later messages could not be summarized, and are left out.]";

/** Summarizes the older messages of a growing conversation for the model's prompt. The conversation itself is not changed. */
export class Summarizer {
  /** The newest summary that this loop has made. */
  made: Summary | undefined;
  /** The newest summary, which an earlier loop may have made. */
  summary: Summary | undefined;
  /** True once the model has failed to write a summary. The loop does not ask it again. */
  gaveUp = false;
  readonly #options: SummaryOptions;
  readonly #summarise: Summarise;
  /** The index of the user's message that the loop works on. */
  readonly #request: number;
  /** The token limit of one summary request. It is lowered when the summarizing model refuses a request as too long. */
  #portion = Infinity;

  /** @param earlier a summary of messages that have been removed from the conversation */
  constructor(
    options: SummaryOptions,
    given: readonly PromptMessage[],
    summarise: Summarise,
    earlier?: SummaryContent,
  ) {
    this.#options = options;
    this.#summarise = summarise;
    this.#request = given.findLastIndex(({ role }) => role === "user");
    this.summary = earlier
      ? continuedSummary(earlier)
      : partsOf(given)
          .flatMap((part) => summariesIn(part))
          .findLast(({ digest, covers }) => digest === digestOf(given, covers));
  }

  /** Extends the summary if the conversation is longer than `maxTokens`, or than a lower `limit`. */
  async advance(
    messages: readonly PromptMessage[],
    cached: CachedStep | undefined,
    limit = Infinity,
  ): Promise<void> {
    const maxTokens = Math.min(this.#options.maxTokens, limit);
    if (tokensOf(this.shown(messages)) <= maxTokens) return;
    let from = this.summary?.covers ?? 0;
    const end = tailStart(messages, from, maxTokens / 3);
    const gain = messages
      .slice(from, end)
      .filter(({ role }, i) => role !== "system" && from + i !== this.#request);
    // If the messages that must stay are too long by themselves, each step would pay for a summary that gains little.
    if (tokensOf(gain) < maxTokens / 4) return;
    while (from < end && !this.gaveUp) {
      const to = pieceEnd(messages, from, end, Math.min(maxTokens, this.#portion));
      const piece = messages.slice(from, to).filter(({ role }) => role !== "system");
      const step = to === end && to <= (cached?.length ?? 0) ? cached : undefined;
      let written = await this.#write([from, to], piece, maxTokens, step);
      if (written === "tooLong") {
        this.#portion = Math.floor(Math.min(maxTokens, this.#portion, tokensOf(piece)) / 2);
        if (this.#portion >= MIN_PORTION_TOKENS) continue;
      }
      // Skip the refused messages. The provider would refuse them in every turn, so no later message would ever be summarized.
      if (written === "refused") written = skipping(this.summary);
      if (typeof written === "string") this.gaveUp = true;
      else this.summary = this.made = { ...written, covers: to, digest: digestOf(messages, to) };
      this.#options.onSummary?.(this.gaveUp ? undefined : this.summary);
      from = to;
    }
  }

  /** The conversation with the summary in place of the messages that it covers. */
  shown(messages: readonly PromptMessage[]): readonly PromptMessage[] {
    if (this.summary === undefined) return messages;
    const { covers } = this.summary;
    const [older, newer] = [messages.slice(0, covers), messages.slice(covers)];
    const system = older.filter(({ role }) => role === "system");
    const opening = { text: summaryText(this.summary), request: older[this.#request] };
    return joinParts([system, withOpening(opening, newer)]);
  }

  async #write(
    [from, to]: readonly [number, number],
    piece: readonly PromptMessage[],
    maxTokens: number,
    cached: CachedStep | undefined,
  ): Promise<SummaryContent | SummaryFailure> {
    const isNarrowed = this.#portion < Infinity;
    const apart = summaryAsk(this.summary, piece, maxTokens, this.#portion);
    const first =
      cached && !isNarrowed ? summaryAfter(cached.request, this.summary, maxTokens) : apart;
    for (const [i, ask] of [first, apart].entries()) {
      const tries = isNarrowed ? [i + 1, this.#portion] : [i + 1];
      const answer = await this.#summarise(summaryName(from, to, tries), ask);
      if (typeof answer !== "string" && ask === apart) return answer.failed;
      const read = typeof answer === "string" && readSummary(this.summary, answer);
      if (read) return read;
    }
    return "unavailable";
  }
}

function skipping({ text = "", decisions = [] }: Partial<SummaryContent> = {}): SummaryContent {
  return { text: text.endsWith(SKIPPED) ? text : `${text}\n${SKIPPED}`.trim(), decisions };
}

/** Makes the summary for a conversation from which the summarized messages have been removed. */
function continuedSummary({ text, decisions }: SummaryContent): Summary {
  return { text, decisions, covers: 0, digest: digestOf([], 0) };
}

/** A summary as the model reads it. */
export function summaryText({ text, decisions }: SummaryContent): string {
  const parts = [`Summary of the conversation so far:\n${text}`];
  if (decisions.length > 0) parts.push(["Decisions, oldest first:", ...decisions].join("\n- "));
  return parts.join("\n\n");
}

/** The summary that replaces a conversation's older messages in the prompt. */
export interface Opening {
  readonly text: string;
  readonly attachments?: readonly Attachment[];
  /** The user's message that the loop works on, if it is among the replaced messages. */
  readonly request?: PromptMessage | undefined;
}

/** Prepends the replacement for a conversation's older messages to its newer messages, as one user message. */
export function withOpening(
  { text, attachments: files = [], request }: Opening,
  newer: readonly PromptMessage[],
): PromptMessage[] {
  const parts = [text];
  if (request?.role === "user") parts.push(`The request being worked on:\n${request.text}`);
  // Some models refuse two messages of the user in a row.
  const next = newer[0]?.role === "user" ? newer[0] : undefined;
  if (next) parts.push(`The conversation continues:\n${next.text}`);
  const attachments = [...files, ...attachmentsOf(request), ...attachmentsOf(next)];
  const said = { text: parts.join("\n\n"), ...(attachments.length > 0 && { attachments }) };
  return joinParts<PromptMessage>([[{ role: "user", ...said }], next ? newer.slice(1) : newer]);
}

/** Returns the index from which the newest messages fit in `room` tokens. Keeps at least one, and never splits a call from its result. */
function tailStart(messages: readonly PromptMessage[], from: number, room: number): number {
  let start: number | undefined;
  for (let i = messages.length - 1, left = room; i >= from; i--) {
    left -= messageTokens(messages[i]!);
    if (left < 0 && start !== undefined) break;
    if (messages[i]!.role !== "tool") start = i;
  }
  return start ?? from;
}

/** Returns the index at which one summary request's batch ends, because a long history may not fit the summarizing model. */
function pieceEnd(
  messages: readonly PromptMessage[],
  from: number,
  end: number,
  room: number,
): number {
  let to = from;
  for (let left = room; to < end && (left > 0 || messages[to]!.role === "tool"); to++) {
    left -= messageTokens(messages[to]!);
  }
  return to;
}

const tokensOf = summingMessages(messageTokens);

const summariesIn = oncePerSegment((part: readonly PromptMessage[]) =>
  part.flatMap(({ summary }) => summary || []),
);

/** Digests the first `count` messages. Ignores system messages' content, which is not summarized and often holds the current time. */
function digestOf(messages: readonly PromptMessage[], count: number): string {
  const covered = messages.slice(0, count).map((one) => (one.role === "system" ? null : bare(one)));
  return jsonDigest(toJson(covered)).slice(0, 32);
}
