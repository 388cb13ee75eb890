import { sleep } from "@plexus/core";
import type { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { freeFromMs, isAbandoned } from "./expiry.ts";
import { decodeRecord, type Leader, type LeaseRecord } from "./record.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";

const RETRY_MS = 100;
const INTEREST_MS = 250; // time for a new subscription to reach every broker of a cluster

/**
 * This process's view of one lease: the last record seen, and when it was seen by the local clock. The lease may be taken over once its
 * holder has written nothing for the ttl plus a margin.
 */
export class LeaseView {
  readonly key: string;
  /** The error of the last attempt to read the lease, or undefined if that attempt succeeded. */
  failure: unknown;
  readonly #store: LeaseStore;
  readonly #listeners = new Set<() => void>();
  /** Set if the broker denies this process the subscription to the lease's changes. */
  #refusal: MeshError | undefined;
  #revision: number | undefined;
  #record: LeaseRecord | undefined;
  #seenMs = 0;
  /** When the lease's record was stored, by the broker's clock. Infinity unless the record was read directly from the bucket. */
  #storedAt = Infinity;
  #unfollow: (() => void) | undefined;
  #expiry: NodeJS.Timeout | undefined;

  /** @param key the lease's key in the bucket, which is escaped for names that users choose */
  constructor(store: LeaseStore, key: string) {
    this.#store = store;
    this.key = key;
  }

  /** The last revision seen. It is 0 if the lease was never written, and undefined until the lease has been read. */
  get revision(): number | undefined {
    return this.#revision;
  }

  /** The last record seen, or undefined if the lease is free or has not been read. */
  get record(): LeaseRecord | undefined {
    return this.#record;
  }

  get watched(): boolean {
    return this.#listeners.size > 0;
  }

  /** The lease's holder, unless its renewal is overdue. */
  get holder(): Leader | undefined {
    const record = this.#record;
    if (record === undefined || this.freeInMs() <= 0) return undefined;
    return { holder: record.holder, name: record.name, token: record.token ?? this.#revision! };
  }

  /** Milliseconds until the lease may be taken over if the holder does not renew it. 0 means now. */
  freeInMs(): number {
    if (this.#revision === undefined) return Infinity;
    if (this.#record === undefined) return 0;
    return Math.max(0, freeFromMs(this.#seenMs, this.#record.ttlMs) - nowMs());
  }

  /**
   * Calls `listener` when the lease is written, expires, or cannot be read. The listener must not throw.
   * @returns a function that removes the listener
   */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    if (this.#unfollow === undefined) {
      this.failure = undefined; // clear the failure of an earlier watch
      this.#refusal = undefined;
      this.#unfollow = this.#store.follow(
        this.key,
        ({ revision, value }) => {
          if (revision > (this.#revision ?? 0)) this.note(revision, decodeRecord(value));
        },
        (refusal) => {
          this.#refusal = refusal;
          this.failure = refusal;
          if (refusal) this.#notify();
          else void this.catchUp();
        },
      );
      void this.catchUp();
    }
    this.#awaitExpiry();
    return () => {
      this.#listeners.delete(listener);
      if (this.watched) return;
      this.#unfollow?.();
      this.#unfollow = undefined;
      clearTimeout(this.#expiry);
    };
  }

  /** Rereads the lease, retrying until it succeeds, to pick up writes that the watch may have missed. */
  async catchUp(): Promise<void> {
    while (this.watched && !(await this.#tryToRefresh())) await sleep(RETRY_MS);
    if (!this.#store.clustered) return;
    await sleep(INTEREST_MS);
    if (this.watched) await this.#tryToRefresh();
  }

  /** Discards the cached record, because the store has lost writes. */
  rewound(): void {
    this.#revision = undefined;
    this.#record = undefined;
    clearTimeout(this.#expiry);
    if (this.watched) void this.catchUp();
  }

  /** Reads the lease's current record from the broker. */
  async refresh(): Promise<void> {
    const before = this.#revision;
    const entry = await this.#store.read(this.key);
    this.failure = this.#refusal;
    const revision = entry?.revision ?? 0;
    // The watch may have delivered a newer record during the read. Otherwise trust the read, even if its revision is lower, which means
    // that the bucket was recreated.
    if (this.#revision !== before && revision < this.#revision!) return;
    this.note(revision, entry && decodeRecord(entry.value), entry?.storedAt);
  }

  /** Treats the lease as free if it has long expired by both the local and the broker's clock. For callers that cannot wait a ttl. */
  async checkAge(): Promise<void> {
    const [record, storedAt] = [this.#record, this.#storedAt];
    if (!record || this.freeInMs() === 0 || !isAbandoned(storedAt, record.ttlMs, Date.now()))
      return;
    const now = await this.#store.time().catch(() => storedAt);
    if (this.#record !== record || !isAbandoned(storedAt, record.ttlMs, now)) return;
    this.#seenMs = -Infinity;
    this.#notify();
  }

  /** Updates the cached state of the lease with a record that is, or just was, in the bucket. */
  note(revision: number, record: LeaseRecord | undefined, storedAt = Infinity): void {
    if (revision === this.#revision) return;
    this.#revision = revision;
    this.#record = record;
    this.#seenMs = nowMs();
    this.#storedAt = storedAt;
    this.failure = this.#refusal;
    this.#awaitExpiry();
    this.#notify();
  }

  async #tryToRefresh(): Promise<boolean> {
    try {
      await this.refresh();
      return true;
    } catch (error) {
      this.failure = error;
      this.#notify();
      return false;
    }
  }

  #awaitExpiry(): void {
    clearTimeout(this.#expiry);
    if (!this.watched || this.#record === undefined) return;
    this.#expiry = setTimeout(() => {
      if (this.freeInMs() > 0) this.#awaitExpiry(); // timers may be a fraction of a ms early
      else this.#notify();
    }, this.freeInMs());
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }
}
