import { nowMs } from "./clock.ts";

const SHARE_MS = 5;
const AHEAD_MS = 50; // of work for this thread that is fetched at a time: other hosts may be idle

/**
 * Starts works in their order, but for no more than a few milliseconds of one turn of the event loop: a burst of handlers
 * that do not wait for anything would otherwise hold up sockets and timers, signs of life among them, until the last has run.
 */
export class TurnShare {
  #queue: (() => void)[] = [];
  #head = 0;
  #untilMs = 0;
  #scheduled = false;
  readonly #turn = (): void => this.#begin();
  readonly #drained: () => void;
  /** Works that were started in this turn. */
  #started = 0;
  /** How long one work has held the thread, in the last turn that had any. */
  #costMs = AHEAD_MS;

  /** @param drained is called when works have waited for their turn, and none does any more */
  constructor(drained: () => void) {
    this.#drained = drained;
  }

  /** How many more works could be started soon. */
  get room(): number {
    this.#measure();
    return Math.ceil(AHEAD_MS / this.#costMs) - (this.#queue.length - this.#head);
  }

  /** Starts `work` now if this turn's share is not used up and nothing is ahead of it, else in a later turn. It must not throw. */
  start(work: () => void): void {
    if (!this.#scheduled) {
      this.#scheduled = true;
      this.#untilMs = nowMs() + SHARE_MS;
      setImmediate(this.#turn);
    }
    if (this.#head === this.#queue.length && nowMs() < this.#untilMs) this.#run(work);
    else this.#queue.push(work);
  }

  #run(work: () => void): void {
    this.#started++;
    work();
  }

  #measure(): void {
    if (this.#started > 0) this.#costMs = (nowMs() - this.#untilMs + SHARE_MS) / this.#started;
  }

  #begin(): void {
    this.#measure();
    this.#started = 0;
    if (this.#head === this.#queue.length) {
      this.#scheduled = false;
      return;
    }
    setImmediate(this.#turn);
    this.#untilMs = nowMs() + SHARE_MS;
    while (this.#head < this.#queue.length && nowMs() < this.#untilMs)
      this.#run(this.#queue[this.#head++]!);
    if (this.#head < this.#queue.length) return;
    this.#queue = [];
    this.#head = 0;
    this.#drained();
  }
}
