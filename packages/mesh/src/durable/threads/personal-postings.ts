import { FENCE } from "../../data/partitions/record.ts";
import { nextMessage, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import { backwards, type Range } from "./backwards.ts";
import { flagChains, groupToken, readBlock, type Posting } from "./postings.ts";

/*
 * The flags of an encrypted thread are personal data, and a block that it shares with other threads could not be erased. So each such
 * posting is a block of its own, on a subject that ends in the random id of the thread's key.
 */

/** The subject suffix of a thread's personal postings with one flag. */
export function personalPlace(flag: number, group: string | undefined, keyId: string): string {
  return `${flagChains(flag)[0]!}.${groupToken(group)}.${keyId}`;
}

/** Matches the personal postings that have the lowest bit of `flags`, in one group or in all. */
export function personalChain(flags: number, group?: string): string {
  return `${flagChains(flags)[0]!}.${group === undefined ? "*" : groupToken(group)}.*`;
}

/** Matches all postings of the thread that has this key. */
export function personalOf(keyId: string): string {
  return `${FENCE}.i.*.*.${keyId}`;
}

/** Yields the postings of a {@link personalChain} in a range, newest first. */
export async function* readPersonal(
  chain: SubjectSource,
  [start, end]: Range,
): AsyncGenerator<Posting, void> {
  const { js, stream, subject, ask } = chain;
  const first = await nextMessage(chain, start);
  const last = first && (await ask(() => js.last(stream, subject)));
  if (!first || !last) return;
  // Postings are stored in their own order, so a binary search finds where the range ends.
  let high = last.sequence + 1;
  for (let low = readBlock(last).postings[0]!.sequence < end ? high : first.sequence; low < high;) {
    const middle = Math.floor((low + high) / 2);
    const stored = await nextMessage(chain, middle);
    if (stored && readBlock(stored).postings[0]!.sequence < end) low = stored.sequence + 1;
    else high = middle;
  }
  for await (const { postings } of backwards(chain, [first.sequence, high], readBlock)) {
    if (postings[0]!.sequence < start) return;
    yield postings[0]!;
  }
}

/** Merges two lists of postings that are each ordered newest first. */
export async function* mergePostings(
  one: AsyncIterable<Posting> | readonly Posting[],
  other: AsyncGenerator<Posting, void>,
): AsyncGenerator<Posting, void> {
  let next = await other.next();
  for await (const posting of one) {
    for (; !next.done && next.value.sequence >= posting.sequence; next = await other.next())
      yield next.value;
    yield posting;
  }
  for (; !next.done; next = await other.next()) yield next.value;
}
