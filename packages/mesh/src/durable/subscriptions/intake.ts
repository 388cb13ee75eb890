import type { Semaphore } from "@plexus/core";
import type { Lane } from "./lane.ts";

const FULL_MS = 100; // a member that is full for less time keeps asking, because quick handlers soon have room again
const ANSWER_MS = 5; // the time, beyond a round trip, after which a partition that has sent nothing counts as empty

/**
 * Decides which partitions a member with fewer slots than partitions pulls from. A full member pulls from none. A member with room adds
 * partitions in turn, about as many at a time as it has free slots, so that it gets few events that it cannot start.
 */
export class Intake {
  readonly #gate: Semaphore;
  readonly #link: { settle(): Promise<boolean> };
  /** The lanes that do not pull, the one that has waited longest first. */
  readonly #closed: Lane[];
  readonly #open: Lane[] = [];
  #closing: NodeJS.Timeout | undefined;
  #opening = false;
  /** The slots that were freed, and taken again at once, since `#closing` was set. */
  #turnover = 0;

  constructor(lanes: readonly Lane[], gate: Semaphore, link: { settle(): Promise<boolean> }) {
    const first = Math.floor(Math.random() * lanes.length); // so that members do not try the same partitions
    this.#closed = [...lanes.slice(first), ...lanes.slice(0, first)];
    this.#gate = gate;
    this.#link = link;
  }

  add(lane: Lane): void {
    this.#closed.unshift(lane);
    this.update();
  }

  /** Call it whenever a slot is taken or freed. */
  update(freed = false): void {
    if (this.#gate.isFull()) {
      if (freed) this.#turnover++;
      if (this.#open.length > 0)
        this.#closing ??= setTimeout(() => this.#stayedFull(), FULL_MS).unref();
      return;
    }
    this.#turnover = 0;
    clearTimeout(this.#closing);
    this.#closing = undefined;
    if (!this.#opening && this.#closed.length > 0) void this.#openMore();
  }

  /** Stops pulling, unless the handlers are so quick that an event of every partition would have had its turn meanwhile. */
  #stayedFull(): void {
    this.#closing = undefined;
    if (this.#turnover >= this.#open.length + this.#closed.length) this.#openNext(Infinity);
    else {
      for (const lane of this.#open) lane.close();
      this.#closed.push(...this.#open.splice(0));
    }
    this.#turnover = 0;
    this.update();
  }

  #openNext(count: number): void {
    const more = this.#closed.splice(0, count);
    for (const lane of more) lane.open();
    this.#open.push(...more);
  }

  async #openMore(): Promise<void> {
    // The more partitions have turned out empty, the more are tried at once.
    const empty = this.#open.filter((lane) => lane.idle).length;
    this.#openNext(this.#gate.capacity - this.#gate.running + (empty >> 2));
    this.#opening = true;
    await this.#link.settle().catch(() => false);
    setTimeout(() => {
      this.#opening = false;
      this.update();
    }, ANSWER_MS).unref();
  }
}
