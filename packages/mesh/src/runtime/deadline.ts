import {
  MAX_TIMER_MS,
  MeshError,
  canceledError,
  onAbort,
  raceSignal,
  toMs,
  type Duration,
  type Work,
} from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { Quorum } from "../transport/jetstream/quorum.ts";

/** The timeout and abort signal of an operation. */
export interface DeadlineOptions {
  /** How long to wait for the operation. Default 30 s. */
  readonly timeout?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

const DEFAULT_MS = 30_000; // a cluster that has lost a broker may need 10 s to elect new leaders

/** Returns a test of whether the work is stored and is still being executed. */
export function storedWork(work: Work): () => boolean {
  const { request: scope, step } = work;
  if (step?.onWait.isUnattended) return () => !step.run?.signal.aborted;
  return () => scope?.durable === true && !scope.ended && !scope.canceled;
}

/**
 * The time limit of an operation that waits for the broker, across all its attempts. Its `signal`
 * fires on timeout or abort. Its timeouts postpone stored work. Disposing clears the timer.
 */
export class Deadline implements Disposable {
  /** The deadline in monotonic ms. */
  readonly untilMs: number;
  /** True while the broker may have a write of the operation that it has not confirmed. */
  isInDoubt = false;
  readonly #what: string;
  readonly #quorum: Quorum;
  readonly #isRepeatable: boolean;
  readonly #isStated: boolean;
  readonly #ended = new AbortController();
  readonly #ignoreCaller: () => void;
  #watch: Disposable | undefined;
  #timer: NodeJS.Timeout | undefined;

  /**
   * @param unrepeatableIn the work of a write that would count twice if that work ran again. Stored
   *   work then outlasts an outage beyond the default timeout, to learn the outcome of that write.
   */
  constructor(
    what: string,
    { timeout, signal }: DeadlineOptions,
    quorum: Quorum,
    unrepeatableIn?: Work,
  ) {
    const ms = timeout === undefined ? DEFAULT_MS : Math.min(toMs(timeout), MAX_TIMER_MS);
    this.#what = what;
    this.#quorum = quorum;
    this.#isRepeatable = unrepeatableIn === undefined;
    this.#isStated = timeout !== undefined;
    this.untilMs = nowMs() + ms;
    this.#start(
      ms,
      unrepeatableIn && timeout === undefined ? storedWork(unrepeatableIn) : undefined,
    );
    this.#ignoreCaller = onAbort(signal, () => {
      const text = `${what}: the caller gave up.`;
      this.#ended.abort(canceledError(text, { cause: signal?.reason }));
    });
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** Throws `TIMEOUT` if the deadline has passed, or `CANCELED` if the caller has aborted. */
  throwIfExpired(): void {
    this.signal.throwIfAborted();
  }

  /** Settles like `work`, or rejects with `TIMEOUT` or `CANCELED` if the deadline ends first. `work` itself is not canceled. */
  race<T>(work: Promise<T>): Promise<T> {
    return raceSignal(work, this.signal);
  }

  /** The error for a write that may or may not have been applied. */
  unknownOutcome(): MeshError {
    const text = `${this.#what}: it may or may not be written.${this.#quorum.reason}`;
    const details = this.#isRepeatable ? this.#blame() : undefined;
    return new MeshError("TIMEOUT", text, { cause: this.signal.reason, details });
  }

  /** A program's own timeout may be too short for brokers that work, as under contention. */
  #blame(): { broker: true } | undefined {
    return !this.#isStated || this.#quorum.isLacking ? { broker: true } : undefined;
  }

  #start(ms: number, mayOutlast: (() => boolean) | undefined): void {
    this.#watch = this.#quorum.watch(ms);
    this.#timer = setTimeout(() => {
      this.#watch?.[Symbol.dispose]();
      if (this.isInDoubt && this.#quorum.isLacking && mayOutlast?.())
        return this.#start(ms, mayOutlast);
      const text = `${this.#what}: no answer within ${ms} ms.${this.#quorum.reason}`;
      this.#ended.abort(new MeshError("TIMEOUT", text, { details: this.#blame() }));
    }, ms);
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    this.#watch?.[Symbol.dispose]();
    this.#ignoreCaller();
  }
}
