import { MeshError, WorkTimeout, withFacts, type Scope } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";

/** The limits in time of a handler that the executor cancels when it is late. */
export interface Timing {
  /** Names the handler in the error. */
  readonly name: string;
  /** The work's deadline in monotonic ms, or Infinity. It never pauses. */
  readonly deadlineMs: number;
  /** The limit for one execution. It pauses while the handler waits for a person or a child. */
  readonly timeoutMs: number | undefined;
  /** True if the handler only waits for work that continues elsewhere, so that a timeout uses no attempt. */
  readonly onlyFollows: boolean;
}

/** Cancels a handler at its deadline or its timeout, and keeps the scope's deadline at the earlier one. */
export class TimeLimits {
  readonly #scope: Scope;
  readonly #timing: Timing;
  /** The deadline, or else the end of the request's budget of time. */
  readonly #finalMs: number;
  #deadline: WorkTimeout | undefined;
  #timeout: WorkTimeout | undefined;

  constructor(scope: Scope, timing: Timing) {
    this.#scope = scope;
    this.#timing = timing;
    this.#finalMs = scope.deadlineMs;
  }

  start(): void {
    const { timeoutMs } = this.#timing;
    if (this.#finalMs < Infinity)
      this.#deadline = new WorkTimeout(this.#finalMs - nowMs(), () => this.#expire(undefined));
    if (timeoutMs === undefined) return;
    this.#timeout = new WorkTimeout(timeoutMs, () => this.#expire(timeoutMs));
    this.#moveDeadline();
  }

  /** Pauses the timeout until the result is disposed. */
  pause(): Disposable | undefined {
    const timeout = this.#timeout;
    if (timeout === undefined) return undefined;
    timeout.pause();
    this.#moveDeadline();
    return { [Symbol.dispose]: () => (timeout.resume(), this.#moveDeadline()) };
  }

  clear(): void {
    this.#deadline?.clear();
    this.#timeout?.clear();
  }

  #moveDeadline(): void {
    if (this.#scope.ended) return;
    this.#scope.moveDeadline(Math.min(this.#finalMs, nowMs() + this.#timeout!.leftMs));
  }

  /** @param expiredTimeoutMs undefined for the deadline, which no retry can meet */
  #expire(expiredTimeoutMs: number | undefined): void {
    const { name, onlyFollows } = this.#timing;
    const retryable = expiredTimeoutMs !== undefined;
    const putOff = retryable && onlyFollows && { details: { retryAfterMs: 0 } };
    const text = `${name} did not end in time.`;
    const error = new MeshError("TIMEOUT", text, { retryable, ...putOff });
    this.#scope.cancel(retryable ? withFacts(error, { expiredTimeoutMs }) : error);
  }
}
