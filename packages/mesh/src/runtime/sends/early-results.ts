import { ChurnMap, dropOldest, type Envelope } from "@plexus/core";

const MAX_TASKS = 8_192;
const MAX_BYTES = 16 * 1024;
const KEEP_MS = 30_000;

/**
 * Buffers the results of submitted tasks that arrive before anyone waits. Many are never awaited,
 * so a task is forgotten at a later submission. Its handle then reads the result from the store.
 */
export class EarlyResults {
  readonly #results = new ChurnMap<string, Envelope | undefined>();
  /** The tasks that were here at the last sweep, which the next sweep forgets. */
  #old: string[] = [];
  #sweepMs = 0;

  expect(id: string, nowMs: number): void {
    if (nowMs >= this.#sweepMs) {
      for (const old of this.#old) this.#results.delete(old);
      this.#old = [...this.#results.keys()];
      this.#sweepMs = nowMs + KEEP_MS;
    }
    if (this.#results.size >= MAX_TASKS) dropOldest(this.#results);
    this.#results.set(id, undefined);
  }

  offer(result: Envelope): void {
    if (!this.#results.has(result.id)) return;
    if (result.payload.length <= MAX_BYTES) this.#results.set(result.id, result);
    else this.#results.delete(result.id);
  }

  /** Forgets the task. Returns undefined if its result may have arrived without being buffered. */
  take(id: string): { readonly result: Envelope | undefined } | undefined {
    const result = this.#results.get(id);
    return this.#results.delete(id) ? { result } : undefined;
  }
}
