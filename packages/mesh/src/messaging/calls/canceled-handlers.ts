import type { LocalFaults } from "../../runtime/membership/local-faults.ts";

const GRACE_MS = 1_000; // time allowed for handlers to react to their abort signal

/**
 * Counts calls whose handlers are still running after being canceled. They keep their slots, or the host would exceed its concurrency.
 * While they hold every slot, the instance reports all its capabilities as failing.
 */
export class CanceledHandlers {
  readonly #slots: number;
  readonly #faults: LocalFaults;
  #count = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(slots: number, faults: LocalFaults) {
    this.#slots = slots;
    this.#faults = faults;
  }

  get count(): number {
    return this.#count;
  }

  add(): void {
    if (++this.#count < this.#slots) return;
    this.#timer ??= setTimeout(() => this.#faults.jammed(true), GRACE_MS).unref();
  }

  remove(): void {
    if (--this.#count >= this.#slots || this.#timer === undefined) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#faults.jammed(false);
  }
}
