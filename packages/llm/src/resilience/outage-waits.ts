import {
  isMeshError,
  nextAttempt,
  patienceOf,
  pushbackOf,
  resolveRetry,
  sleep,
  type NextAttempt,
  type UnrepeatableJob,
  type Work,
} from "@plexus/core";
import type { CallTime } from "../base/call-time.ts";

const patience = patienceOf("nobody", resolveRetry({ attempts: 1, max: "5s" }));

/** The waits of one model call in a job, for an open breaker, a rate limit or a renewing budget. */
export class OutageWaits {
  readonly #work: UnrepeatableJob;
  readonly #signal: AbortSignal;
  #last: NextAttempt | undefined;

  /** Returns undefined outside such work, and for a call whose options limit its time. */
  static of(
    { job }: Work,
    {
      signal,
      wait,
      timeout,
    }: { signal?: AbortSignal | undefined; wait?: unknown; timeout?: unknown },
    closing: AbortSignal,
  ): OutageWaits | undefined {
    if (job === undefined || (wait ?? timeout) !== undefined) return undefined;
    return new OutageWaits(job, AbortSignal.any([job.signal, closing, signal ?? closing]));
  }

  private constructor(work: UnrepeatableJob, signal: AbortSignal) {
    this.#work = work;
    this.#signal = signal;
  }

  async answer<T>(ask: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await ask();
      } catch (error) {
        await this.#waitOrThrow(error);
      }
    }
  }

  /** Opens a stream again, unless it has failed after its first part. */
  async *stream<T>(open: () => AsyncGenerator<T>, time: CallTime): AsyncGenerator<T> {
    for (let hasBegun = false; ;) {
      try {
        for await (const part of open()) {
          hasBegun = true;
          yield part;
        }
        return;
      } catch (error) {
        if (hasBegun || time.signal.aborted) throw error;
        await this.#waitOrThrow(error).finally(time.pause());
      }
    }
  }

  async #waitOrThrow(error: unknown): Promise<void> {
    if (!isMeshError(error)) throw error;
    const failed = { error, patience, attempt: 1, history: [{ ...this.#last?.refusals }] };
    const next = (this.#last = nextAttempt(failed));
    if (next === undefined) throw error;
    // The delay may only last until the next check, and the model's pause longer.
    const { afterMs = 0 } = pushbackOf(error) ?? {};
    if (Date.now() + Math.max(next.delayMs, afterMs) >= this.#work.endsAt) throw error;
    using _ = { [Symbol.dispose]: this.#work.onWait(next, error) };
    await sleep(next.delayMs, this.#signal);
  }
}
