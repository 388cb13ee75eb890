const MS_PER_RETRY = 70; // the retry of a turn or a run costs about 3 ms of CPU time
const MAX_BACKLOG_MS = 300_000;

/**
 * A leaky bucket that spreads the retries of one process during an outage, at about 14 a second. A few pieces of work are retried as soon
 * as their breaker allows, and thousands leave the process nearly idle.
 */
export class RetryPace {
  #emptyAt = 0;

  /** Counts one postponement at the time `now`. Returns how long the retries before it take at this pace, in ms. */
  add(now: number): number {
    const backlogMs = Math.min(Math.max(0, this.#emptyAt - now), MAX_BACKLOG_MS);
    this.#emptyAt = now + backlogMs + MS_PER_RETRY;
    return backlogMs;
  }
}
