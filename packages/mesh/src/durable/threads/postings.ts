import {
  MeshError,
  decodePayload,
  encodePayload,
  jsonDigest,
  unescapeKey,
  type ThreadClassifier,
  type ThreadTerms,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { FENCE } from "../../data/partitions/record.ts";
import type { StoredMessage, Written } from "../../transport/jetstream/stored-message.ts";
import { nextMessage, type SubjectSource } from "../../transport/jetstream/subject-source.ts";
import type { Range } from "./backwards.ts";
import { readThreadMessage, type ThreadMessage } from "./record.ts";

/*
 * The stored form of the inverted index from which threads are listed: for each term, a chain of blocks with the sequences of the writes
 * that have it. The subjects begin like a fence's, so that readers of the journal take them for no thread's.
 */

/** The partition whose owner writes the index of all partitions. */
export const INDEX_PARTITION = 0;
/** The subject suffix of the sequence up to which the index is complete. */
export const INDEXED = `${FENCE}.indexed`;
/** Matches the subject suffixes of all blocks, and {@link UNPRUNED}. */
export const BLOCKS = `${FENCE}.i.>`;
/** The subject suffix of a message that precedes all blocks, so that a prune of any block removes it too. */
export const UNPRUNED = `${FENCE}.i.unpruned`;

/** One message of a thread in the index. It has no name, so it reveals nothing of a thread that is deleted. */
export interface Posting {
  readonly sequence: number;
  /** The sequence of an earlier message of the same thread, or 0. */
  readonly previous: number;
  readonly flags: number;
}

/** One stored message of a term's chain. */
export interface Block {
  readonly sequence: number;
  /** The sequence of the chain's previous block, or 0. */
  readonly previous: number;
  /** The number of postings in the chain up to here. */
  readonly total: number;
  /** At least one posting, oldest first. */
  readonly postings: readonly Posting[];
}

const VERSION = 1;

/** The subject suffix of the chain of a group's threads, or of all threads. */
export function groupChain(group?: string): string {
  return `${FENCE}.i.${groupToken(group)}`;
}

export function groupToken(group: string | undefined): string {
  return group === undefined ? "all" : jsonDigest(group).slice(0, 16);
}

/** The subject suffixes of the chains of each bit in `flags`. */
export function flagChains(flags: number): string[] {
  const chains: string[] = [];
  for (let bit = 0; flags >> bit > 0; bit++)
    if ((flags >> bit) & 1) chains.push(`${FENCE}.i.${bit}`);
  return chains;
}

/** Describes a thread's message for the index. Returns undefined if no list shows the thread after it. */
export function postingOf(
  stored: Written,
  classify: ThreadClassifier,
  message: ThreadMessage | undefined = ifReadable(() => readThreadMessage(stored)),
): (Posting & ThreadTerms) | undefined {
  // An unreadable message must not stop the index. The list reports it if it is its thread's last.
  const thread = message?.thread ?? unescapeKey(stored.subject.split(".").at(-1)!) ?? "";
  const terms = classify(thread, message?.state ?? "busy", message?.overview);
  return terms && { sequence: stored.sequence, previous: message?.previous ?? 0, ...terms };
}

/** Stores sequences as differences, which take a byte or two each. */
export function encodeBlock(block: Omit<Block, "sequence">): Uint8Array {
  const rows = block.postings.map(({ sequence, previous, flags }, at, all) => [
    sequence - (all[at - 1]?.sequence ?? 0),
    previous && sequence - previous,
    flags,
  ]);
  return Buffer.from(encodePayload([VERSION, block.previous, block.total, rows]));
}

/** Throws `BAD_MESSAGE`. */
export function readBlock(stored: StoredMessage): Block {
  const [previous, total, rows] = fieldsOf(stored) as [number, number, [number, number, number][]];
  let sequence = 0;
  const postings = rows.map(([step, back, flags]) => {
    sequence += step;
    return { sequence, previous: back && sequence - back, flags };
  });
  return { sequence: stored.sequence, previous, total, postings };
}

export function encodeIndexed(upTo: number): Uint8Array {
  return Buffer.from(encodePayload([VERSION, upTo]));
}

/** Decodes the last message on {@link INDEXED}. Returns 0 if there is no index. */
export function readIndexed(stored: StoredMessage | undefined): number {
  return stored ? (fieldsOf(stored)[0] as number) : 0;
}

function fieldsOf({ data, subject }: StoredMessage): unknown[] {
  const value = decodePayload(data);
  if (Array.isArray(value) && value[0] === VERSION) return value.slice(1) as unknown[];
  throw new MeshError("BAD_MESSAGE", `No index of threads is stored on ${subject}.`);
}

/** Yields a chain's postings in a range, newest first. */
export async function* readChain(
  chain: SubjectSource,
  last: Block,
  [start, end]: Range,
): AsyncGenerator<Posting, void> {
  for (let block: Block | undefined = await seek(chain, last, end); block;) {
    yield* block.postings.filter((one) => one.sequence >= start && one.sequence < end).toReversed();
    block = block.postings[0]!.sequence > start ? await blockBefore(chain, block) : undefined;
  }
}

async function blockBefore(chain: SubjectSource, { previous }: Block): Promise<Block | undefined> {
  const stored = previous > 0 ? await nextMessage(chain, previous) : undefined;
  return stored?.sequence === previous ? readBlock(stored) : undefined;
}

/** Finds the first block that reaches the sequence `end` by binary search, or else returns the last block. */
async function seek(chain: SubjectSource, last: Block, end: number): Promise<Block> {
  let found = last;
  // A block is stored after the messages that it names, and mostly soon after, so the first guess is `end` itself.
  for (let [low, guess, high] = [end, end, last.previous]; low <= high;) {
    if (found.postings[0]!.sequence <= end) break;
    const stored = await nextMessage(chain, guess);
    if (stored === undefined) break;
    const block = readBlock(stored);
    if (block.postings.at(-1)!.sequence < end) low = block.sequence + 1;
    else [found, high] = [block, Math.min(block.previous, guess - 1)];
    guess = Math.floor((low + high) / 2);
  }
  return found;
}
