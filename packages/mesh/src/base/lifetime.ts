import { canceledError } from "@plexus/core";

/** Like `Promise.withResolvers()`, but a rejection is never reported as unhandled, because callers need not await the promise. */
export function milestone(): PromiseWithResolvers<void> {
  const resolvers = Promise.withResolvers<void>();
  resolvers.promise.catch(() => undefined);
  return resolvers;
}

/**
 * The start and the end of a long-lived reader: a subscription, a follower or a projection. Once it
 * has failed or stopped, neither `caughtUp` nor `ended` is pending.
 */
export class Lifetime {
  readonly #caughtUp = milestone();
  readonly #ended = milestone();
  /** Rejects with the failure, or with `CANCELED` if the reader is stopped first. */
  readonly caughtUp = this.#caughtUp.promise;
  /** Resolves when the reader has stopped, or rejects with its failure. */
  readonly ended = this.#ended.promise;
  readonly catchUp: () => void = this.#caughtUp.resolve;
  #stopped: Promise<void> | undefined;

  get isStopping(): boolean {
    return this.#stopped !== undefined;
  }

  fail(error: unknown): void {
    this.#caughtUp.reject(error);
    this.#ended.reject(error);
  }

  /** Calls `release` once. Each call settles like it. */
  stop(release: () => Promise<void>): Promise<void> {
    if (this.#stopped) return this.#stopped;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#stopped = promise; // set first, because `release` may read `isStopping`
    resolve(this.#release(release));
    return promise;
  }

  async #release(release: () => Promise<void>): Promise<void> {
    try {
      await release();
    } finally {
      this.#caughtUp.reject(canceledError("The reader was stopped before it had caught up."));
      this.#ended.resolve();
    }
  }
}
