import { setImmediate } from "node:timers/promises";
import { sleep } from "@plexus/core";
import { nowMicros } from "../base/micros.ts";

/** Maximum number of events published per event loop turn while a source catches up. */
const BURST = 64;

/** Called when a position in the publishing schedule is due. Publishes that position's data if it belongs to this data source. */
export type PublishSlot = (position: number, dueAtUs: number) => Promise<void> | undefined;

/**
 * Publishes on a fixed schedule in an open loop: each position at its own time, however long the earlier ones took. A late source catches
 * up and skips nothing, so latency counted from the due time has no coordinated omission.
 */
export class Pace {
  readonly #publish: PublishSlot;
  readonly #usPerSlot: number;
  readonly #together: number;
  #limit: number;
  #position = 0;
  #released: PromiseWithResolvers<void> | undefined;

  /** @param together how many schedule positions share one event; the source sleeps until the last of them is due */
  constructor(publish: PublishSlot, rate: number, limit: number, together = 1) {
    this.#publish = publish;
    this.#usPerSlot = 1_000_000 / rate;
    this.#together = together;
    this.#limit = limit;
  }

  /** Pauses publishing until {@link stop} is called. */
  hold(): void {
    this.#released ??= Promise.withResolvers();
  }

  /** Stops publishing before schedule position `limit`, or immediately if that position has passed. */
  stop(limit: number): void {
    this.#limit = Math.min(this.#limit, limit);
    this.#released?.resolve();
  }

  /** Publishes until the schedule's limit. `leadUs` publishes each position that many µs before it is due. */
  async run(startAtUs: number, leadUs = 0): Promise<void> {
    const dueAt = (position: number): number => Math.round(startAtUs + position * this.#usPerSlot);
    while (this.#position < this.#limit) {
      if (this.#released !== undefined) await this.#released.promise;
      const now = nowMicros() + leadUs;
      for (
        let published = 0;
        published < BURST && this.#position < this.#limit && dueAt(this.#position) <= now;
        this.#position += 1
      ) {
        const pressure = this.#publish(this.#position, dueAt(this.#position));
        if (pressure === undefined) continue;
        published += 1;
        // This promise settles immediately unless the broker is falling behind.
        await pressure;
      }
      if (this.#position >= this.#limit) return;
      const last = this.#position - (this.#position % this.#together) + this.#together - 1;
      const wait = (dueAt(last) - leadUs - nowMicros()) / 1_000;
      // Sleep until the next batch is due. If the batch is overdue, only yield, so that pending network reads and writes can run.
      await (wait > 0 ? sleep(Math.min(Math.ceil(wait), 50)) : setImmediate());
    }
  }
}
