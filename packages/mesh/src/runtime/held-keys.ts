import type { Logger } from "../base/log.ts";

/** The drains of one mesh that continue in the background, because a handler still runs and keeps its key. */
export class HeldKeys {
  readonly #closed = new AbortController();
  /** Fires when the mesh closes, and so can hold no key any longer. */
  readonly closed: AbortSignal = this.#closed.signal;
  readonly #drains = new Set<Promise<void>>();
  readonly #log: Logger;

  constructor(log: Logger) {
    this.#log = log;
  }

  /**
   * Runs the steps of a drain that would give up a key. While one is held, it resolves at once,
   * and the steps follow in the background.
   * @param held an executor's `held`
   */
  async afterRelease(held: Promise<unknown> | undefined, finish: () => unknown): Promise<void> {
    if (held === undefined) return void (await finish());
    const drain: Promise<void> = held
      .then(finish)
      .catch((err: unknown) => this.#log.error({ err }, "drain failed"))
      .then(() => void this.#drains.delete(drain));
    this.#drains.add(drain);
  }

  /** Gives up all keys. Resolves when their work is back at the broker. */
  async close(): Promise<void> {
    this.#closed.abort();
    await Promise.all(this.#drains);
  }
}
