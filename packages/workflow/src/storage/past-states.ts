import { setImmediate as others } from "node:timers/promises";
import { MeshError, type Checkpointer, type StoredThread } from "@plexus/core";
import type { Plan } from "../model/plan.ts";
import { decodeEvents, type Recorded } from "./record.ts";
import { ThreadReader, readFromSnapshot } from "./thread.ts";

/** The approximate limit on the memory that a thread's past states take at one time. */
const MAX_KEPT_BYTES = 32 * 1024 * 1024;
/** How long to compute before yielding to the event loop. */
const TURN_MS = 10;

/** Selects the past states to read. */
export interface PastOptions {
  /** Only states older than this position. */
  readonly before?: number | undefined;
  /** The maximum number of states that the caller will consume, if known. */
  readonly most?: number | undefined;
  /** Whether the returned states include the channel values. */
  readonly values: boolean;
}

/**
 * Yields a thread's state at each checkpoint, newest first. Reads backwards from snapshot to snapshot. Holds only as many states as the
 * caller wants and the memory limit allows, and recomputes older states when they are needed.
 * @param view extracts the data to yield from a state
 */
export async function* readPast<T>(
  plan: Plan,
  kept: Checkpointer,
  thread: string,
  { before = Infinity, most = Infinity, values }: PastOptions,
  view: (reader: ThreadReader) => T,
): AsyncGenerator<T, void> {
  let left = most;
  for (let upTo = before - 1; left > 0 && upTo > 0;) {
    const stored = await readFromSnapshot(kept, thread, upTo);
    const begin = stored.snapshot?.position ?? 0;
    assertRecorded(thread, stored);
    const room = values ? roomFor(plan, stored) : Infinity;
    // Each pass replays up to the oldest state of the previous pass.
    for (let end = upTo; left > 0;) {
      const found = await lastOf(plan, stored, end, Math.min(room, left), view);
      for (const { state } of found.toReversed()) yield state;
      left -= found.length;
      if (found.length < room) break;
      end = found[0]!.position - 1;
    }
    upTo = begin;
  }
}

/** Throws `NO_RUN` if nothing is stored. */
export function assertRecorded(thread: string, { snapshot, records }: StoredThread): void {
  if (snapshot !== undefined || records.length > 0) return;
  throw new MeshError("NO_RUN", `Nothing is recorded of thread ${thread}.`);
}

/** Replays the records up to position `upTo`, and returns the last `most` checkpoints, oldest first. */
async function lastOf<T>(
  plan: Plan,
  { snapshot, records }: StoredThread,
  upTo: number,
  most: number,
  view: (reader: ThreadReader) => T,
): Promise<{ readonly position: number; readonly state: T }[]> {
  const reader = new ThreadReader(plan, snapshot);
  const found: { position: number; state: T }[] = [];
  let oldest = 0;
  let turnMs = performance.now();
  for (const recorded of decodeEvents(records)) {
    if (recorded.position > upTo) break;
    if (isCheckpoint(reader, recorded)) {
      const { position } = recorded;
      if (found.length < most) found.push({ position, state: view(reader) });
      else found[oldest++ % most] = { position, state: view(reader) };
    }
    if (performance.now() - turnMs < TURN_MS) continue;
    // Yield to the event loop.
    await others();
    turnMs = performance.now();
  }
  const first = oldest % most;
  return [...found.slice(first), ...found.slice(0, first)];
}

function isCheckpoint(reader: ThreadReader, recorded: Recorded): boolean {
  return reader.apply(recorded).some(({ type }) => type === "step" || type === "rest");
}

/** How many states to hold at once. Unlimited unless the graph has custom reducers, whose values states do not share. */
function roomFor({ channels }: Plan, stored: StoredThread): number {
  const isShared = [...channels.values()].every(({ kind }) => kind !== "reduced");
  return isShared ? Infinity : Math.ceil(MAX_KEPT_BYTES / Math.max(1, sizeOf(stored)));
}

function sizeOf({ snapshot, records }: StoredThread): number {
  let size = 0;
  for (const { length } of snapshot?.parts ?? []) size += length;
  for (const { bytes } of records) size += bytes.length;
  return size;
}
