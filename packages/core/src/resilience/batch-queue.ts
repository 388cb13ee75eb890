interface BatchOptions {
  /** The maximum number of writes in flight. Default: 1, which keeps the order. */
  readonly concurrency?: number;
  /** Delays the first write by a microtask, so that the items of one tick form one batch. */
  readonly defer?: boolean;
  /** Called when the last write has ended and no item waits. */
  readonly onIdle?: () => void;
}

/** A write queue. The items that arrive during a write wait, and form the next batch. */
export class BatchQueue<T> {
  readonly #waiting: T[] = [];
  readonly #write: (waiting: T[]) => Promise<void>;
  readonly #options: BatchOptions;
  #writers = 0;
  #idle: PromiseWithResolvers<void> | undefined;

  /** @param write removes a batch from the front of `waiting` and writes it. It must not reject. */
  constructor(write: (waiting: T[]) => Promise<void>, options: BatchOptions = {}) {
    this.#write = write;
    this.#options = options;
  }

  add(item: T): void {
    this.#waiting.push(item);
    if (this.#writers < (this.#options.concurrency ?? 1)) void this.#drain();
  }

  /** Resolves when no item waits and no write is in flight. */
  async settled(): Promise<void> {
    while (this.#writers > 0) await (this.#idle ??= Promise.withResolvers()).promise;
  }

  async #drain(): Promise<void> {
    this.#writers++;
    if (this.#options.defer) await Promise.resolve();
    while (this.#waiting.length > 0) await this.#write(this.#waiting);
    if (--this.#writers > 0) return;
    this.#idle?.resolve();
    this.#idle = undefined;
    this.#options.onIdle?.();
  }
}
