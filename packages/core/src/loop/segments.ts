/*
 * Each step prepares the whole conversation for the model in about twenty passes, yet most of a long conversation never changes. Its owner
 * therefore marks segments (immutable runs of messages). A pass processes each segment once, and later only compares pointers.
 */

/** The fields of a message that this module reads. */
interface SegmentMessage {
  readonly role: string;
  readonly text?: string;
  readonly toolCalls?: readonly unknown[];
}

/**
 * The minimum size of a cached message range, in tokens. Smaller ranges need too many lookups, and larger ones leave a long uncached tail.
 */
const SEGMENT_TOKENS = 3_000;

/** The message ranges ("segments") that are marked as immutable and cacheable, keyed by their first message. */
const segments = new WeakMap<SegmentMessage, readonly SegmentMessage[]>();

/** True if a user message at `at` follows a finished answer. Messages on both sides can be processed separately, except for call ids. */
function isSegmentBoundary(messages: readonly SegmentMessage[], at: number): boolean {
  const before = messages[at - 1];
  if (messages[at]?.role !== "user" || before?.role !== "assistant") return false;
  return !before.toolCalls?.length && /\S/.test(before.text ?? "");
}

/**
 * Marks ranges of a conversation's messages ("segments") as immutable, so that their processing can be cached. Each tool call must be
 * followed by its result, and the messages must be deeply immutable, so never pass messages that a user's code holds.
 */
export function markSegments<M extends SegmentMessage>(
  messages: readonly M[],
  tokensOf: (message: M) => number,
): void {
  let begin: number | undefined;
  let tokens = 0;
  for (let at = 0; at < messages.length; at++) {
    const known = segmentAt(messages, at);
    if (known || isSegmentBoundary(messages, at)) {
      if (begin !== undefined && tokens >= SEGMENT_TOKENS) {
        segments.set(messages[begin]!, messages.slice(begin, at));
        begin = undefined;
      }
      if (begin === undefined || known) [begin, tokens] = [known ? undefined : at, 0];
    }
    if (known) at += known.length - 1;
    else if (begin !== undefined) tokens += tokensOf(messages[at]!);
  }
}

function segmentAt<M extends SegmentMessage>(
  messages: readonly M[],
  at: number,
): readonly M[] | undefined {
  const segment = segments.get(messages[at]!);
  if (segment === undefined) return undefined;
  for (let i = 1; i < segment.length; i++) if (segment[i] !== messages[at + i]) return undefined;
  return segment as readonly M[];
}

/** Splits a conversation into its cacheable message ranges and the messages between them. Without such ranges, returns one part. */
export function partsOf<M extends SegmentMessage>(messages: readonly M[]): (readonly M[])[] {
  const parts: (readonly M[])[] = [];
  let from = 0;
  for (let at = 0; at < messages.length; at++) {
    const segment = segmentAt(messages, at);
    if (segment === undefined) continue;
    const end = at + segment.length;
    // A cached range ends with an answer, so a user message must follow. Its start needs no check if another cached range precedes it.
    const fits = (at === from || isSegmentBoundary(messages, at)) && messages[end]?.role === "user";
    if (!fits) continue;
    if (at > from) parts.push(messages.slice(from, at));
    parts.push(segment);
    from = end;
    at = end - 1;
  }
  parts.push(from === 0 ? messages : messages.slice(from));
  return parts;
}

export function isSegment(part: readonly SegmentMessage[]): boolean {
  return part.length > 0 && segments.get(part[0]!) === part;
}

/** Concatenates lists of messages into one conversation. */
export function joinParts<M>(parts: readonly (readonly M[])[]): M[] {
  return ([] as M[]).concat(...parts);
}

/**
 * Memoizes a pure function for each immutable message range ("segment"), while its `settings` stay the same by `===`. A function that
 * returns messages must pass them through {@link sameSegment}, so that later transformations can cache them too.
 */
export function oncePerSegment<M extends SegmentMessage, Settings extends readonly unknown[], R>(
  work: (part: readonly M[], ...settings: Settings) => R,
): (part: readonly M[], ...settings: Settings) => R {
  const known = new WeakMap<readonly M[], { readonly settings: Settings; readonly made: R }>();
  return (part, ...settings) => {
    const last = known.get(part);
    if (last?.settings.every((one, i) => one === settings[i])) return last.made;
    const made = work(part, ...settings);
    if (isSegment(part)) known.set(part, { settings, made });
    return made;
  };
}

/** Returns `made`, the transformed copy of the messages in `part`, and marks it as cacheable if `part` is cacheable. */
export function sameSegment<M extends SegmentMessage>(
  part: readonly M[],
  made: readonly M[],
): readonly M[] {
  if (!isSegment(part)) return made;
  if (made.length === part.length && made.every((one, at) => one === part[at])) return part;
  const segment = made.with(0, { ...made[0]! });
  segments.set(segment[0]!, segment);
  return segment;
}

/** Applies `change` to a conversation range by range, with caching. `change` must keep the messages' roles and the answers' texts. */
export function changingParts<M extends SegmentMessage, Settings extends readonly unknown[]>(
  change: (part: readonly M[], ...settings: Settings) => readonly M[],
): (messages: readonly M[], ...settings: Settings) => M[] {
  const changed = oncePerSegment((part: readonly M[], ...settings: Settings) =>
    sameSegment(part, change(part, ...settings)),
  );
  return (messages, ...settings) =>
    joinParts(partsOf(messages).map((part) => changed(part, ...settings)));
}

/** Creates a function that sums a number over all messages, and caches the sum of each immutable message range. */
export function summingMessages<M extends SegmentMessage>(
  figure: (message: M) => number,
): (messages: readonly M[]) => number {
  const sumOf = oncePerSegment((part: readonly M[]) =>
    part.reduce((sum, message) => sum + figure(message), 0),
  );
  return (messages) => partsOf(messages).reduce((sum, part) => sum + sumOf(part), 0);
}
