import { attachmentsOf, describeAttachment, type Attachment } from "@plexus/core";
import { isLateResult } from "../log/transcript.ts";
import { floorOf } from "./fit.ts";
import {
  SUMMARY_KEY,
  fileKey,
  isUsersOwn,
  messageKey,
  requestIndex,
  resultKey,
  type History,
} from "./history.ts";
import type { Refusal } from "./refusal.ts";

/* A provider rarely says which item it refuses. The fallbacks are a fixed list of guesses, each of which costs one request. */

/** The size limit and omissions for one try at a prompt that the provider may refuse. Stored, so that another host can continue. */
export interface Attempt {
  /** The prompt's limit in estimated tokens. 0 means as few as possible. Absent if the model has not refused a prompt as too long. */
  readonly room?: number;
  /** The keys of the messages, files and tool results that are left out of the prompt. */
  readonly omitted: readonly string[];
  /** How many guesses at the content that the provider refuses have been tried or skipped. */
  readonly rung: number;
  /** Set if one accepted request is weak evidence that the omitted content was at fault, so the next turn sends that content again. */
  readonly doubtful?: true;
}

/** The results of the provider's earlier refusals, which shape the first prompt of a step. */
export interface KnownRefusals {
  readonly room?: number | undefined;
  /** The keys of the messages, files and tool results that this model has refused recently. */
  readonly omitted: readonly string[];
  /** The keys of content that was refused long ago or by another model. It is sent, but is omitted first after a new refusal. */
  readonly suspects: readonly string[];
}

/** If a refused prompt has fewer removable tokens than this, halving it again is not worth a request. */
const MIN_HALVED_TOKENS = 400;
/** The share of a model's context for the history. The rest is for the system prompt, the tools, the answer and estimation error. */
const USABLE_SHARE = 0.8;

/** The limits for a step's first prompt. A token limit learned earlier always leaves some history beside the user's new messages. */
export function firstAttempt(history: History, { room, omitted }: KnownRefusals): Attempt {
  if (room === undefined) return { omitted, rung: 0 };
  return { room: Math.max(room, Math.ceil(floorOf(history) * 1.25)), omitted, rung: 0 };
}

/** The next attempt after a prompt of `sent` tokens was too long. Halves the cuttable part, or fits the context size that was stated. */
export function smaller(history: History, last: Attempt, sent: number, refusal: Refusal): Attempt {
  const floor = floorOf(history);
  const rest = Math.min(sent, last.room ?? sent) - floor;
  const usable = USABLE_SHARE * (refusal.contextTokens ?? Infinity);
  const isNews = usable < (last.room ?? Infinity);
  const room = isNews ? Math.min(usable, floor + USABLE_SHARE * rest) : floor + rest / 2;
  const isLeast = room <= floor || rest < Math.max(MIN_HALVED_TOKENS, floor / 4);
  return { ...last, room: isLeast ? 0 : Math.floor(room) };
}

/** The next guess at the content that the provider refuses. Returns undefined if no guess is left. */
export function nextGuess(
  history: History,
  known: KnownRefusals,
  last: Attempt,
  refusal: Refusal,
  hasSummary: boolean,
): Attempt | undefined {
  const items = itemsOf(history, hasSummary);
  const present = new Set(items.everything);
  const fresh = (keys: readonly string[], beside: readonly string[]) => {
    const gone = new Set(beside);
    return [...new Set(keys)].filter((key) => present.has(key) && !gone.has(key));
  };
  const suspects = fresh(known.suspects, known.omitted);
  const base = [...known.omitted, ...suspects];
  const guesses = guessesFor(items, refusal).map((keys) => fresh(keys, base));
  const fallbacks = [suspects, ...guesses];
  // A vague refusal may be transient, so the same request is sent once more before any item is blamed.
  const repeats = refusal.cause === "invalid" && suspects.length + guesses[0]!.length === 0;
  for (const [at, keys] of fallbacks.entries()) {
    if (at < last.rung) continue;
    const isRepeat = at === 1 && repeats && guesses.some(({ length }) => length > 0);
    const isNew = keys.length > 0 && !guesses.slice(0, Math.max(0, at - 1)).some(includes(keys));
    if (!isRepeat && !isNew) continue;
    // Filters do not always decide alike, so one refusal must not hide the whole history from later turns.
    const isWide = refusal.cause === "filter" && at >= fallbacks.length - 2;
    const { doubtful: _, ...kept } = last;
    const omitted = at === 0 ? base : [...base, ...keys];
    const doubt = (isWide || refusal.cause === "budget") && { doubtful: true as const };
    return { ...kept, omitted, rung: at + 1, ...doubt };
  }
  return undefined;
}

/** The content to omit from later turns after the provider refused every reduced prompt: the user's new messages, or only their files. */
export function blamed(history: History, { cause }: Refusal): string[] {
  const { messages } = history;
  const answered = messages.findLastIndex(({ role }) => role === "assistant");
  return messages.flatMap((message, at) => {
    if (at < answered || !isUsersOwn(history, at)) return [];
    const files = attachmentsOf(message).map(fileKey);
    const isFile = files.length > 0 && (cause === "file" || cause === "invalid");
    return isFile ? files : files.concat(messageKey(history, at));
  });
}

/** The keys of all messages, files and tool results that may be left out of a step's prompt. */
export function omittable(history: History, hasSummary: boolean): string[] {
  return itemsOf(history, hasSummary).everything;
}

/** Lists guesses at the content that a provider has refused, narrowest first. Each guess is a list of keys to omit from the prompt. */
function guessesFor(items: Items, { cause, message }: Refusal): string[][] {
  const { files, unanswered, earlierUnanswered } = items;
  const keysOf = (isMeant: (file: Attachment) => unknown) => files.filter(isMeant).map(fileKey);
  const allFiles = files.map(fileKey);
  if (cause === "fault") return [earlierUnanswered];
  // A spent budget should fail the turn, and not buy an answer that lacks the conversation.
  if (cause === "budget") return [earlierUnanswered, allFiles, [...earlierUnanswered, ...allFiles]];
  const named = files.filter((file) => message.includes(describeAttachment(file)));
  const namedTypes = new Set(named.map(({ mediaType }) => mediaType));
  const media = [keysOf(({ url }) => url), allFiles];
  return [
    keysOf((file) => (file.url ? message.includes(file.url) : namedTypes.has(file.mediaType))),
    ...(cause === "file" ? [...media, unanswered] : [unanswered, ...media]),
    [...unanswered, ...allFiles, ...items.earlierResults, ...items.lastReply],
    [...unanswered, ...allFiles, ...items.earlier],
    items.everything,
  ];
}

type Items = ReturnType<typeof itemsOf>;

/** Groups a history's messages, files and results by how likely a provider refuses them. Content before a reply was accepted once. */
function itemsOf(history: History, hasSummary: boolean) {
  const { messages, own } = history;
  const request = requestIndex(history);
  const answered = messages.findLastIndex(({ role }) => role === "assistant");
  const filesAt = (at: number) => (at === request ? [] : attachmentsOf(messages[at]));
  const holdsResult = (at: number) => messages[at]!.role === "tool" || isLateResult(messages[at]!);
  const results = (at: number) =>
    holdsResult(at) ? [resultKey(history, at), ...filesAt(at).map(fileKey)] : [];
  const whole = (at: number) =>
    at === request ? [] : [messageKey(history, at), ...filesAt(at).map(fileKey)];
  const least = (at: number) => (holdsResult(at) ? results(at) : whole(at));
  const between = (from: number, to: number) => [...messages.keys()].slice(from, Math.max(0, to));

  const all = between(0, messages.length);
  const files = [...history.files, ...all.flatMap(filesAt)];
  const earlier = between(0, own).flatMap(whole);
  // The model must see the calls of its running turn, or it would make them again.
  const current = between(own, messages.length).filter((at) => messages[at]!.role !== "assistant");
  return {
    files,
    earlier,
    unanswered: between(answered + 1, messages.length).flatMap(least),
    earlierUnanswered: between(answered + 1, own).flatMap(least),
    earlierResults: between(0, own).flatMap(results),
    lastReply: answered >= 0 && answered < own ? whole(answered) : [],
    everything: [
      ...earlier,
      ...all.flatMap(results),
      ...current.flatMap(least),
      ...files.map(fileKey),
      ...(hasSummary ? [SUMMARY_KEY] : []),
    ],
  };
}

function includes(keys: readonly string[]): (others: readonly string[]) => boolean {
  return (others) => new Set([...others, ...keys]).size === others.length;
}
