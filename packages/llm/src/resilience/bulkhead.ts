import { onAbort, overloaded } from "@plexus/core";
import { abortFailure } from "./attempt.ts";

/** Default limit on the number of waiting calls. */
const QUEUE = 256;

/** Limits concurrent calls. Further calls wait in a FIFO queue, and are rejected at once when the queue is full. */
export class Bulkhead {
  readonly #limit: number;
  readonly #queueLimit: number | undefined;
  readonly #waiting = new Set<() => void>();
  #running = 0;

  constructor(limit: number, queueLimit: number | undefined) {
    this.#limit = limit;
    this.#queueLimit = queueLimit;
  }

  get running(): number {
    return this.#running;
  }

  /** The number of free slots. */
  get room(): number {
    return this.#limit - this.#running;
  }

  get full(): boolean {
    return this.#running >= this.#limit;
  }

  /**
   * Takes a slot, waiting if necessary; {@link leave} releases it. Rejects with `OVERLOADED`, or with a `Failure` when the signal fires.
   * @param insists wait however long the queue is, unless a queue limit is configured
   */
  async enter(signal: AbortSignal, insists: boolean): Promise<void> {
    if (!this.full) {
      this.#running++;
      return;
    }
    if (this.#waiting.size >= (this.#queueLimit ?? (insists ? Infinity : QUEUE))) {
      throw overloaded(
        `${this.#limit} calls are under way and ${this.#waiting.size} wait: raise concurrency, or make fewer calls at once.`,
      );
    }
    if (signal.aborted) throw abortFailure(signal);
    await new Promise<void>((resolve, reject) => {
      const start = (): void => {
        this.#waiting.delete(start);
        stop();
        resolve(); // this call inherits the slot of the call that left
      };
      this.#waiting.add(start);
      const stop = onAbort(signal, () => {
        this.#waiting.delete(start); // remove at once, so that no slot goes to an aborted call
        reject(abortFailure(signal));
      });
    });
  }

  leave(): void {
    const [next] = this.#waiting;
    if (next) next();
    else this.#running--;
  }
}
