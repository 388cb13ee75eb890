import { onAbort } from "@plexus/core";
import type { Entry, StoredBucket } from "../state/bucket.ts";
import { nowMs } from "../../base/clock.ts";
import { LockWaiters, type SeenWaiter } from "./lock-waiters.ts";
import type { Logger } from "../../base/log.ts";

/** A caller that waits for a lock. */
export interface LockWaiter {
  /** The `mesh.client` id of the caller's connection. */
  readonly client: string;
  readonly intent: string;
  /** When the caller asked for or acquired the lock, in milliseconds since the epoch by the caller's clock. */
  readonly since: number;
}

/** A waiter's entry in the bucket of lock queues. */
export interface StoredWaiter extends LockWaiter {
  readonly lock: string;
  /** The waiter's rank in the lock's queue: the revision of its entry's first write. Absent in that write, where it is not yet known. */
  readonly place?: number;
}

const ENTRY_TTL_S = 6; // the ttl in seconds of a waiter's entry in a lock's queue, after which a dead waiter drops out
const SILENT_MS = 7_000; // a waiter that has not renewed its entry in the lock's queue for this long is ignored
const RENEW_MS = 3_000;
const TICK_MS = 500;
const LINGER_MS = 10_000; // how long the watch stays open after the last local waiter has left

/**
 * This process's view of the lock queues. All local waiters share one watch on the entries, and a change affects only the waiters for the
 * same lock.
 */
export class LockQueues {
  readonly bucket: StoredBucket;
  readonly log: Logger;
  readonly #lines = new Map<string, LockWaiters>();
  /** The entries that other processes have in the locks' wait queues, by bucket key. */
  readonly #seen = new Map<string, SeenWaiter>();
  /** This process's entries in the locks' wait queues, by bucket key, least recently renewed first. */
  readonly #own = new Map<string, LockPlace>();
  #watch: Promise<() => void> | undefined;
  #ticking: NodeJS.Timeout | undefined;
  #refused = false;
  #idleMs = 0;

  /** @param ended fires when the connection is closed */
  constructor(bucket: StoredBucket, log: Logger, ended: AbortSignal) {
    this.bucket = bucket;
    this.log = log;
    onAbort(ended, () => this.#rest());
  }

  /** Creates a waiter for a lock's queue. The caller must still call `join()` on it. */
  place(key: string, waiter: StoredWaiter): LockPlace {
    return new LockPlace(this, key, waiter);
  }

  /** Starts watching the locks' wait queues if needed, and resolves when the waiters of other processes are known. */
  async watch(): Promise<void> {
    this.#idleMs = 0;
    // Restart a watch that the broker refused, so that the next waiter gets the refusal too.
    if (this.#refused) {
      void this.#watch?.then(
        (unwatch) => unwatch(),
        () => undefined,
      );
      [this.#watch, this.#refused] = [undefined, false];
    }
    this.#watch ??= this.bucket.watch(
      (entry) => this.#handleEntry(entry),
      undefined,
      () => (this.#refused = true),
    );
    this.#ticking ??= setInterval(() => this.#tick(), TICK_MS).unref();
    const watch = this.#watch;
    try {
      await watch;
    } catch (error) {
      if (this.#watch === watch) this.#watch = undefined;
      throw error;
    }
  }

  /** Registers a local lock waiter before its entry is written. It joins the queue when the watch reports it, after all earlier entries. */
  expect(place: LockPlace): void {
    this.#own.set(place.key, place);
  }

  #enter(place: LockPlace, position: number): void {
    const { key, lock } = place;
    place.position = position;
    this.#line(lock).add({ key, lock, place: position, seenMs: Infinity, own: place });
    this.#advance(lock);
  }

  leave({ key, lock, position }: LockPlace): void {
    this.#own.delete(key);
    this.#lines.get(lock)?.remove(key, position);
    this.#advance(lock);
  }

  #line(lock: string): LockWaiters {
    return this.#lines.getOrInsertComputed(lock, () => new LockWaiters());
  }

  #handleEntry({ key, value, revision }: Entry): void {
    const waiter = value as StoredWaiter | undefined;
    const own = this.#own.get(key);
    if (own !== undefined) {
      if (waiter !== undefined && own.position === 0) this.#enter(own, waiter.place ?? revision);
      return;
    }
    const known = this.#seen.get(key);
    if (waiter === undefined) {
      if (known === undefined) return;
      this.#seen.delete(key);
      this.#lines.get(known.lock)?.remove(key, known.place);
      this.#advance(known.lock);
    } else if (known !== undefined) {
      known.seenMs = nowMs();
    } else {
      const { lock, place = revision } = waiter;
      const seen = { key, lock, place, seenMs: nowMs() };
      this.#seen.set(key, seen);
      this.#line(lock).add(seen);
    }
  }

  /** Drops waiters that have stopped renewing from the head of a lock's queue, and wakes the first waiter if it is in this process. */
  #advance(lock: string): void {
    const line = this.#lines.get(lock);
    if (line === undefined) return;
    const silentMs = nowMs() - SILENT_MS;
    let first = line.first;
    while (first !== undefined && first.seenMs < silentMs) {
      this.#seen.delete(first.key);
      line.remove(first.key, first.place);
      first = line.first;
    }
    if (first === undefined) this.#lines.delete(lock);
    else first.own?.call();
  }

  #tick(): void {
    for (const lock of this.#lines.keys()) this.#advance(lock);
    if (this.#own.size > 0) {
      this.#idleMs = 0;
      this.#renew();
    } else if ((this.#idleMs += TICK_MS) > LINGER_MS) this.#rest();
  }

  /** Renews some of the local waiters' queue entries on each tick, so that each is renewed in time without many writes at once. */
  #renew(): void {
    let room = Math.ceil((this.#own.size * TICK_MS) / RENEW_MS);
    const dueMs = nowMs() - RENEW_MS / 2;
    for (const [key, place] of this.#own) {
      if (room-- === 0 || place.renewedMs > dueMs) return;
      this.#own.delete(key);
      this.#own.set(key, place);
      place.renew();
    }
  }

  #rest(): void {
    clearInterval(this.#ticking);
    this.#ticking = undefined;
    this.#watch?.then(
      (unwatch) => unwatch(),
      () => undefined,
    );
    this.#watch = undefined;
    this.#seen.clear();
    this.#lines.clear();
  }
}

/** One waiter in a lock's queue. Its stored entry is renewed while it waits, and earlier entries are served first. */
export class LockPlace {
  readonly key: string;
  readonly #queues: LockQueues;
  readonly #waiter: StoredWaiter;
  readonly #turn = Promise.withResolvers<void>();
  /** The waiter's rank in the lock's queue: the revision of its entry's first write, or 0 before that is known. */
  position = 0;
  /** When this waiter last began to write its entry in the lock's queue, in monotonic ms. */
  renewedMs = 0;
  #writing = false;
  #left = false;

  constructor(queues: LockQueues, key: string, waiter: StoredWaiter) {
    this.#queues = queues;
    this.key = key;
    this.#waiter = waiter;
  }

  get lock(): string {
    return this.#waiter.lock;
  }

  /** Joins the end of the queue. */
  async join(): Promise<void> {
    await this.#queues.watch();
    if (this.#left) return;
    this.#queues.expect(this);
    await this.#write(this.#waiter);
  }

  /** Resolves when this waiter is the first in the lock's queue, or when `signal` fires. */
  async first(signal: AbortSignal): Promise<void> {
    const ignore = onAbort(signal, () => this.#turn.resolve());
    await this.#turn.promise;
    ignore();
  }

  /** Wakes this waiter, which is now first in the lock's queue. */
  call(): void {
    this.#turn.resolve();
  }

  renew(): void {
    if (this.#writing || this.position === 0) return;
    this.#write({ ...this.#waiter, place: this.position }).catch((error: unknown) =>
      this.#queues.log.debug({ err: error, lock: this.lock }, "a place was not renewed"),
    );
  }

  /** Leaves the lock's queue. If the waiter's stored entry cannot be removed, it expires. */
  async leave(): Promise<void> {
    this.#left = true;
    this.#queues.leave(this);
    if (this.renewedMs > 0) await this.#remove();
  }

  async #write(waiter: StoredWaiter): Promise<void> {
    this.renewedMs = nowMs();
    this.#writing = true;
    try {
      await this.#queues.bucket.put(this.key, waiter, { ttl: `${ENTRY_TTL_S}s` });
    } finally {
      this.#writing = false;
      if (this.#left) void this.#remove(); // this write may have recreated the waiter's queue entry after `leave()` removed it
    }
  }

  async #remove(): Promise<void> {
    const { bucket, log } = this.#queues;
    await bucket
      .put(this.key, undefined)
      .catch((err: unknown) => log.debug({ err, lock: this.lock }, "a place is left to expire"));
  }
}

/** The callers that wait for each lock, in their order. */
export async function lockWaiters(bucket: StoredBucket): Promise<Map<string, LockWaiter[]>> {
  const entries = await bucket.entries();
  const sorted = entries
    .map(({ value, revision }) => ({ waiter: value as StoredWaiter, revision }))
    .toSorted((a, b) => (a.waiter.place ?? a.revision) - (b.waiter.place ?? b.revision));
  const waiters = new Map<string, LockWaiter[]>();
  for (const { waiter } of sorted) {
    const { lock, client, intent, since } = waiter;
    waiters.getOrInsertComputed(lock, () => []).push({ client, intent, since });
  }
  return waiters;
}
