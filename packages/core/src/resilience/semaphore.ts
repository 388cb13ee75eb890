import { onAbort } from "../base/abort.ts";
import { Fifo } from "./fifo.ts";

/** One unit of work that waits for slots. */
export interface Waiting {
  /** The number of slots that the work takes. Default 1. */
  readonly weight?: number;
  /** Starts the work, which now holds its slots. Must not throw. */
  start(): void;
}

/** A queue of waiting work, which decides the order in which the work gets slots. */
export interface WaitQueue<W> {
  readonly size: number;
  push(work: W): void;
  /** Returns the queued work that should start next. `shift` also removes that work. */
  peek(): W | undefined;
  shift(): W | undefined;
  /** Removes queued work. Only {@link Semaphore.acquire} needs this method. */
  delete?(work: W): void;
  /** Called when the queue is full. If `work` has priority over some queued work, drops that queued work and returns true. */
  makeRoom?(work: W): boolean;
}

const SHARE = 256; // how many queued handlers may start before yielding to the event loop

/**
 * Admission control: `capacity` slots and a bounded queue. A full queue refuses, it does not grow. New work never overtakes queued work,
 * and work that is heavier than the capacity runs alone.
 */
export class Semaphore<W extends Waiting = Waiting> {
  readonly capacity: number;
  readonly queueLimit: number;
  readonly #queue: WaitQueue<W>;
  #running = 0;
  #pumping = false;
  #share = SHARE;
  readonly #idle: (() => void)[] = [];

  /** @param queue the queue that decides the order; first in, first out by default */
  constructor(capacity: number, queueLimit = Infinity, queue: WaitQueue<W> = new Fifo()) {
    this.capacity = capacity;
    this.queueLimit = queueLimit;
    this.#queue = queue;
  }

  /** The number of slots in use. */
  get running(): number {
    return this.#running;
  }

  get queued(): number {
    return this.#queue.size;
  }

  /** Whether new work of this weight would have to wait. */
  isFull(weight = 1): boolean {
    return this.queued > 0 || !this.#fits(weight);
  }

  /** Starts `work` now, queues it, or returns false when both slots and queue are full. */
  admit(work: W): boolean {
    if (!this.isFull(work.weight)) this.#start(work);
    else if (this.queued < this.queueLimit || this.#queue.makeRoom?.(work)) this.#queue.push(work);
    else return false;
    return true;
  }

  /**
   * Takes slots, and returns undefined if they were free. Otherwise queues the caller, regardless of the queue limit, and resolves when the
   * caller holds the slots. If the signal fires first, the caller leaves the queue, and the promise rejects with the signal's reason.
   */
  acquire(this: Semaphore, signal?: AbortSignal, weight = 1): Promise<void> | undefined {
    if (!this.isFull(weight)) return void (this.#running += weight);
    return new Promise((resolve, reject) => {
      const waiting = { weight, start: () => (stop(), resolve()) };
      this.#queue.push(waiting);
      const stop = onAbort(signal, () => {
        this.#queue.delete!(waiting);
        reject(signal!.reason as Error);
        this.release(0); // lighter work behind this caller may fit
      });
    });
  }

  /** Frees slots, and starts the queued work that fits. */
  release(weight = 1): void {
    this.#running -= weight;
    // Synchronous work calls release() from inside start(). Let the running loop continue, to avoid recursion as deep as the queue.
    if (!this.#pumping) this.#pump();
  }

  /** Drops all queued work, and returns the number of dropped items. */
  clear(): number {
    const { queued } = this;
    while (this.#queue.shift() !== undefined);
    return queued;
  }

  /** Resolves once nothing runs and nothing waits. */
  async idle(): Promise<void> {
    if (this.#running === 0 && this.queued === 0) return;
    await new Promise<void>((resolve) => this.#idle.push(resolve));
  }

  #fits(weight = 1): boolean {
    return this.#running + weight <= this.capacity || this.#running === 0;
  }

  #start(work: W): void {
    this.#running += work.weight ?? 1;
    work.start();
  }

  #pump(): void {
    this.#pumping = true;
    while (this.queued > 0 && this.#fits(this.#queue.peek()!.weight)) {
      if (this.#share === 0) {
        // Yield to the event loop. Otherwise handlers that end in microtasks would run the whole queue while sockets and timers starve.
        setImmediate(() => {
          this.#share = SHARE;
          this.#pump();
        });
        return;
      }
      this.#share--;
      this.#start(this.#queue.shift()!);
    }
    this.#pumping = false;
    if (this.#running === 0 && this.queued === 0) {
      for (const resolve of this.#idle.splice(0)) resolve();
    }
  }
}
