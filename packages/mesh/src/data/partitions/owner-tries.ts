import type { FenceRecord } from "./record.ts";

/** The part of a fence that counts owners. */
export type Tries = Pick<FenceRecord, "next" | "tries" | "guest">;

const NONE: Tries = { next: 0, tries: 0 };

/**
 * Counts the owners of a partition that have vanished over one durable command. Each counts itself before it begins, and takes
 * that back if it leaves as planned. What others have counted stays: processes that die are replaced, so partitions move all the time.
 */
export class OwnerTries {
  #count = NONE;
  #hasTried = false;

  /** What the next fence is to say. */
  get count(): Tries {
    return this.#count;
  }

  /** Goes on from what a former owner's fence says. */
  found({ next, tries, guest }: Tries): void {
    this.#count = { next, tries, ...(guest && { guest }) };
  }

  /**
   * Counts this owner, and returns how many have vanished before it.
   * @param lost the process that executed the command last has vanished
   */
  begin(durable: number, lost: boolean): number {
    const { next, tries, guest } = this.#count;
    const before = next === durable ? tries + Number(guest === true && lost) : 0;
    this.#count = { next: durable, tries: before + 1 };
    this.#hasTried = true;
    return before;
  }

  /**
   * This owner leaves as planned. Returns true if that changes the count.
   * @param cursor the last durable command that has ended
   * @param guest it goes on executing a durable command, so the next owner has to count it if it vanishes after all
   */
  leave(cursor: number, guest: boolean): boolean {
    const count = this.#count;
    const { next, tries } = count;
    if (next === 0) return false;
    if (next <= cursor) this.#count = NONE;
    else if (this.#hasTried) this.#count = { next, tries: tries - 1, ...(guest && { guest }) };
    this.#hasTried = false;
    return this.#count !== count;
  }
}
