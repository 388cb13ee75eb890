import {
  MAX_TIMER_MS,
  MeshError,
  canceledError,
  onAbort,
  raceSignal,
  toMs,
  type Duration,
} from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { Quorum } from "../transport/jetstream/quorum.ts";
import type { Scope } from "./handler-context.ts";

/** The timeout and abort signal of an operation. */
export interface DeadlineOptions {
  /** How long to wait for the operation. Default 30 s. */
  readonly timeout?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

const DEFAULT_MS = 30_000; // a cluster that has lost a broker may need 10 s to elect new leaders

/** The time limit of one operation across all its attempts. Its `signal` fires on timeout or abort. Disposing clears the timer. */
export class Deadline implements Disposable {
  /** The deadline in monotonic ms. */
  readonly untilMs: number;
  readonly #what: string;
  readonly #quorum: Quorum;
  readonly #watch: Disposable | undefined;
  readonly #ended = new AbortController();
  readonly #timer: NodeJS.Timeout;
  readonly #ignoreCaller: () => void;

  constructor(what: string, { timeout, signal }: DeadlineOptions, quorum: Quorum) {
    const ms = timeout === undefined ? DEFAULT_MS : Math.min(toMs(timeout), MAX_TIMER_MS);
    this.#what = what;
    this.#quorum = quorum;
    this.#watch = quorum.watch(ms);
    this.untilMs = nowMs() + ms;
    this.#timer = setTimeout(
      () =>
        this.#ended.abort(
          new MeshError("TIMEOUT", `${what}: no answer within ${ms} ms.${quorum.reason}`),
        ),
      ms,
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
    return new MeshError("TIMEOUT", text, { cause: this.signal.reason });
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    this.#watch?.[Symbol.dispose]();
    this.#ignoreCaller();
  }
}

/** Ends with the result of a handler, or with the reason once its scope is canceled. */
export async function orCanceled(scope: Scope, result: PromiseLike<unknown>): Promise<unknown> {
  const { promise: canceled, reject } = Promise.withResolvers<never>();
  if (scope.canceled) reject(scope.canceled);
  const stop = scope.onCancel(reject);
  try {
    return await Promise.race([result, canceled]);
  } finally {
    stop();
  }
}
