import { ByteCache, type StoredThread } from "@plexus/core";
import type { LogWeight, RunLog } from "./run-log.ts";

const MAX_BYTES = 32 * 1024 * 1024;
/** The memory of a record besides its bytes. */
const RECORD_BYTES = 256;
/** Time to live in ms. A thread that rests for longer is read so rarely that a copy saves little. */
const KEEP_MS = 120_000;

interface Kept {
  readonly revision: string;
  readonly stored: StoredThread;
  readonly weight: LogWeight;
  /** True if the thread has had several runs, so that another is likely to follow. */
  readonly isReused: boolean;
  readonly expiry: NodeJS.Timeout;
}

/** Keeps the records of threads that have waited or run again, so that the next command need not read them. */
export class RecentThreads {
  readonly #kept = new ByteCache<string, Kept>({
    maxBytes: MAX_BYTES,
    evicted: ({ expiry }) => clearTimeout(expiry),
  });

  /** Removes a thread's records. They are valid only if the acquired thread has their revision. */
  take(thread: string): Kept | undefined {
    const kept = this.#kept.delete(thread);
    clearTimeout(kept?.expiry);
    return kept;
  }

  /** Keeps the copy of a closed log, if all its records are stored. A forgettable thread has no revision. */
  keep(name: string, { thread, copy, weight }: RunLog, isReused: boolean): void {
    const { revision, position, signal } = thread;
    if (revision === undefined || signal.aborted || copy?.position !== position) return;
    const { stored } = copy;
    const all = [...(stored.snapshot?.parts ?? []), ...stored.records.map(({ bytes }) => bytes)];
    const bytes = all.reduce((sum, { length }) => sum + length + RECORD_BYTES, 0);
    const expiry = setTimeout(() => this.#kept.delete(name), KEEP_MS).unref();
    this.#kept.set(name, { revision, stored, weight, isReused, expiry }, bytes);
  }
}
