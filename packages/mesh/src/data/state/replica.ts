import { MAX_TIMER_MS, backoffMs, onAbort } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import type { StateStore } from "../../transport/stores/state-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { StoredState } from "../../transport/stores/state-record.ts";
import {
  isTransientWriteError,
  isRefusal,
  untilAdmitted,
  untilConnected,
} from "../../runtime/retry-until-decided.ts";

/** Called for each change of a key. */
export type StateListener = (changed: StoredState) => void;

const CHECK_MS = 2_000; // interval of the check for notifications that were lost in transit
const PATIENCE_MS = 25; // how long to wait for the notification of a stored message before reading it
const BACKOFF = { firstMs: 50, maxMs: 1_000 };
const LAG_MS = 10; // pause before asking a lagging replica again

interface Waiter {
  readonly sequence: number;
  readonly reached: () => void;
}

/**
 * A process's copy of a shared state. The broker notifies it of each stored message. Sequences have no gaps, so the copy can detect missed
 * notifications and read those messages from the stream.
 */
export class StateReplica {
  readonly #runtime: Runtime;
  readonly #store: StateStore;
  readonly #known = new Map<string, StoredState>();
  /** Entries from before the store lost writes, which have not been read again yet. */
  readonly #outdated = new Map<string, StoredState>();
  /** The stream sequence up to which the local copy of the state is complete. The copy may also include some later writes. */
  #position = 0;
  /** The highest stream sequence of any write that the broker has announced to this process. */
  #announced = 0;
  readonly #listeners = new Set<StateListener>();
  readonly #waiters = new Set<Waiter>();
  readonly #expiries = new Map<string, NodeJS.Timeout>();
  #subscription: LinkSubscription | undefined;
  #started: Promise<void> | undefined;
  #reading: Promise<number> | undefined;
  #check: NodeJS.Timeout | undefined;
  #catchUp: NodeJS.Timeout | undefined;
  #warned = false;
  #complete = false;
  #closed = false;

  constructor(runtime: Runtime, store: StateStore) {
    this.#runtime = runtime;
    this.#store = store;
    store.history.watch(() => this.#rewound());
  }

  /** Resolves when the state's local copy is fully loaded, or `signal` fires. Retries transient errors, and rejects with permanent ones. */
  async start(signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; attempt++) {
      try {
        if (this.#store.history.checking) await this.#store.history.checking;
        await (this.#started ??= this.#begin().catch((error: unknown) => {
          this.#started = undefined;
          throw error;
        }));
        return;
      } catch (error) {
        if (!isTransientWriteError(error) || this.#closed) throw error;
        await untilAdmitted(this.#runtime, backoffMs(BACKOFF, attempt));
      }
    }
  }

  /** Whether the local copy of the shared state has been fully loaded. */
  get started(): boolean {
    return this.#complete;
  }

  /** The latest known record of a key. The record of a removal has no value. */
  get(key: string): StoredState | undefined {
    return this.#known.get(key);
  }

  /** The keys that have a value. */
  keys(): string[] {
    const present = [...this.#known.values()].filter(({ record }) => record.value !== undefined);
    return present.map(({ record }) => record.key);
  }

  /** Applies a stored write to the state's local copy, unless a newer revision of its key is known. */
  note(found: StoredState): void {
    const { key, ttlMs, value } = found.record;
    if (found.revision <= (this.#known.get(key)?.revision ?? 0)) return;
    this.#known.set(key, found);
    const outdated = this.#outdated.get(key);
    this.#outdated.delete(key);
    clearTimeout(this.#expiries.get(key));
    this.#expiries.delete(key);
    const leftMs = ttlMs - Math.max(0, Date.now() - found.storedAt);
    if (ttlMs > 0 && value !== undefined && leftMs <= MAX_TIMER_MS) {
      const timer = setTimeout(() => this.#forget(found), Math.max(0, leftMs));
      this.#expiries.set(key, timer.unref());
    }
    if (outdated?.record.by === found.record.by && outdated.record.op === found.record.op) return;
    for (const listener of this.#listeners) listener(found);
  }

  /** Calls `listener` for each current entry, then for each change. Returns a function that removes the listener. */
  watch(listener: StateListener): () => void {
    for (const found of this.#known.values()) if (found.record.value !== undefined) listener(found);
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Resolves once the local copy of the state has all writes up to `sequence`, which must be stored. Also resolves on abort. */
  async reach(sequence: number, signal: AbortSignal): Promise<void> {
    const { promise: caughtUp, resolve: reached, reject } = Promise.withResolvers<void>();
    const waiter = { sequence, reached };
    this.#waiters.add(waiter);
    const ignore = onAbort(signal, reached);
    const timer = setTimeout(
      () => void this.#readUntil(sequence, signal).catch(reject),
      PATIENCE_MS,
    );
    this.#wakeWaiters();
    try {
      await caughtUp;
    } finally {
      ignore();
      clearTimeout(timer);
      this.#waiters.delete(waiter);
    }
  }

  /** Rereads the state after a reconnection: notifications were missed, and the broker may have lost its data. */
  connectionRestored(): void {
    if (this.#started !== undefined) void this.#readAgain().catch(() => undefined);
  }

  close(): void {
    this.#closed = true;
    this.#subscription?.unsubscribe();
    clearTimeout(this.#check);
    clearTimeout(this.#catchUp);
    for (const timer of this.#expiries.values()) clearTimeout(timer);
    this.#listeners.clear();
  }

  async #begin(): Promise<void> {
    const { link } = this.#runtime;
    const subscription = (this.#subscription ??= this.#store.follow((sequence, found) =>
      this.#handleStored(sequence, found),
    ));
    await link.settle();
    await link.refusals.settled();
    if (subscription.refusal) {
      this.#subscription = undefined; // so that the next attempt subscribes again
      throw subscription.refusal;
    }
    for (let era; era !== this.#store.history.era; await this.#readOn())
      era = this.#store.history.era;
    for (const found of this.#outdated.values()) this.#notifyGone(found);
    this.#outdated.clear();
    this.#complete = true;
    if (this.#check === undefined) this.#checkLater();
  }

  /** Rebuilds the state's local copy after the broker has lost writes, and tells the listeners about the differences. */
  #rewound(): void {
    for (const [key, found] of this.#known) this.#outdated.set(key, found);
    this.#known.clear();
    this.#position = this.#announced = 0;
    if (!this.#complete || this.#closed) return;
    this.#complete = false;
    this.#started = undefined;
    this.start(new AbortController().signal).catch((error: unknown) => {
      if (!this.#closed) this.#runtime.log.warn({ err: error }, "a shared state is not read again");
    });
  }

  /** Handles the broker's notification of a stored message. */
  #handleStored(sequence: number, found: StoredState | undefined): void {
    if (found) this.note(found);
    this.#announced = Math.max(this.#announced, sequence);
    if (sequence === this.#position + 1) this.#advance(sequence);
    else if (sequence > this.#position && this.#reading === undefined && this.#started) {
      void this.#readOn().catch(() => undefined); // fill the gap in the sequences
    }
  }

  #advance(position: number): void {
    this.#position = Math.max(this.#position, position);
    this.#wakeWaiters();
  }

  #wakeWaiters(): void {
    for (const waiter of this.#waiters) {
      if (waiter.sequence > this.#position) continue;
      this.#waiters.delete(waiter);
      waiter.reached();
    }
  }

  /** Reads from the stream until the state's local copy reaches a sequence whose notification has not arrived. */
  async #readUntil(sequence: number, signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted && !this.#closed; attempt++) {
      // The loop repeats only if the answering replica was behind, or no replica answered.
      await this.#readOn().catch((error: unknown) => {
        if (isRefusal(error)) throw error;
      });
      if (this.#position >= sequence) return;
      await untilConnected(this.#runtime, backoffMs({ firstMs: LAG_MS, maxMs: 200 }, attempt));
    }
  }

  /** Reads the messages after the current position. Callers that arrive during a read share the next read. */
  async #readOn(): Promise<void> {
    const before = this.#reading;
    if (before !== undefined) await before.catch(() => undefined);
    const reading = (this.#reading ??= this.#read(this.#position));
    try {
      this.#advance(await reading);
    } finally {
      if (this.#reading === reading) this.#reading = undefined;
    }
    if (this.#announced > this.#position && this.#catchUp === undefined && !this.#closed) {
      this.#catchUp = setTimeout(() => {
        this.#catchUp = undefined;
        void this.#readOn().catch(() => undefined);
      }, LAG_MS).unref();
    }
  }

  /** Rereads the whole stream, even if it was recreated, and drops the keys that are no longer in it. */
  async #readAgain(): Promise<void> {
    for (let attempt = 1; !this.#closed; attempt++) {
      const before = new Map(this.#known);
      const seen = new Set<string>();
      try {
        const position = await this.#read(0, seen);
        for (const [key, found] of before) if (!seen.has(key)) this.#forget(found);
        this.#advance(position);
        return;
      } catch (error) {
        if (!isTransientWriteError(error)) throw error;
        await untilConnected(this.#runtime, backoffMs(BACKOFF, attempt));
      }
    }
  }

  /**
   * Applies all messages after `from`, and returns the sequence up to which the copy is now complete. Each page is one replica's snapshot.
   * Pages may come from different replicas, and one may omit a value as overwritten by a write that the next replica does not have yet. So
   * a read of several pages must end with a barrier that was written after the earlier pages.
   */
  async #read(from: number, seen?: Set<string>): Promise<number> {
    let position = from;
    let floor = 0;
    const { era } = this.#store.history;
    for (;;) {
      // Each page starts where the previous page ended.
      const { found, last, complete } = await this.#store.page(position + 1);
      if (era !== this.#store.history.era) return 0; // the store lost writes, so the position is invalid
      for (const one of found) {
        seen?.add(one.record.key);
        this.note(one);
      }
      position = last ?? position;
      if (!complete) floor = Infinity;
      else if (floor === Infinity) floor = await this.#store.barrier();
      else if (position >= floor) return position;
      else await untilConnected(this.#runtime, LAG_MS);
    }
  }

  /** Drops an entry that has expired, or that was lost with the broker's memory. */
  #forget(found: StoredState): void {
    const { key } = found.record;
    if (this.#known.get(key) !== found) return;
    this.#known.delete(key);
    this.#expiries.delete(key);
    this.#notifyGone(found);
  }

  #notifyGone(found: StoredState): void {
    if (found.record.value === undefined) return;
    const gone = { ...found, record: { ...found.record, value: undefined } };
    for (const listener of this.#listeners) listener(gone);
  }

  /** Schedules the periodic check for messages whose notifications were lost. */
  #checkLater(): void {
    if (this.#closed) return;
    const due = CHECK_MS * (0.75 + Math.random() / 2);
    this.#check = setTimeout(() => {
      const began = nowMs();
      const checked = this.#runtime.link.connected ? this.#readOn() : Promise.resolve();
      checked
        .catch((error: unknown) => {
          const took = nowMs() - began;
          const level = isRefusal(error) && !this.#warned ? "warn" : "debug";
          this.#warned ||= level === "warn";
          this.#runtime.log[level]({ err: error, took }, "a shared state could not be read on");
        })
        .finally(() => this.#checkLater());
    }, due).unref();
  }
}
