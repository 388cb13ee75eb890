import { BatchQueue } from "@plexus/core";

/** A barrier in a key's write queue: `reached` resolves when all earlier writes are done, and later writes wait for `opened`. */
class Gate {
  readonly reached = Promise.withResolvers<void>();
  readonly opened = Promise.withResolvers<void>();
}

/**
 * A FIFO queue per key. A key's items are processed in order, in batches where possible, and different keys run concurrently. Work on
 * several keys enters all their queues at once, so it cannot deadlock.
 */
export class KeyedQueue<T> {
  readonly #lanes = new Map<string, BatchQueue<T | Gate>>();
  readonly #work: (items: T[]) => Promise<void>;
  readonly #most: (waiting: readonly T[]) => number;

  /**
   * @param work processes a batch of items, and must never reject
   * @param most returns how many of the waiting items form the next batch, at least one
   */
  constructor(work: (items: T[]) => Promise<void>, most: (waiting: readonly T[]) => number) {
    this.#work = work;
    this.#most = most;
  }

  /** Resolves when all queues are empty. */
  async settled(): Promise<void> {
    while (this.#lanes.size > 0) {
      // Loop, because more work may be queued during the wait.
      await Promise.all([...this.#lanes.values()].map((lane) => lane.settled()));
    }
  }

  /** Runs `work` after everything that is already queued for these keys, and holds back later work on them until it ends. */
  async alone<R>(keys: readonly string[], work: () => Promise<R>): Promise<R> {
    const gates = keys.map((key) => {
      const gate = new Gate();
      this.add(key, gate);
      return gate;
    });
    await Promise.all(gates.map((gate) => gate.reached.promise));
    try {
      return await work();
    } finally {
      for (const gate of gates) gate.opened.resolve();
    }
  }

  add(key: string, item: T | Gate): void {
    const onIdle = () => this.#lanes.delete(key);
    const open = () =>
      new BatchQueue<T | Gate>((queue) => this.#next(queue), { defer: true, onIdle });
    this.#lanes.getOrInsertComputed(key, open).add(item);
  }

  #next(queue: (T | Gate)[]): Promise<void> {
    const first = queue[0]!;
    if (first instanceof Gate) {
      queue.shift();
      first.reached.resolve();
      return first.opened.promise;
    }
    const gate = queue.findIndex((item) => item instanceof Gate);
    const waiting = (gate < 0 ? queue : queue.slice(0, gate)) as T[];
    return this.#work(queue.splice(0, this.#most(waiting)) as T[]);
  }
}
