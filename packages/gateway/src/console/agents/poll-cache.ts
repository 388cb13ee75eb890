import { settledWithin } from "@plexus/core";

/** The longest wait in ms for a new answer, so that a hanging process does not hold up the page. */
const PATIENCE_MS = 400;
const STALE_MS = 10_000;

/** Caches the answer to a costly question for all tabs. The mesh is polled only while a tab is asking. */
export class PollCache<T> {
  readonly #load: () => Promise<T>;
  readonly #freshMs: (tookMs: number) => number;
  #last: Promise<T> | undefined;
  #dueMs = 0;
  #asking: Promise<void> | undefined;

  /** @param freshMs returns how long an answer is reused */
  constructor(load: () => Promise<T>, freshMs: (tookMs: number) => number) {
    this.#load = load;
    this.#freshMs = freshMs;
  }

  /** The latest answer, or undefined while the first one is still loading. */
  async latest(): Promise<T | undefined> {
    const overdueMs = performance.now() - this.#dueMs;
    if (overdueMs > STALE_MS) this.#last = undefined;
    if (overdueMs > 0) await settledWithin((this.#asking ??= this.#ask()), PATIENCE_MS);
    return this.#last;
  }

  async #ask(): Promise<void> {
    const beganMs = performance.now();
    const answer = this.#load();
    await Promise.allSettled([answer]);
    this.#last = answer;
    this.#dueMs = performance.now() + this.#freshMs(performance.now() - beganMs);
    this.#asking = undefined;
  }
}
