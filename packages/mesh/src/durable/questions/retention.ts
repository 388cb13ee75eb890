// Decides which records of one shard of the inbox are kept. All lists are newest first.
import { encodePayload, fingerprint, isSameInput } from "@plexus/core";
import type { Note } from "./note.ts";

/** The size limit of each of the 256 shards. A full one refuses new questions, but accepts answers. */
export const MAX_BYTES = 256 * 1_024;
const DAY_MS = 86_400_000;
const MAX_CLOSED = 40;
/** Without its body, a record exceeds this size only if its answer or schema is large. */
const SMALL_BYTES = 2_048;
const DROPPED = /^\(The inbox has dropped this text to make room\. Fingerprint: (.*)\)$/;

const sizeOf = (value: unknown): number => encodePayload(value).length;

/** Drops old records. A program's question is kept while it is open, and for at least a day after. */
export function pruned(notes: readonly Note[], now: number): Note[] {
  let [closed, bytes] = [0, 0];
  return notes.filter((note) => {
    const endedAt = note.closed?.at ?? (note.asked ? note.expiry?.at : note.at + 365 * DAY_MS);
    const age = now - (endedAt ?? Infinity);
    if (age < (note.asked ? DAY_MS : 0)) return true;
    if (age >= 30 * DAY_MS) return false;
    if (isAwaited(note, now)) return true;
    bytes += sizeOf(note);
    return ++closed <= MAX_CLOSED && bytes <= MAX_BYTES / 4;
  });
}

/**
 * Makes room in a shard that is too large. Closed questions first lose their bodies, the oldest
 * first. If they still take half of the shard, those whose answer nobody needs are dropped, the
 * large ones first. The newest record stays whole, because it is being written.
 */
export function withRoom(notes: readonly Note[], now: number): readonly Note[] {
  let excess = sizeOf(notes) - MAX_BYTES;
  if (excess <= 0) return notes;
  const closed = notes
    .slice(1)
    .filter((note) => note.asked && closedAt(note) <= now)
    .toSorted((a, b) => closedAt(a) - closedAt(b));
  const { awaited = [], spare = [] } = Object.groupBy(closed, (note) =>
    isAwaited(note, now) ? "awaited" : "spare",
  );
  const kept = new Map(notes.map((note) => [note.id, note]));
  const keptSize = ({ id }: Note): number => sizeOf(kept.get(id));
  for (const note of [...spare, ...awaited]) {
    if (excess <= 0) return [...kept.values()];
    const shorter = withoutBody(note);
    const saved = sizeOf(note) - sizeOf(shorter);
    if (saved <= 0) continue;
    kept.set(note.id, shorter);
    excess -= saved;
  }
  const closedBytes = closed.reduce((sum, note) => sum + keptSize(note), 0);
  excess = Math.min(excess, closedBytes - MAX_BYTES / 2);
  const read = spare.filter((note) => !isUnread(note));
  const { large = [], small = [] } = Object.groupBy(read, (note) =>
    keptSize(note) > SMALL_BYTES ? "large" : "small",
  );
  for (const note of [...large, ...small]) {
    if (excess <= 0) break;
    excess -= keptSize(note);
    kept.delete(note.id);
  }
  return [...kept.values()];
}

/** True if a question was asked with this value, even if it has lost its body since. */
export function wasAskedAs(stored: unknown, value: unknown): boolean {
  return isSameInput(droppedPrint(stored) ?? fingerprint(stored), fingerprint(value));
}

/** The fingerprint that stands for a dropped body. Undefined for a body that is still there. */
export function droppedPrint(value: unknown): string | undefined {
  return typeof value === "string" ? DROPPED.exec(value)?.[1] : undefined;
}

/** The fingerprint is part of the text, so that forgetting erases it too. */
function withoutBody(note: Note): Note {
  const asked = note.asked!;
  if (droppedPrint(asked.value) !== undefined) return note;
  const value = `(The inbox has dropped this text to make room. Fingerprint: ${fingerprint(asked.value)})`;
  return { ...note, asked: { ...asked, value } };
}

function closedAt({ closed, expiry }: Note): number {
  return closed?.at ?? expiry?.at ?? Infinity;
}

/** True for the answer to a posted question, until a program has waited for it. */
export function isUnread({ closed, readers, dependents }: Note): boolean {
  return closed?.state === "answered" && (readers ?? dependents) === undefined;
}

/** True if stored work may still need the answer. Releases up to 0.7.0 name no readers. */
function isAwaited(note: Note, now: number): boolean {
  if (note.abandoned) return false;
  if (note.readers) return note.readers.length > 0;
  return note.dependents !== undefined && now - closedAt(note) < DAY_MS;
}
