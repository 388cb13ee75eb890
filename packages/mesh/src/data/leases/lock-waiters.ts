/** One waiter's entry in a lock's queue, as this process has last seen it. */
export interface SeenWaiter {
  readonly key: string;
  readonly lock: string;
  /** The waiter's rank in the lock's queue. Later waiters have higher numbers. */
  readonly place: number;
  /** When this process last saw the waiter renew its queue entry. `Infinity` for this process's own waiters. */
  seenMs: number;
  /** Set if the waiter for the lock is in this process. `call()` wakes that waiter. */
  readonly own?: { call(): void };
}

/** The waiters for one lock, in queue order. */
export class LockWaiters {
  readonly #waiters: SeenWaiter[] = [];

  get first(): SeenWaiter | undefined {
    return this.#waiters[0];
  }

  add(waiter: SeenWaiter): void {
    this.#waiters.splice(this.#indexOf(waiter.place), 0, waiter);
  }

  remove(key: string, place: number): void {
    const index = this.#indexOf(place);
    if (this.#waiters[index]?.key === key) this.#waiters.splice(index, 1);
  }

  /** Finds by binary search the index at which the waiter with the queue rank `place` is, or would be inserted. */
  #indexOf(place: number): number {
    let low = 0;
    for (let high = this.#waiters.length; low < high;) {
      const middle = (low + high) >> 1;
      if (this.#waiters[middle]!.place < place) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
