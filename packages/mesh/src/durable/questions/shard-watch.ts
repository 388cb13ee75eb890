import { isDeepStrictEqual } from "node:util";
import type { Bucket } from "../../data/state/bucket.ts";
import type { Note } from "./note.ts";

interface Waiter {
  readonly id: string;
  readonly listener: () => void;
  seen?: Note | undefined;
}

/**
 * One subscription to a shard of the inbox, for all waits of a process. Each write sends the whole
 * shard, so the process decodes it once, and tells only the waits whose question has changed.
 */
export class ShardWatch {
  readonly #waiters = new Set<Waiter>();
  readonly #subscribed: Promise<() => void>;
  readonly #onIdle: () => void;

  /** @param onIdle is called when the last wait has left. The watch cannot be used after that. */
  constructor(bucket: Bucket, shard: string, onIdle: () => void) {
    this.#onIdle = onIdle;
    this.#subscribed = bucket.watch(({ value = [] }) => this.#changed(value as Note[]), shard);
  }

  has(id: string): boolean {
    return [...this.#waiters].some((waiter) => waiter.id === id);
  }

  /** Returns the function that ends the calls of `listener`. */
  async add(id: string, listener: () => void): Promise<() => void> {
    const waiter = { id, listener };
    this.#waiters.add(waiter);
    const remove = (unsubscribe?: () => void): void => {
      if (!this.#waiters.delete(waiter) || this.#waiters.size > 0) return;
      this.#onIdle();
      unsubscribe?.();
    };
    try {
      const unsubscribe = await this.#subscribed;
      listener(); // the question may have changed before this wait was added
      return () => remove(unsubscribe);
    } catch (error) {
      remove();
      throw error;
    }
  }

  #changed(notes: readonly Note[]): void {
    for (const waiter of this.#waiters) {
      const note = notes.find(({ id }) => id === waiter.id);
      if (isDeepStrictEqual(note, waiter.seen)) continue;
      waiter.seen = note;
      waiter.listener();
    }
  }
}
