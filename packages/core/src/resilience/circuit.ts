import type { Random } from "../base/clock.ts";

/** When a {@link Circuit} opens, and how it sends trial calls while it is open. Times are in ms. */
export interface CircuitRules {
  /** The minimum number of failures before the circuit opens. */
  readonly failures: number;
  /** The failure rate (0 to 1) among recent outcomes at which the circuit opens. */
  readonly share: number;
  /** How long the failure rate must stay at or above `share`. */
  readonly forMs: number;
  /** The number of recent outcomes over which the failure rate is averaged. */
  readonly memory: number;
  /** The pause before the first trial call. It doubles after each trial that does not succeed. */
  readonly firstMs: number;
  readonly maxMs: number;
  /** The number of consecutive successes that close the circuit. */
  readonly successes: number;
}

/** The rules for a caller that has several targets to choose from: it excludes a failing target early, and retries it early. */
export const CIRCUIT: CircuitRules = {
  failures: 3,
  share: 0.3,
  forMs: 0,
  memory: 16,
  firstMs: 250,
  maxMs: 2_000,
  successes: 3,
};

const SPARED = 10; // of the calls that cannot be retried elsewhere, at most one in this many is used as a trial
const RESPITE = 4; // after such a trial fails, pause this multiple of its duration, so that a sequential caller is not delayed repeatedly
const MAX_RESPITE_MS = 10_000;

/**
 * A circuit breaker for one target. It is pure: the caller passes the time, in ms. While it is open, only single trial calls go through.
 * Create it at the first failure and drop it once it is {@link sound}, so that a healthy target costs nothing. `resilience/breaker.ts` of
 * `@plexus/llm` says why that breaker is a separate one.
 */
export class Circuit {
  readonly #rules: CircuitRules;
  readonly #random: Random;
  #open = false;
  #outcomes = 0;
  #failures = 0;
  /** The failure rate of recent outcomes, as a moving average. */
  #share = 0;
  /** When the failure rate reached the threshold. Infinity while it is below. */
  #troubledMs = Infinity;
  /** The number of consecutive successes while the circuit is open. */
  #streak = 0;
  /** How many calls that cannot be retried elsewhere were passed over as trial calls since the last trial. */
  #spared = 0;
  /** When the circuit last opened or closed. Calls that started before then are ignored. */
  #changedMs = -Infinity;
  #pauseMs: number;
  #dueMs = Infinity;
  /** When the latest trial call started, if that call cannot be retried on another target. */
  #unretryableTrialMs = Infinity;

  constructor(random: Random, rules: CircuitRules = CIRCUIT) {
    this.#random = random;
    this.#rules = rules;
    this.#pauseMs = rules.firstMs;
  }

  get open(): boolean {
    return this.#open;
  }

  /** True if the circuit is closed and its past failures no longer matter, so it can be discarded. */
  get sound(): boolean {
    const { memory } = this.#rules;
    return !this.#open && this.#outcomes >= memory && this.#share < 1 / (2 * memory);
  }

  /** When the next trial is due. Infinity while the circuit is closed. */
  get dueMs(): number {
    return this.#dueMs;
  }

  /**
   * Records the outcome of a call.
   * @param startedMs when the call started
   * @returns true if the outcome opened or closed the circuit
   */
  note(failed: boolean, startedMs: number, nowMs: number): boolean {
    if (startedMs < this.#changedMs) return false;
    return this.#open ? this.#tried(failed, startedMs, nowMs) : this.#counted(failed, nowMs);
  }

  /**
   * Returns true if a trial is due, and assigns it to the caller. The next trial then waits until this one succeeds or a pause is over.
   * @param dear the call cannot be retried elsewhere if the trial fails
   */
  tryNow(nowMs: number, dear = false): boolean {
    if (nowMs < this.#dueMs || (dear && ++this.#spared < SPARED)) return false;
    this.#pauseMs = Math.min(this.#rules.maxMs, this.#pauseMs * 2);
    this.#pause(nowMs);
    this.#unretryableTrialMs = dear ? nowMs : Infinity;
    return true;
  }

  /** Opens the circuit, when the caller knows from another source that calls fail. */
  trip(nowMs: number): void {
    this.#open = true;
    this.#changedMs = nowMs;
    this.#streak = 0;
    this.#pause(nowMs);
  }

  /** Closes the circuit, when the caller knows from another source that calls succeed. */
  close(nowMs: number): void {
    this.#open = false;
    this.#changedMs = nowMs;
    this.#dueMs = Infinity;
    this.#outcomes = 0;
    this.#failures = 0;
    this.#share = 0;
    this.#troubledMs = Infinity;
  }

  #counted(failed: boolean, nowMs: number): boolean {
    const { failures, share, forMs, memory } = this.#rules;
    this.#outcomes++;
    if (failed) this.#failures++;
    const weight = 1 / Math.min(this.#outcomes, memory);
    this.#share += ((failed ? 1 : 0) - this.#share) * weight;
    this.#troubledMs = this.#share < share ? Infinity : Math.min(this.#troubledMs, nowMs);
    if (!failed || this.#failures < failures || nowMs - this.#troubledMs < forMs) return false;
    this.trip(nowMs);
    return true;
  }

  #tried(failed: boolean, startedMs: number, nowMs: number): boolean {
    const { firstMs, successes } = this.#rules;
    if (failed) {
      this.#streak = 0;
      if (startedMs >= this.#unretryableTrialMs) {
        const respiteMs = Math.min(MAX_RESPITE_MS, RESPITE * (nowMs - startedMs));
        this.#dueMs = Math.max(this.#dueMs, nowMs + respiteMs);
      }
      return false;
    }
    // The pause is not reset when the circuit closes, so a target that soon fails again is tried less often.
    this.#pauseMs = Math.max(firstMs, this.#pauseMs / 2);
    this.#dueMs = nowMs;
    this.#spared = SPARED;
    if (++this.#streak < successes) return false;
    this.close(nowMs);
    return true;
  }

  /** Schedules the next trial with jitter, so that callers that saw the same failure do not all retry at once. */
  #pause(nowMs: number): void {
    this.#dueMs = nowMs + this.#pauseMs * (0.75 + this.#random() / 4);
    this.#spared = 0;
  }
}
