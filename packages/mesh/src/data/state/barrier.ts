import { backoffMs, retrying } from "@plexus/core";
import type { Cell } from "../../base/metrics/histogram.ts";
import type { StateStore } from "../../transport/stores/state-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { isTransientWriteError, untilAdmitted } from "../../runtime/retry-until-decided.ts";

const BACKOFF = { firstMs: 20, maxMs: 500 };

/**
 * Writes barriers to a state's log, shared among this process's strong reads. A read needs a barrier that was written after the read
 * started, so reads that arrive during a write share the next barrier.
 */
export class StateBarrier {
  readonly #runtime: Runtime;
  readonly #store: StateStore;
  #underWay: Promise<number> | undefined;
  #next: Promise<number> | undefined;
  readonly #written: Cell;
  #closed = false;

  /** @param written the metric that counts the marker messages (barriers) written for strong reads */
  constructor(runtime: Runtime, store: StateStore, written: Cell) {
    this.#runtime = runtime;
    this.#store = store;
    this.#written = written;
  }

  /** Writes a marker message (a barrier) to the state's stream, and resolves with its sequence. Rejects if the broker refuses it. */
  write(): Promise<number> {
    if (this.#next !== undefined) return this.#next;
    const before = this.#underWay;
    if (before === undefined) return this.#begin();
    this.#next = before
      .catch(() => undefined)
      .then(() => {
        this.#next = undefined;
        return this.#begin();
      });
    return this.#next;
  }

  close(): void {
    this.#closed = true;
  }

  #begin(): Promise<number> {
    return (this.#underWay = this.#retryUntilDecided().finally(() => (this.#underWay = undefined)));
  }

  /** Writes the marker for strong reads, with retries. That is safe: a marker that seemed lost but was stored does no harm. */
  async #retryUntilDecided(): Promise<number> {
    const sequence = await retrying(() => this.#store.barrier(), {
      when: (error) => isTransientWriteError(error) && !this.#closed && !this.#runtime.link.closed,
      pause: (attempt) => untilAdmitted(this.#runtime, backoffMs(BACKOFF, attempt)),
    });
    this.#written.value++;
    return sequence;
  }
}
