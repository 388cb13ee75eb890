import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nextMessage, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { isFence } from "./record.ts";

/** The stream sequences from `start` up to, and not including, `end`. */
export type Range = readonly [start: number, end: number];

const [MIN_BATCH, MAX_BATCH] = [16, 256];

/**
 * Yields the threads' messages in a range, newest first. The broker reads only forward, so this reads ever wider ranges before the end.
 * @param pick reduces a message to what the caller needs, so that its records do not stay in memory
 */
export async function* backwards<T>(
  records: SubjectSource,
  [first, last]: Range,
  pick: (message: StoredMessage) => T,
): AsyncGenerator<T, void> {
  const { js, stream, subject, ask } = records;
  let size = MIN_BATCH; // grows with what has been read, so that a short read wastes little
  let density = 1; // the share of the stream's sequences that matched in the last batch
  async function batchIn(start: number, end: number): Promise<[picked: T[], rest: number]> {
    // A batch cannot be told where to end. So one message shows first whether the range is empty, and the density says how many follow.
    const head = start < end ? await nextMessage(records, start) : undefined;
    if (head === undefined || head.sequence >= end) return [[], end];
    const from = head.sequence + 1;
    const count = Math.min(size, Math.ceil((end - from) * density));
    const batch = count > 0 ? await ask(() => js.page(stream, subject, from, count)) : [];
    const rest = (batch.at(-1)?.sequence ?? end) + 1;
    if (batch.length > 0) density = batch.length / (rest - from);
    size = Math.min(MAX_BATCH, size + (batch.length >> 3));
    const inside = [head, ...batch].filter((one) => one.sequence < end && !isFence(one.subject));
    return [inside.map(pick), rest];
  }
  async function* within(start: number, end: number): AsyncGenerator<T, void> {
    const [picked, rest] = await batchIn(start, end);
    if (rest < end) {
      const middle = end - rest > size ? Math.floor((rest + end) / 2) : rest;
      yield* within(middle, end);
      yield* within(rest, middle);
    }
    yield* picked.toReversed();
  }
  for (let end = last, span = MIN_BATCH; end > first; end -= span, span *= 2)
    yield* within(Math.max(first, end - span), end);
}
