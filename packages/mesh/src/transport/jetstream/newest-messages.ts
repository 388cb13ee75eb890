import { canceledError } from "@plexus/core";
import type { JetStream } from "./jetstream.ts";
import type { StoredMessage } from "./stored-message.ts";
import { noneWithoutStream } from "./error.ts";

/** Selects messages of a stream and converts them. */
export interface Selection<T> {
  /** The subject filter, which may contain wildcards. */
  readonly subject: string;
  /** The maximum number of results. */
  readonly limit: number;
  /** Selects only messages with a lower sequence. */
  readonly before?: number | undefined;
  /** Converts a message into a result, or returns undefined to skip it. */
  readonly pick: (message: StoredMessage) => T | undefined;
  /** True for a stream that may allow no direct reads, which pages need. */
  readonly singly?: boolean;
  readonly signal?: AbortSignal | undefined;
}

const BATCH = 128;
const FIRST_SPAN = 128;
const WIDER = 8;

/**
 * The newest selected messages of a stream, oldest first, or none if the stream does not exist. This reads without a consumer, which on a
 * work queue would take messages from the workers. Streams can only be read forward, so it scans the last few sequences first, and then
 * ever wider ranges before them until it has found enough.
 */
export async function newest<T>(
  js: JetStream,
  stream: string,
  selection: Selection<T>,
): Promise<T[]> {
  const info = await noneWithoutStream(js.info(stream));
  if (info === undefined) return [];
  const first = info.state.first_seq;
  const last = Math.min(info.state.last_seq, (selection.before ?? Infinity) - 1);
  const found: T[] = [];
  let end = last + 1;
  let seen = 0;
  const pick = (message: StoredMessage): T | undefined => {
    seen++;
    return selection.pick(message);
  };
  for (let span = FIRST_SPAN; end > first && found.length < selection.limit;) {
    const missing = selection.limit - found.length;
    let start = Math.max(first, end - span);
    // A range that has widened over deleted or foreign messages may reach into a long backlog.
    const enough = Math.max(BATCH, missing, (seen - found.length) * WIDER);
    if (!selection.singly) start = await narrowed(js, stream, selection, { start, end }, enough);
    // Scan the next older range, because too few messages were found so far.
    const earlier = await stretch(js, stream, { ...selection, pick }, start, end, missing);
    found.unshift(...earlier);
    end = start;
    // Estimate the range that holds the remaining messages from the density so far.
    const likely = Math.ceil((last + 1 - end) * (selection.limit / found.length - 1) * 1.25);
    span = Math.min(span * WIDER, Math.max(Math.ceil(span * 1.5), likely));
  }
  return found;
}

/**
 * Bisects a range by the broker's counts, and returns a start from which it has at most twice `enough` messages.
 * A wrong count from a lagging replica loses nothing, because the caller goes on before that start.
 */
async function narrowed(
  js: JetStream,
  stream: string,
  { subject }: Selection<unknown>,
  { start, end }: { start: number; end: number },
  enough: number,
): Promise<number> {
  if (end - start <= 2 * enough) return start;
  const later = await js.count(stream, subject, end);
  const countFrom = async (from: number) => (await js.count(stream, subject, from)) - later;
  let count = await countFrom(start);
  for (let tooLate = end; count > 2 * enough && tooLate - start > enough;) {
    const middle = Math.floor((start + tooLate) / 2);
    const fromMiddle = await countFrom(middle);
    if (fromMiddle < enough) tooLate = middle;
    else [start, count] = [middle, fromMiddle];
  }
  return start;
}

/** The last `most` picked messages with sequences from `start` up to, not including, `end`. */
async function stretch<T>(
  js: JetStream,
  stream: string,
  { subject, pick, singly, signal }: Selection<T>,
  start: number,
  end: number,
  most: number,
): Promise<T[]> {
  let picked: T[] = [];
  for (let from = start; from < end;) {
    if (signal?.aborted) {
      throw canceledError(`No longer reading ${stream}.`, { cause: signal.reason });
    }
    // Each batch starts where the previous batch ended.
    const batch = singly
      ? [await js.next(stream, subject, from)].filter((one) => one !== undefined)
      : await js.page(stream, subject, from, BATCH);
    for (const message of batch) {
      const item = message.sequence < end ? pick(message) : undefined;
      if (item !== undefined) picked.push(item);
    }
    if (picked.length > most) picked = picked.slice(-most);
    from = (batch.at(-1)?.sequence ?? end) + 1;
  }
  return picked;
}
