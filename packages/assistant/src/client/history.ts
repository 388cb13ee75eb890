import {
  MeshError,
  isKept,
  numberAt,
  positionOf,
  quote,
  type Checkpointer,
  type ConversationEntry,
  type Restore,
  type StoredRecord,
  type VisibleEntry,
} from "@plexus/core";
import { decodeEvents, type Recorded } from "@plexus/workflow";
import { Abandoned } from "../log/branch.ts";
import { isUnfinished } from "../log/copy.ts";
import { visible } from "../log/protocol/frames.ts";
import { readState } from "../log/state.ts";
import { branchBackwards, entriesAt } from "./backwards.ts";
import { Cursor } from "./cursor.ts";
import type { ConversationEvent } from "./events.ts";
import type { Source } from "./source.ts";

/** Selects a page of a conversation's history. */
export interface HistoryOptions {
  /** The `earlier` value of the page that you read last. Default: the newest page. */
  readonly before?: string | undefined;
  /** How many turns a page has at most. Default 20. */
  readonly turns?: number | undefined;
}

/** Whole turns of a conversation. */
export interface HistoryPage<Output = unknown> {
  /** The events, oldest first. There are no `text` pieces: each `reply` has its whole text. */
  readonly events: readonly ConversationEvent<Output>[];
  /** Pass this as `after` to `follow` to get the events after this page. */
  readonly position: string;
  /** Pass this as `before` to get the next older page. Absent on the oldest page. */
  readonly earlier?: string;
}

/** The subset of a conversation client's connection (`Source`) that is needed to read the stored history. */
interface StoredConversation {
  readonly thread: string;
  readonly store: Checkpointer & {
    summary(thread: string): Promise<{ readonly position: number } | undefined>;
    restores?(): Promise<readonly Restore[]>;
    tail?(thread: string, position: number): Promise<readonly StoredRecord[] | undefined>;
    readOnwards(thread: string, position: number): AsyncIterable<readonly StoredRecord[]>;
  };
}

const TURNS = 20;
/** A range of up to this many records is fetched in a single read. */
const AT_ONCE = 256;

/** A batch of the log entries that clients may see, with the position of the last entry read, whether visible or not. */
interface EntryBatch {
  readonly entries: Recorded<VisibleEntry>[];
  readonly position: number;
}

/**
 * Yields the entries after a position in batches, leaving out everything before the last deletion.
 * @param last a position that the conversation is known to have reached
 */
export async function* readAfter(
  { store, thread }: StoredConversation,
  after: number,
  last: number,
): AsyncGenerator<EntryBatch, void> {
  if (last - after <= AT_ONCE) {
    const range = after === 0 ? { whole: true } : { behind: after + 1 };
    const tail = after === 0 ? undefined : await store.tail?.(thread, after);
    const { records, snapshot } = tail
      ? { records: tail, snapshot: undefined }
      : await store.read(thread, range);
    yield entryBatchOf(records, after, snapshot?.position ?? 0);
    return;
  }
  const { deletedAt = 0 } = readState(await store.read(thread));
  const from = Math.max(after, deletedAt - 1);
  for await (const records of store.readOnwards(thread, from))
    yield entryBatchOf(records, from, from);
}

function entryBatchOf(records: readonly StoredRecord[], after: number, begin: number): EntryBatch {
  const all = [...decodeEvents<ConversationEntry>(records)];
  const entries = all
    .slice(Math.max(0, all.findLastIndex(isDeletion)))
    .filter(({ position }) => position > after)
    .flatMap(visible);
  return { entries, position: all.at(-1)?.position ?? begin };
}

/** Reads all stored events after a position. */
export async function readRest(source: StoredConversation, after: string): Promise<HistoryPage> {
  const last = (await source.store.summary(source.thread))?.position ?? 0;
  const read = await Array.fromAsync(readAfter(source, new Cursor(after).entry, last));
  const restores = (await source.store.restores?.()) ?? [];
  const events = read.flatMap(({ entries }) => entries.map((one) => eventOf(one, restores)));
  return { events, position: String(positionOf(read.at(-1)?.position ?? last, restores)) };
}

/** True if a restore has lost the entry at a position. Another entry may have its number by now. */
export async function isLost(
  { store, thread }: StoredConversation,
  position: number,
  restores: readonly Restore[],
): Promise<boolean> {
  if (isKept(position, restores)) return false;
  const number = numberAt(position);
  const entry = (await entriesAt({ store, thread }, number)).entries.at(-1);
  return entry?.position !== number || !isKept(position, restores, { at: entry.at });
}

/** Reads a page, backwards from its end. Throws `INVALID_INPUT`, and `CONFLICT` for a position that a restore has lost. */
export async function readPage(
  { store, thread }: StoredConversation,
  { before, turns = TURNS }: HistoryOptions,
): Promise<HistoryPage> {
  if (!Number.isInteger(turns) || turns < 1) {
    throw new MeshError("INVALID_INPUT", `turns is a whole number from 1, not ${quote(turns)}.`);
  }
  const found: Recorded<VisibleEntry>[] = [];
  let [upTo, left] = [before === undefined ? Infinity : new Cursor(before).entry, turns];
  let last: number | undefined;
  let newest: Recorded<ConversationEntry> | undefined;
  const restores = (await store.restores?.()) ?? [];
  const page = (earlier?: Recorded<ConversationEntry>): HistoryPage => ({
    events: found.toReversed().map((one) => eventOf(one, restores)),
    position: String(positionOf(last ?? 0, restores, newest)),
    ...(earlier && { earlier: String(positionOf(earlier.position, restores, earlier)) }),
  });
  if (before !== undefined) {
    if (await isLost({ store, thread }, new Cursor(before).stored, restores)) {
      const text = `Position ${before} is gone, because the mesh was restored from an older backup. Load the newest page again.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const { deletedAt = 0 } = readState(await store.read(thread));
    if (upTo <= deletedAt) [upTo, last] = [0, deletedAt];
  }
  let hasEntries = false;
  const abandoned = new Abandoned();
  while (upTo > 0) {
    const { begin, entries: batch } = await entriesAt({ store, thread }, upTo);
    upTo = begin;
    if (last === undefined) newest = batch.at(-1);
    last ??= batch.at(-1)?.position ?? upTo;
    if (before === undefined && !hasEntries && isUnfinished(batch)) return page();
    hasEntries ||= batch.some(({ event }) => event.type !== "note" || event.mark);
    for (const recorded of batch.toReversed()) {
      const { type } = recorded.event;
      if (type === "deleted") return page();
      if (abandoned.skips(recorded)) continue;
      const mayEnd = left <= 0 && !abandoned.covers(recorded.position);
      if (type === "turn-end" && mayEnd) return page(recorded);
      if (type === "turn-start") left--;
      found.push(...visible(recorded));
    }
    upTo = abandoned.below(upTo);
  }
  return page();
}

/** Yields the events that no edit has abandoned, newest first, after the client's event filter (`source.view`). */
export async function* readBackwards(source: Source): AsyncGenerator<ConversationEvent, void> {
  try {
    const restores = await source.store.restores();
    for await (const entry of branchBackwards(source))
      yield* visible(entry).flatMap((one) => source.view.event(eventOf(one, restores)) ?? []);
  } catch (error) {
    throw source.view.error(error);
  }
}

function eventOf(
  { event, position, at }: Recorded<VisibleEntry>,
  restores: readonly Restore[],
): ConversationEvent {
  return Object.assign(event, { position: String(positionOf(position, restores, { at })), at });
}

function isDeletion({ event }: Recorded<ConversationEntry>): boolean {
  return event.type === "deleted";
}
