import { MeshError, quote, type ConversationEntry, type VisibleEntry } from "@plexus/core";
import { decodeEvents, readStretch, type Recorded } from "@plexus/workflow";
import { visible } from "../log/frames.ts";
import { readState } from "../log/state.ts";
import { Cursor } from "./cursor.ts";
import type { ConversationEvent } from "./events.ts";
import type { Source } from "./source.ts";

/** Which part of a conversation is wanted. */
export interface HistoryOptions {
  /** The `earlier` of the page before. Default: the newest page. */
  readonly before?: string | undefined;
  /** How many turns a page has at most. Default 20. */
  readonly turns?: number | undefined;
}

/** Whole turns of a conversation. */
export interface HistoryPage {
  /** The oldest first, without pieces of text: each `reply` has its whole text. */
  readonly events: readonly ConversationEvent[];
  /** Give it as `after` to `follow` to get what comes behind this page. */
  readonly position: string;
  /** Give it as `before` to get the page before this one. Absent: there is none. */
  readonly earlier?: string;
}

const TURNS = 20;

/** The visible entries behind a position, and the position of the last entry. Nothing from before a deletion is among them. */
export async function readAfter(
  { store, thread }: Source,
  after: number,
): Promise<{ readonly entries: Recorded<VisibleEntry>[]; readonly position: number }> {
  const { records, snapshot } = await store.read(
    thread,
    after === 0 ? { whole: true } : { behind: after + 1 },
  );
  const all = [...decodeEvents<ConversationEntry>(records)];
  const from = Math.max(0, all.findLastIndex(isDeletion));
  const entries = all
    .slice(from)
    .filter(({ position }) => position > after)
    .flatMap(visible);
  return { entries, position: all.at(-1)?.position ?? snapshot?.position ?? 0 };
}

/** Reads a page, backwards from its end. Throws `INVALID_INPUT`. */
export async function readPage(
  { store, thread }: Source,
  { before, turns = TURNS }: HistoryOptions,
): Promise<HistoryPage> {
  if (!Number.isInteger(turns) || turns < 1) {
    throw new MeshError("INVALID_INPUT", `turns is a whole number from 1, not ${quote(turns)}.`);
  }
  const found: Recorded<VisibleEntry>[] = [];
  let [upTo, left] = [before === undefined ? Infinity : new Cursor(before).entry, turns];
  let last: number | undefined;
  const page = (earlier?: number): HistoryPage => ({
    events: found
      .toReversed()
      .map(({ event, position, at }) => Object.assign(event, { position: String(position), at })),
    position: String(last ?? 0),
    ...(earlier !== undefined && { earlier: String(earlier) }),
  });
  if (before !== undefined) {
    const { deletedAt = 0 } = readState(await store.read(thread));
    if (upTo <= deletedAt) [upTo, last] = [0, deletedAt];
  }
  while (upTo > 0) {
    const { snapshot, records } = await readStretch(store, thread, upTo);
    upTo = snapshot?.position ?? 0;
    const stretch = [...decodeEvents<ConversationEntry>(records)];
    last ??= stretch.at(-1)?.position ?? upTo;
    for (const recorded of stretch.toReversed()) {
      const { type } = recorded.event;
      if (type === "deleted") return page();
      if (type === "turn-end" && left <= 0) return page(recorded.position);
      if (type === "turn-start") left--;
      found.push(...visible(recorded));
    }
  }
  return page();
}

function isDeletion({ event }: Recorded<ConversationEntry>): boolean {
  return event.type === "deleted";
}
