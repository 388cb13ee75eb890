const SLOW_FACTOR = 5;
const SLOW_MS = 5; // added to the threshold for a slow call, because the durations of very fast calls vary by large factors
const UP = 1.04;
const DOWN = 1.06; // the step by which the latency estimate falls; with UP, it converges on the 40th percentile
const MIN_WAIT_MS = 500;
const WAIT_FACTOR = 3;
const MEMORY_MS = 60_000;
const SHARE = 0.2;
const RESERVE = 100;

/**
 * Tracks the usual latency of one capability, and derives two limits for failover: how long to wait for an instance before asking another,
 * and a retry budget. The budget keeps a failure of all instances from multiplying along a chain of agents that each retry. Pure.
 */
export class Leeway {
  #usualMs = 0;
  #slowestMs = 0;
  /** The slowest answer of the previous time window, in ms. */
  #previousSlowestMs = 0;
  #windowStartMs = -Infinity;
  #answers = 0;
  /** The retries taken from the budget that successful answers have not yet repaid. */
  #retryDebt = 0;
  #seen = 0;

  /** Records a successful call. Returns true if it took far longer than usual. */
  answered(elapsedMs: number): boolean {
    this.#answers++;
    if (elapsedMs > this.#slowestMs) this.#slowestMs = elapsedMs;
    const usualMs = this.#usualMs;
    if (usualMs === 0) this.#usualMs = elapsedMs;
    else this.#usualMs = elapsedMs > usualMs ? usualMs * UP : usualMs / DOWN;
    return usualMs > 0 && elapsedMs > usualMs * SLOW_FACTOR + SLOW_MS;
  }

  /**
   * Returns how long to wait for an answer before asking another instance, in ms. The wait is far longer than any recent answer, and leaves
   * at least as much time for the second call. Returns Infinity if there is no such wait, or no data yet.
   */
  patienceMs(leftMs: number, nowMs: number): number {
    if (nowMs - this.#windowStartMs > MEMORY_MS) {
      this.#previousSlowestMs = this.#slowestMs;
      this.#slowestMs = 0;
      this.#windowStartMs = nowMs;
    }
    const slowestMs = Math.max(this.#slowestMs, this.#previousSlowestMs);
    const halfMs = leftMs / 2;
    const patienceMs = Math.max(slowestMs * WAIT_FACTOR, Math.min(MIN_WAIT_MS, halfMs));
    return slowestMs > 0 && patienceMs <= halfMs ? patienceMs : Infinity;
  }

  /** Takes one retry from the budget, or returns false. The budget earns one retry per five answers, and allows a burst of `RESERVE`. */
  repeat(): boolean {
    this.#retryDebt = Math.max(0, this.#retryDebt - (this.#answers - this.#seen) * SHARE);
    this.#seen = this.#answers;
    if (this.#retryDebt >= RESERVE) return false;
    this.#retryDebt++;
    return true;
  }
}
