import { Fifo } from "@plexus/core";

const BATCH_BYTES = 8 * 1024;
const FREE_BYTES = 1024; // a single small message is no burst, and need not schedule another turn
const MAX_HELD_BYTES = 256 * 1024;

/** A received message's size, and the function that handles it. */
interface Arrival {
  readonly size: number;
  handle(): void;
}

/**
 * Spreads a burst of messages over several turns of the event loop. The client delivers everything from one socket read at once. Handling
 * all of it in one turn would delay the first answers until the last is computed, so that two processes would take turns instead of working
 * in parallel. Order is kept, and a backlog beyond 256 KiB is handled at once. Use this for requests and answers: events flow one way, and
 * pacing only slows them down.
 */
export class Pacer {
  readonly #queue = new Fifo<Arrival>();
  #held = 0;
  #spent = 0;
  #scheduled = false;
  #idle: (() => void)[] = [];
  readonly #turn = (): void => this.#endTurn();
  readonly #batch = (): void => this.#handleBatch();

  /** Handles `arrival` now if this turn's share is not used up and nothing is ahead of it, else in a later turn. */
  arrive(arrival: Arrival): void {
    if (!this.#scheduled && this.#spent + arrival.size > FREE_BYTES) {
      this.#scheduled = true;
      setImmediate(this.#turn);
    }
    if (this.#queue.size === 0 && this.#spent < BATCH_BYTES) {
      this.#spent += arrival.size;
      arrival.handle();
      return;
    }
    this.#queue.push(arrival);
    this.#held += arrival.size;
  }

  /** Resolves once everything that has arrived is handled. */
  async settled(): Promise<void> {
    if (this.#queue.size === 0) return;
    await new Promise<void>((resolve) => this.#idle.push(resolve));
  }

  /** Delays the next batch by one more turn, so that this batch's output is sent first. */
  #endTurn(): void {
    this.#spent = 0;
    if (this.#queue.size > 0) setImmediate(this.#batch);
    else this.#scheduled = false;
  }

  #handleBatch(): void {
    setImmediate(this.#turn);
    while (this.#queue.size > 0) {
      if (this.#spent >= BATCH_BYTES && this.#held < MAX_HELD_BYTES) return;
      const arrival = this.#queue.shift()!;
      this.#held -= arrival.size;
      this.#spent += arrival.size;
      arrival.handle();
    }
    for (const resolve of this.#idle.splice(0)) resolve();
  }
}
