import {
  isTransient,
  keepWaiting,
  retrying,
  silence,
  toMs,
  type Duration,
  type Work,
} from "@plexus/core";
import { Countdown, awakeMs } from "./countdown.ts";
import { Failure } from "./failure.ts";
import type { Fleet } from "./fleet.ts";
import type { Log } from "./log.ts";

const RETRY_MS = 500;
const WARN_EVERY_MS = 60_000;

/** The longest a model may think in silence if no timeout is set: 10 minutes. A durable call waits that long for any model. */
export function longestSilenceMs(): number {
  return 20 * silence.ms;
}

const DURABLE_ATTEMPTS = 3;

/** The time limits of a model call. */
interface Limits {
  readonly timeoutMs: number;
  /** True if neither the call nor its group sets a timeout. */
  readonly byDefault: boolean;
  /** The call's option `wait`. */
  readonly wait: Duration | undefined;
  /** Time left until the running handler's deadline. */
  readonly handlerMs: number;
}

/**
 * The deadline of one model call. The clock of a durable call stops while the call is queued or waits for the broker. The clock of a call
 * without a timeout stops while an answer is arriving. The calling handler and tool keep waiting while the call lasts.
 */
export class CallTime {
  /** True for a call from a workflow node or a task, which should be slow rather than fail. */
  readonly durable: boolean;
  readonly work: Work;
  readonly #beganUnattended: boolean;
  /** True for a durable call whose caller has not limited the wait for a provider or a budget. */
  readonly patient: boolean;
  /** Attempt timeout for a deployment that sets none. Undefined: the deployment's default applies. */
  readonly attemptMs: number | undefined;
  readonly #deadline = new AbortController();
  readonly #countdown: Countdown;
  /** Length of the last part of the timeout, during which the call no longer waits for a provider. */
  readonly #afterWaitMs: number;
  readonly #handlerUntilMs: number;
  readonly #byDefault: boolean;
  readonly #timeoutMs: number;
  readonly #stopWaiting: () => void;
  /** True while the consumer is processing a chunk of the stream. */
  #reading = false;

  constructor(work: Work, { timeoutMs: usualMs, byDefault, wait, handlerMs }: Limits) {
    this.work = work;
    this.#beganUnattended = work.onWait.isUnattended;
    this.durable = work.onWait.outlastsDelays;
    this.patient = this.durable && wait === undefined;
    const long = this.durable && byDefault;
    this.attemptMs = long ? longestSilenceMs() : undefined;
    const timeoutMs = long ? DURABLE_ATTEMPTS * longestSilenceMs() : usualMs;
    this.#afterWaitMs = Math.max(0, timeoutMs - (wait === undefined ? usualMs : toMs(wait)));
    this.#handlerUntilMs = performance.now() + handlerMs;
    this.#byDefault = byDefault;
    this.#timeoutMs = timeoutMs;
    this.#countdown = new Countdown(timeoutMs, () => this.#expire());
    this.#stopWaiting = keepWaiting(work, () => this.#reading || this.signal.aborted);
  }

  /** True for a call from work that no caller waits for, which an error with a time to wait postpones. A run's caller may leave at any time. */
  get unattended(): boolean {
    return this.#beganUnattended || this.work.onWait.isUnattended;
  }

  /** Fires at the call's deadline. */
  get signal(): AbortSignal {
    return this.#deadline.signal;
  }

  get leftMs(): number {
    return Math.max(0, this.#countdown.leftMs);
  }

  /** How much longer the call may wait for a provider that asks for a later retry. */
  get waitMs(): number {
    return Math.min(this.leftMs - this.#afterWaitMs, this.#handlerUntilMs - performance.now());
  }

  /** The time at which `waitMs` runs out, on the `performance.now()` clock. */
  get waitsUntilMs(): number {
    return performance.now() + this.waitMs;
  }

  /** Stops the clock of a durable call, or with `always` of any call. Returns an idempotent function that restarts the clock. */
  pause(always = false): () => void {
    let paused = always || this.durable;
    if (paused) this.#countdown.pause();
    return () => {
      if (paused) this.#countdown.resume();
      paused = false;
    };
  }

  /**
   * Awaits an answer that has its own time limits. If the call has no timeout, only a failed attempt uses up the call's time, and at most
   * one silence timeout of it. So a fallback is tried however long the first model took.
   */
  async answering<T>(answer: () => Promise<T>): Promise<T> {
    if (!this.#byDefault) return answer();
    const beganMs = awakeMs();
    this.#countdown.pause();
    try {
      return await answer();
    } catch (error) {
      this.spend(Math.min(awakeMs() - beganMs, this.attemptMs ?? silence.ms));
      if (this.#countdown.leftMs <= 0) this.#expire();
      throw error;
    } finally {
      this.#countdown.resume();
    }
  }

  /** Applies {@link answering} to each chunk of a stream. The consumer gets the call's timeout to process each chunk. */
  async *receiving<T>(pieces: AsyncGenerator<T>): AsyncGenerator<T> {
    try {
      for (;;) {
        const next = await this.answering(() => pieces.next());
        if (next.done) return;
        if (this.#byDefault) this.#countdown.restart();
        this.#reading = true;
        yield next.value;
        this.#reading = false;
      }
    } finally {
      this.#reading = false;
      await pieces.return(undefined);
    }
  }

  /** Awaits something other than the provider's answer, with the clock of a durable call stopped. */
  aside<T>(waited: Promise<T>): Promise<T> {
    return this.durable ? waited.finally(this.pause()) : waited;
  }

  /** Deducts time from the call after the fact, such as time that was waited in {@link aside}. */
  spend(ms: number): void {
    this.#countdown.shorten(ms);
  }

  /** Runs an operation on the fleet's shared state. A durable call retries until the broker answers or the signal fires. */
  async withBrokerRetry<T>(
    ask: () => Promise<T>,
    signal: AbortSignal,
    onOutage: (error: unknown) => void,
  ): Promise<T> {
    const resume = this.pause();
    try {
      return await retrying(ask, {
        when: (error) => this.durable && !signal.aborted && isBrokerTransient(error),
        onRetry: onOutage,
        pause: RETRY_MS,
        signal,
      });
    } finally {
      resume();
    }
  }

  end(): void {
    this.#countdown.stop();
    this.#stopWaiting();
  }

  #expire(): void {
    this.#deadline.abort(new Failure("deadline", `no answer within ${this.#timeoutMs} ms in all.`));
  }
}

/** Returns a callback that warns, at most once a minute, that durable calls wait for the broker. It rethrows if the fleet is closed. */
export function outageWarner(fleet: Fleet, log: Log): (error: unknown) => void {
  let warnedMs = -Infinity;
  return (err) => {
    if (fleet.closed) throw err;
    if (performance.now() < warnedMs + WARN_EVERY_MS) return;
    warnedMs = performance.now();
    log.warn(
      { err },
      "calls of models wait for the broker, which keeps their budgets and rate limits",
    );
  };
}

/** True for a transient error of the broker. */
export function isBrokerTransient(error: unknown): boolean {
  return isTransient(error, "OVERLOADED");
}
