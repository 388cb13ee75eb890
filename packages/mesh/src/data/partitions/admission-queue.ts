import { setImmediate as nextTurn } from "node:timers/promises";
import { Semaphore, raceSignal } from "@plexus/core";
import type { Saturation } from "../../base/saturation.ts";

/** The most waiting runs that start in one turn of the event loop. Their load shows only later, so they are started gradually. */
const AT_ONCE = 8;

/** Starts runs in arrival order, and holds them back while the process is saturated. */
export class AdmissionQueue {
  readonly #saturation: Pick<Saturation, "admits" | "whenRelieved">;
  /** The first waiting run holds the only slot until the run may start. The other runs queue behind it. */
  readonly #first = new Semaphore(1);
  #started = 0;

  constructor(saturation: Pick<Saturation, "admits" | "whenRelieved">) {
    this.#saturation = saturation;
  }

  /** Returns undefined if the run may start now. Otherwise resolves when it may start, or rejects with the signal's reason. */
  enter(signal: AbortSignal): Promise<void> | undefined {
    return !this.#first.isFull() && this.#saturation.admits() ? undefined : this.#wait(signal);
  }

  async #wait(signal: AbortSignal): Promise<void> {
    await this.#first.acquire(signal);
    try {
      if (this.#started >= AT_ONCE) await nextTurn().then(() => (this.#started = 0));
      signal.throwIfAborted();
      while (!this.#saturation.admits())
        await raceSignal(new Promise<void>((go) => this.#saturation.whenRelieved(go)), signal);
      this.#started++;
    } finally {
      this.#first.release();
    }
  }
}
