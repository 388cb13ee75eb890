import { AsyncLocalStorage } from "node:async_hooks";
import {
  isMeshError,
  nextAttempt,
  patienceOf,
  pushbackOf,
  resolveRetry,
  runningHandler,
  sleep,
  type MeshError,
  type NextAttempt,
} from "@plexus/core";
import type { CallTime } from "../base/call-time.ts";

/** Unattended work that cannot be postponed as a whole, because it records no effects and would repeat them. */
interface UnrepeatableWork {
  readonly signal: AbortSignal;
  /** The work's deadline, in ms since the epoch. */
  readonly endsAt: number;
  /** Called when a wait begins. Returns a function that is called at its end. */
  onWait(next: NextAttempt, error: MeshError): () => void;
}

const running = new AsyncLocalStorage<UnrepeatableWork & { readonly handler: unknown }>();
const patience = patienceOf("nobody", resolveRetry({ attempts: 1, max: "5s" }));

/** @internal Runs a function whose model calls wait out an open breaker, a rate limit or a renewing budget themselves. */
export function withOutageWaits<T>(work: UnrepeatableWork, run: () => T): T {
  return running.run({ ...work, handler: runningHandler.identity() }, run);
}

/** The waits of one model call inside {@link withOutageWaits}. */
export class OutageWaits {
  readonly #work: UnrepeatableWork;
  readonly #signal: AbortSignal;
  #last: NextAttempt | undefined;

  /** Returns undefined outside such work, and for a call whose options limit its time. */
  static of(
    {
      signal,
      wait,
      timeout,
    }: { signal?: AbortSignal | undefined; wait?: unknown; timeout?: unknown },
    closing: AbortSignal,
  ): OutageWaits | undefined {
    const work = running.getStore();
    if (!work || work.handler !== runningHandler.identity()) return undefined;
    if ((wait ?? timeout) !== undefined) return undefined;
    return new OutageWaits(work, AbortSignal.any([work.signal, closing, signal ?? closing]));
  }

  private constructor(work: UnrepeatableWork, signal: AbortSignal) {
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
