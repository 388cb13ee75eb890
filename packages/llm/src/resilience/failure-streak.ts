/**
 * The consecutive failures of a function. A rolling window forgets slow failures before they add
 * up, so here only the pauses between the calls count against the window. Times are in ms.
 */
export class FailureStreak {
  readonly #length: number;
  readonly #windowMs: number;
  /** For each of the latest failures, how long no call had run before it. */
  #pausesMs: number[] = [];
  #failedMs = 0;
  #answeredMs = -Infinity;

  constructor(length: number, windowMs: number) {
    this.#length = length;
    this.#windowMs = windowMs;
  }

  get isEmpty(): boolean {
    return this.#pausesMs.length === 0;
  }

  answered(nowMs: number): void {
    this.#pausesMs = [];
    this.#answeredMs = nowMs;
  }

  /** Counts a failure. Returns true if the breaker must open. */
  failed(startedMs: number, nowMs: number): boolean {
    this.#pausesMs.push(Math.max(0, startedMs - this.#failedMs));
    this.#failedMs = nowMs;
    if (this.#pausesMs.length > this.#length) this.#pausesMs.shift();
    if (this.#pausesMs.length < this.#length) return false;
    // While the window holds an answer, the share of failures decides.
    if (nowMs - this.#answeredMs < this.#windowMs) return false;
    return this.#pausesMs.slice(1).reduce((sum, ms) => sum + ms, 0) <= this.#windowMs;
  }
}
