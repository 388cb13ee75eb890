import { BoundedMap, BoundedSet } from "@plexus/core";

const MAX_KEPT = 1_000;
/** The key that stands for all unidentified requests. */
const OTHERS = "";

/**
 * Distinguishes a failing request from a failing deployment, using the outcomes of other requests. A key identifies an origin, so all
 * requests of a conversation count as one. Reads no clock: callers pass the time in ms.
 */
export class FailureAttribution {
  readonly #windowMs: number;
  /** The requests that have failed since the last answer, and when. */
  readonly #failing = new Map<string, number>();
  /** The keys of the requests that failed while the deployment was healthy, as a later success of another request has shown. */
  readonly #bad = new BoundedSet<string>(MAX_KEPT);
  #answer: { readonly key: string; readonly atMs: number } | undefined;
  /** The key of the request that failed as this process's last trial call through the half-open breaker. */
  #trial: string | undefined;
  /** Failures of one conversation that the breaker has not counted, because nothing else has failed since the last answer. */
  #held: { readonly key: string; readonly count: number } | undefined;
  /** How often each conversation has failed since it was last answered or probed. */
  readonly #streaks = new BoundedMap<string, number>(MAX_KEPT);

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** Whether a further failure of this request should be ignored, because it has failed before while other requests succeed. */
  excuses(key: string, nowMs: number): boolean {
    const answer = this.#answer;
    if (answer === undefined || answer.key === key || nowMs - answer.atMs > this.#windowMs) {
      return false;
    }
    return this.#bad.has(key) || this.#isAlone(key, nowMs);
  }

  failed(key: string, nowMs: number): void {
    if (this.#failing.size < MAX_KEPT) this.#failing.set(key, nowMs);
  }

  /** Notes a conversation's failure. True if no other origin has failed since the last answer: the failure is then held back. */
  holds(key: string, nowMs: number): boolean {
    this.failed(key, nowMs);
    if (!this.#isAlone(key, nowMs)) return false;
    this.#held = { key, count: this.#held?.key === key ? this.#held.count + 1 : 1 };
    return true;
  }

  /** Returns one conversation's uncounted failures, one key for each, if this failure of a different caller confirms an outage. */
  release(key: string | undefined, nowMs: number): string[] {
    const held = this.#held;
    if (held === undefined || held.key === key) return [];
    this.#held = undefined;
    if (nowMs - (this.#failing.get(held.key) ?? -Infinity) > this.#windowMs) return [];
    this.failed(key ?? OTHERS, nowMs);
    return this.excuses(held.key, nowMs) ? [] : Array.from({ length: held.count }, () => held.key);
  }

  /** Counts a conversation's failure. True if it has failed `most` times in a row, and no other origin has failed since the last answer. */
  needsProbe(key: string, most: number, nowMs: number): boolean {
    const streak = (this.#streaks.get(key) ?? 0) + 1;
    const due = streak >= most && !this.#othersFail(key, nowMs);
    this.#streaks.set(key, due ? 0 : streak);
    return due;
  }

  /** Blames a conversation or request after a probe showed the deployment healthy. Its later failures are probed until it succeeds. */
  convicted(key: string, nowMs: number): void {
    this.failed(key, nowMs);
    this.answered(undefined, nowMs);
    this.#streaks.set(key, Infinity);
  }

  /** Records a failure of the deployment that no request can have caused. */
  down(nowMs: number): void {
    this.#answer = this.#trial = undefined;
    this.failed(OTHERS, nowMs);
  }

  /** Records a success. `named` is the request's key, or undefined for a probe or another process's request. */
  answered(named: string | undefined, nowMs: number): void {
    const key = named ?? OTHERS;
    for (const one of this.#failing.keys()) this.#bad.add(one);
    this.closed();
    this.#bad.delete(key);
    this.#streaks.delete(key);
    this.#answer = { key, atMs: nowMs };
  }

  /** Whether a request whose failure opens the breaker is the only one known to fail, or has failed the last two trials. */
  blames(key: string, trial: boolean, nowMs: number): boolean {
    const again = trial && this.#trial === key;
    if (trial) this.#trial = key;
    return again || this.#isAlone(key, nowMs);
  }

  /** Records that the breaker opened, for `only` one request or for all. Requests that failed in an outage are not suspects. */
  opened(only: string | undefined, nowMs: number): void {
    this.#failing.clear();
    this.failed(only ?? OTHERS, nowMs);
  }

  closed(): void {
    this.#failing.clear();
    this.#trial = this.#held = undefined;
  }

  /** Whether this request has failed since the last answer, and no other one has. */
  #isAlone(key: string, nowMs: number): boolean {
    return !this.#othersFail(key, nowMs) && this.#failing.has(key);
  }

  #othersFail(key: string, nowMs: number): boolean {
    for (const [one, atMs] of this.#failing) {
      if (one !== key && nowMs - atMs <= this.#windowMs) return true;
      if (one !== key) this.#failing.delete(one);
    }
    return false;
  }
}
