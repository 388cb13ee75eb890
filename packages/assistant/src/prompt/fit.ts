import {
  attachmentBytes,
  attachmentTokens,
  attachmentsOf,
  messageTokens,
  summaryText,
  summingMessages,
  tokensOfAll,
  withOpening,
  type Attachment,
  type PromptMessage,
  type Summary,
} from "@plexus/core";
import { MAX_SUMMARY_FILES } from "../log/state.ts";
import { systemNote } from "../log/transcript.ts";
import { cutMessage, cutText, type Cut } from "./cut.ts";
import {
  fileGap,
  fileNote,
  isUsersOwn,
  withoutBytes,
  withoutSomeFiles,
  type Gap,
  type History,
} from "./history.ts";
import type { AcceptedHistory } from "./omit.ts";

/** The sizes that a prompt must keep to, in estimated tokens. */
export interface TokenLimits {
  /** The limit for text and files together. */
  readonly total: number;
  /** The limit for the text alone. */
  readonly text: number;
  /** Whether old files and messages are dropped in batches, so that the beginning of the prompt rarely changes. */
  readonly steady?: boolean;
}

/** The messages of one request. */
export interface Prompt {
  readonly messages: readonly PromptMessage[];
  readonly gaps: readonly Gap[];
  readonly tokens: number;
}

/** Anthropic takes requests of 32 MB, and base64 adds a third. The limit also bounds the memory of a turn. */
const MAX_FILE_BYTES = 22_000_000;
/** A text is never cut below this many tokens. */
const MIN_CUT = 128;
/** The model works on the newest results, so they keep this many times as much as older texts. */
const NEWEST_SHARE = 4;

const tokensOf = summingMessages(messageTokens);
const countFiles = summingMessages((message: PromptMessage) => attachmentsOf(message).length);

/**
 * Composes a prompt from the summary and the later messages. If they exceed the limits, the oldest files are dropped first, then long texts
 * are cut, and then the oldest messages are dropped. The user's messages of the running turn stay whole.
 */
export function fit(
  history: AcceptedHistory,
  summary: Summary | undefined,
  room: TokenLimits,
): Prompt {
  const { messages: all, own } = history;
  const covers = summary?.covers ?? 0;
  const asked = all.findLastIndex((_, at) => at < covers && isUsersOwn(history, at));
  const request = all[asked];
  const covered = all.slice(0, covers).filter((_, at) => at !== asked);
  const beside = [...history.files, ...covered.flatMap(attachmentsOf)].slice(-MAX_SUMMARY_FILES);
  const gaps: Gap[] = history.refusedFiles.map((file) => fileGap(file, "refused"));
  if (summary && history.hidesSummary) gaps.push({ what: "summary", why: "refused" });
  let said = summary && !history.hidesSummary ? summaryText(summary) : "";

  // Skip the leading messages that the provider has refused: a single placeholder replaces them all.
  let start = covers;
  while (start < own && history.blank.has(start)) start++;
  start = start > covers + 1 ? nextExchange(history, start, covers) : covers;
  for (const [at, found] of history.gaps) {
    gaps.push(...found.filter(({ what }) => at >= covers || what === "file"));
  }

  let [newer, files] = [start === 0 ? all : all.slice(start), beside];
  const fixed = () => (request ? messageTokens(request) : 0) + Math.ceil(said.length / 4);
  const hasFiles = beside.length > 0 || countFiles(newer) > 0;
  if (hasFiles || fixed() + tokensOf(newer) > Math.min(room.total, room.text)) {
    const left = room.total - fixed();
    const dropped = filesToDrop(history, start, beside, { ...room, total: left });
    gaps.push(...[...dropped].map((file) => fileGap(file, "size")).toReversed());
    files = beside.filter((file) => !dropped.has(file));
    const lighter = newer.map((one, i) =>
      isUsersOwn(history, start + i) ? one : withoutSomeFiles(one, (f) => dropped.has(f), "size"),
    );
    const inMessages = tokensOfAll(lighter.flatMap(attachmentsOf));
    const most = Math.min(left - tokensOfAll(files), room.text + inMessages);
    const shortened = shorten(history, start, lighter, most, room.steady);
    gaps.push(...shortened.gaps);
    [start, newer] = [shortened.start, shortened.messages];
    if (tokensOf(newer) > most && said !== cutText(said, NEWEST_SHARE * MIN_CUT)) {
      said = cutText(said, NEWEST_SHARE * MIN_CUT);
      gaps.push({ what: "summary", why: "size", shortened: true });
    }
  }

  const notes = [
    ...history.refusedFiles.map((file) => fileNote(file, "refused")),
    ...beside.filter((file) => !files.includes(file)).map((file) => fileNote(file, "size")),
    ...(files.length > 0
      ? [`${files.length} of the attached files came with those messages.`]
      : []),
    ...(start > covers ? [`[Earlier messages that are left out here: ${start - covers}.]`] : []),
  ];
  const text = [said, ...notes].filter(Boolean).join("\n") || "Earlier messages are left out.";
  const messages = summary
    ? withOpening({ text, attachments: files, request }, newer)
    : start > 0
      ? [systemNote(text), ...newer]
      : newer;
  return { messages, gaps, tokens: tokensOf(messages) };
}

/** The tokens of the user's messages in the running turn, with their files. No prompt of this turn is smaller. */
export function floorOf(history: History): number {
  const { messages, own } = history;
  return tokensOf(messages.slice(own).filter((_, i) => isUsersOwn(history, own + i)));
}

/** The tokens of text beyond which a summary must begin, so that the files still fit into `total`. */
export function summaryLimit(history: History, total: number): number {
  if (total === Infinity) return total;
  const { messages, files } = history;
  const all = countFiles(messages) === 0 ? files : [...files, ...messages.flatMap(attachmentsOf)];
  const { tokens } = newestThatFit(all, total * 0.75, MAX_FILE_BYTES);
  // A quarter stays free for the system prompt, the tools and the answer.
  return Math.max(NEWEST_SHARE * MIN_CUT, Math.floor((total - tokens) * 0.75));
}

/** Selects the files to drop from a prompt. Text keeps a quarter of the token limit, or up to half for the running turn's results. */
function filesToDrop(
  history: History,
  start: number,
  beside: readonly Attachment[],
  { total: room, steady }: TokenLimits,
): Set<Attachment> {
  const { messages, own } = history;
  const others = (from: number) =>
    messages.slice(from).filter((_, i) => !isUsersOwn(history, from + i));
  const textTokens = (from: number) => tokensOf(others(from).map(withoutBytes));
  const owned = messages.slice(start).filter((_, i) => isUsersOwn(history, start + i));
  const left = room - tokensOf(owned);
  const reserved = Math.max(left / 4, Math.min(left / 2, textTokens(Math.max(own, start))));
  const bytes = owned.flatMap(attachmentsOf).reduce((sum, one) => sum + attachmentBytes(one), 0);
  const files = [...beside, ...others(start).flatMap(attachmentsOf)];
  const tokens = left - Math.min(textTokens(start), reserved);
  const { dropped } = newestThatFit(files, tokens, MAX_FILE_BYTES - bytes);
  if (!steady) return dropped;
  const newest = new Set(attachmentsOf(messages.at(-1)));
  const kept = files.filter((file) => !dropped.has(file));
  const more = kept.slice(0, restOfBatch(dropped.size, kept.length));
  return new Set([...more.filter((file) => !newest.has(file)).toReversed(), ...dropped]);
}

/** How many more old files or messages to drop to complete a batch. A batch is a power of two, and at most half of the kept ones. */
function restOfBatch(gone: number, kept: number): number {
  const batch = 2 ** Math.floor(Math.log2(Math.max(1, kept / 2)));
  return Math.ceil(gone / batch) * batch - gone;
}

function newestThatFit(files: readonly Attachment[], maxTokens: number, maxBytes: number) {
  const dropped = new Set<Attachment>();
  let [tokens, bytes] = [0, 0];
  for (const file of files.toReversed()) {
    const [cost, size] = [attachmentTokens(file).likely, attachmentBytes(file)];
    if (tokens + cost > maxTokens || (size > 0 && bytes + size > maxBytes)) dropped.add(file);
    else [tokens, bytes] = [tokens + cost, bytes + size];
  }
  return { dropped, tokens };
}

/**
 * Cuts long texts and drops old messages until the rest fits. The limit for one text is a power of two, so a cut stays the same while
 * the conversation grows, and the provider's prompt cache stays valid.
 * @param given the messages of the history from index `first` on
 */
function shorten(
  history: History,
  first: number,
  given: readonly PromptMessage[],
  room: number,
  steady = false,
) {
  const newest = given.findLastIndex((_, i) => !isUsersOwn(history, first + i));
  const cutAll = (cap: number): Cut[] =>
    given.map((message, i) => {
      if (isUsersOwn(history, first + i)) return { message, gaps: [] };
      return cutMessage(
        message,
        i === newest && first + i >= history.own ? NEWEST_SHARE * cap : cap,
      );
    });
  let [cap, start, cuts] = [Infinity, first, cutAll(Infinity)];
  const sizeOf = (from: number, to?: number) =>
    cuts
      .slice(from - first, to === undefined ? to : to - first)
      .reduce((sum, { message }) => sum + messageTokens(message), 0);
  const cutDownTo = (least: number): void => {
    while (sizeOf(start) > room && cap / 2 >= least) {
      cap = Math.min(cap / 2, 2 ** Math.floor(Math.log2(Math.max(MIN_CUT, room))));
      cuts = cutAll(cap);
    }
  };

  cutDownTo(Math.max(MIN_CUT, room / 16));
  for (let size = sizeOf(start); size > room && start < history.own;) {
    const next = nextExchange(history, start + 1, first);
    [size, start] = [size - sizeOf(start, next), next];
  }
  if (steady && start > first && start < history.own) {
    const end = start + restOfBatch(start - first, history.messages.length - start);
    start = nextExchange(history, Math.min(end, history.own), first);
  }
  cutDownTo(MIN_CUT);

  const gone: Gap[] = [];
  for (const message of given.slice(0, start - first)) {
    if (message.role !== "tool") gone.push({ what: "message", why: "size" });
    for (const file of attachmentsOf(message)) gone.push(fileGap(file, "size"));
  }
  const kept = cuts.slice(start - first);
  const messages = kept.map(({ message }) => message);
  return { start, messages, gaps: [...gone, ...kept.flatMap(({ gaps }) => gaps)] };
}

/** Advances a start index that is after `first` past any tool results, because providers refuse a result without its call. */
function nextExchange({ messages }: History, start: number, first: number): number {
  let at = start;
  while (at > first && messages[at]?.role === "tool") at++;
  return at;
}
