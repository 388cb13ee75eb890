import { EventEmitter } from "node:events";
import { MeshError } from "@plexus/core";
import CircuitBreaker from "opossum";
import { Failure } from "../base/failure.ts";
import type { Origin } from "./origin.ts";
import { FailureAttribution } from "./failure-attribution.ts";

/** Settings of a deployment's circuit breaker. */
export interface BreakerOptions {
  /** The longest that an attempt can take, in ms. The default window for counting failures is a multiple of this time. */
  readonly attemptMs?: number;
  /** The window in which failures are counted, in ms. */
  readonly windowMs?: number;
  /** The percentage of failed calls above which the breaker opens. Default 50. */
  readonly errorPercent?: number;
  /** The number of calls that the window must hold before the breaker can open. Default 5. */
  readonly minimumCalls?: number;
  /** How long the breaker stays open before it allows a trial call, in ms. Default 10 s. */
  readonly resetMs?: number;
  /** Whether an error does not count against the called service. Default: the rules for model failures. */
  readonly isNeutral?: (error: unknown) => boolean;
}

export type BreakerState = "closed" | "open" | "half-open";

const WINDOW_ATTEMPTS = 4; // a window shorter than a call forgets failures before they can add up
const MIN_WINDOW_MS = 10_000;
const MAX_EVIDENCE_MS = 120_000; // an older answer does not show that the deployment works
export const MINIMUM_CALLS = 5;
const BUCKETS = 10;

/**
 * A circuit breaker for a model deployment, or for any function. The opossum library counts the calls in a time window, opens, and
 * allows one trial after `resetMs`. Some opossum features are turned off:
 * - its timeout, which reports a failure but lets the call run on (attempts time out by themselves);
 * - its percentiles, which are sorted on every call;
 * - its capacity, which would count a full bulkhead as a failure;
 * - its AbortController, which all calls share.
 *
 * One bad request must not open the breaker for everyone, so a call may identify its request. Repeats of a request that fails while others
 * succeed are not counted. If no other request has been made, the breaker opens {@link only} for that request, and the outcome of the next
 * different request decides for all. A conversation must not be refused either, since its next request may be harmless. A conversation's
 * failures are held back until another origin or a probe fails too, and then they all count.
 *
 * Plexus has two more state machines that look like a breaker. None of the three can replace another:
 * - `Circuit` of `@plexus/core` helps a caller choose among instances. It weighs the last outcomes regardless of their age, and spreads
 *   its trials over growing pauses. A breaker's options `window`, `minimumCalls` and `reset` have no meaning there.
 * - `shared-breaker.ts` counts no calls. When this breaker is half-open, it decides which process of the fleet makes the trial.
 */
export class Breaker {
  readonly resetMs: number;
  /** How long a call stays in the failure statistics. */
  readonly windowMs: number;
  /** When the breaker last opened or restarted its reset timer, on the `performance.now()` clock. */
  openedMs = 0;
  readonly #name: string;
  readonly #neutral: (error: unknown) => boolean;
  readonly #opossum: CircuitBreaker<
    [work: () => Promise<unknown>, period: number, key?: string | undefined]
  >;
  readonly #attribution: FailureAttribution;
  /** A probe is sent after this many consecutive failures of one conversation. */
  readonly #probeAt: number;
  /** Advances the rolling window by one bucket. With opossum's own timer, the window could not be emptied. */
  readonly #windowRotator = new EventEmitter();
  readonly #timer: NodeJS.Timeout;
  /** Counts how often the breaker has closed. Failures of calls that began before the last close are ignored. */
  #period = 0;
  /** While true, opossum's events are not reported as state changes. */
  #quiet = false;
  #only: string | undefined;
  /** The key of the one request to block if the breaker opens now. Undefined if it would open for all requests. See {@link only}. */
  #blamed: string | undefined;

  constructor(name: string, options: BreakerOptions) {
    const {
      attemptMs = 0,
      errorPercent = 50,
      minimumCalls = MINIMUM_CALLS,
      resetMs = 10_000,
    } = options;
    this.#name = name;
    this.resetMs = resetMs;
    this.#probeAt = Math.min(minimumCalls, MINIMUM_CALLS) - 1;
    this.windowMs = options.windowMs ?? Math.max(MIN_WINDOW_MS, WINDOW_ATTEMPTS * attemptMs);
    this.#neutral = options.isNeutral ?? isNeutralFailure;
    this.#attribution = new FailureAttribution(Math.min(this.windowMs, MAX_EVIDENCE_MS));
    this.#opossum = new CircuitBreaker(
      (work: () => Promise<unknown>, _period: number, _key?: string) => work(),
      {
        name,
        timeout: false,
        errorThresholdPercentage: errorPercent,
        volumeThreshold: Math.ceil(minimumCalls),
        resetTimeout: resetMs,
        rollingCountTimeout: this.windowMs,
        rollingCountBuckets: BUCKETS,
        rotateBucketController: this.#windowRotator,
        enableSnapshots: false,
        rollingPercentilesEnabled: false,
        // opossum also passes the call's arguments, although its types omit them.
        errorFilter: ((error: unknown, _work: unknown, period: number, key?: string) =>
          !this.#counts(error, period, key)) as (error: unknown) => boolean,
      },
    );
    this.#timer = setInterval(() => this.#turn(1), this.windowMs / BUCKETS).unref();
    this.#opossum.on("close", () => {
      this.#period += 1;
      this.#turn(BUCKETS);
    });
    this.#opossum.on("open", () => {
      this.openedMs = performance.now();
      this.#only = this.#blamed;
      this.#attribution.opened(this.#only, performance.now());
    });
  }

  get state(): BreakerState {
    if (this.#opossum.closed) return "closed";
    return this.#opossum.halfOpen ? "half-open" : "open";
  }

  /** opossum's statistics for the current window. */
  get stats(): { latencyTimes: number[]; percentiles: Record<number, number> } {
    return this.#opossum.stats;
  }

  /** The key of the request that opened the breaker by itself, and the only one refused. Kept if another request closes the breaker. */
  get only(): string | undefined {
    return this.#only;
  }

  /** True if {@link run} would reject at once, unless the breaker {@link spares} the request. A half-open breaker takes one call. */
  get refuses(): boolean {
    return !this.#opossum.closed && !this.#opossum.pendingClose;
  }

  /** The time until an open breaker allows its next trial, or else 0. */
  get untilTrialMs(): number {
    if (this.state === "closed") return 0;
    return Math.max(0, Math.ceil(this.openedMs + this.resetMs - performance.now()));
  }

  /** The error for a call that the breaker of a function refuses. */
  refusal(): MeshError {
    const text = `${this.#name} is not called: its breaker is ${this.state}, as too many calls have failed.`;
    const details = { retryAfterMs: this.untilTrialMs, unavailable: true };
    return new MeshError("BREAKER_OPEN", text, { details });
  }

  /** Whether the breaker is open or half-open only for a different request. */
  spares(key: string | undefined): boolean {
    return !this.#opossum.closed && this.#only !== undefined && this.#only !== key;
  }

  /** Runs an attempt, which must time out by itself. Rejects with the attempt's error, or with opossum's `EOPENBREAKER`. */
  run<T>(work: () => Promise<T>, origin?: Origin): Promise<T> {
    if (origin === undefined) return this.#opossum.fire(work, this.#period) as Promise<T>;
    const { key, isConversation } = origin;
    const noted = () => this.#noted(work, key);
    if (isConversation && this.#opossum.closed) return this.#holding(noted, key);
    const excused = this.#opossum.closed && this.#attribution.excuses(key, performance.now());
    // Bypass opossum for a request that is known to fail by itself: opossum would count its ignored failure as a success, hiding an outage.
    if (excused || this.spares(key)) return noted();
    return this.#opossum.fire(noted, this.#period, key) as Promise<T>;
  }

  /** Counts a failure of one conversation or request. True if a probe must now rule out an outage, just before the breaker could open. */
  needsProbe({ key, isConversation }: Origin): boolean {
    if (!isConversation) return false;
    if (!this.#opossum.closed) return this.#only === key;
    return this.#attribution.needsProbe(key, this.#probeAt, performance.now());
  }

  /** Opens the breaker, for `only` one request or for all. Unlike opossum, restarts the reset timer if the breaker is already open. */
  open(only?: string): void {
    this.#reopen(only, this.state === "open");
  }

  /** @param only the request that the breaker was open for, if another request's success closes it */
  close(only?: string): void {
    this.#only = only;
    if (only === undefined) this.#attribution.closed();
    else this.#attribution.answered(undefined, performance.now());
    this.#opossum.close();
  }

  onChange(listener: (state: BreakerState) => void): void {
    this.#opossum.on("open", () => this.#quiet || listener("open"));
    this.#opossum.on("halfOpen", () => listener("half-open"));
    this.#opossum.on("close", () => this.#quiet || listener("closed"));
  }

  dispose(): void {
    clearInterval(this.#timer);
    this.#opossum.shutdown();
  }

  #turn(buckets: number): void {
    for (let i = 0; i < buckets; i++) this.#windowRotator.emit("rotate");
  }

  #reopen(only: string | undefined, quiet: boolean): void {
    this.#quiet = true;
    this.#opossum.close();
    this.#quiet = quiet;
    this.#blamed = only;
    this.#opossum.open();
    this.#quiet = false;
  }

  /**
   * Runs a conversation's attempt outside opossum, and reports the outcome unless it is a failure that so far only this conversation has.
   */
  async #holding<T>(work: () => Promise<T>, key: string): Promise<T> {
    const period = this.#period;
    const outcome = work();
    const withheld = await outcome.then(
      () => false,
      (error: unknown) => {
        if (period !== this.#period || this.#neutral(error)) return false;
        const nowMs = performance.now();
        return this.#attribution.holds(key, nowMs) || this.#attribution.excuses(key, nowMs);
      },
    );
    if (!withheld) await this.#record(() => outcome, period, key);
    return outcome;
  }

  /** Reports a finished attempt to opossum, but only while the breaker is closed, because the attempt was not a trial. */
  async #record(outcome: () => Promise<unknown>, period: number, key: string): Promise<void> {
    if (this.#opossum.closed) await this.#opossum.fire(outcome, period, key).catch(() => undefined);
  }

  /** Learns from an attempt whether a request or the deployment is to blame, before opossum sees the outcome. */
  async #noted<T>(work: () => Promise<T>, key: string): Promise<T> {
    try {
      const result = await work();
      this.#attribution.answered(key, performance.now());
      if (this.spares(key)) this.#opossum.close();
      else if (this.#only === key) this.#only = undefined;
      return result;
    } catch (error) {
      const nowMs = performance.now();
      if (isOfRequest(error)) {
        this.#attribution.convicted(key, nowMs);
        if (this.spares(key)) this.#opossum.close();
      }
      if (this.#neutral(error)) throw error;
      const general = error instanceof Failure && error.general;
      if (general) this.#attribution.down(nowMs);
      if (this.spares(key)) this.#reopen(undefined, false);
      if (this.#attribution.excuses(key, nowMs)) throw error;
      for (const held of this.#attribution.release(general ? undefined : key, nowMs))
        await this.#record(() => Promise.reject(error), this.#period, held);
      throw error;
    }
  }

  /**
   * Decides whether an error counts as a failure. opossum treats a filtered error as a success, which suits neutral failures while the
   * breaker is closed. A half-open breaker would close without an answer from the provider, so there neutral failures count and reopen it.
   */
  #counts(error: unknown, period: number, key: string | undefined): boolean {
    if (isOfRequest(error)) return false; // the provider has answered the probe
    const nowMs = performance.now();
    if (!this.#opossum.halfOpen) {
      if (period !== this.#period || this.#neutral(error)) return false;
      const { closed } = this.#opossum;
      if (closed && key !== undefined && this.#attribution.excuses(key, nowMs)) return false;
    }
    if (key === undefined) return true;
    this.#attribution.failed(key, nowMs);
    this.#blamed = this.#attribution.blames(key, this.#opossum.halfOpen, nowMs) ? key : undefined;
    return true;
  }
}

function isNeutralFailure(error: unknown): boolean {
  if (!(error instanceof Failure) || error.counts) return false;
  return error.busy || error.ofRequest || error.rule.breaker === "neutral";
}

function isOfRequest(error: unknown): boolean {
  return error instanceof Failure && error.ofRequest;
}
