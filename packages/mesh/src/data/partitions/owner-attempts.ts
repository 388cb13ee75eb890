import type { FenceRecord } from "./record.ts";

/** The fields of an owner's fencing record that count how many owners have attempted a durable command. */
export type AttemptCount = Pick<FenceRecord, "next" | "tries" | "guest">;

const NONE: AttemptCount = { next: 0, tries: 0 };

/**
 * Counts the owners of a partition that died while executing the same durable command. Each owner adds itself before it starts, and
 * subtracts itself on a clean handover. Other owners' counts stay, because dead processes are replaced and partitions move constantly.
 */
export class OwnerAttempts {
  #count = NONE;
  #hasTried = false;

  /** The attempt counts to write into the partition's next fencing record. */
  get count(): AttemptCount {
    return this.#count;
  }

  /** Takes over the attempt counts from the fencing record of the partition's former owner. */
  found({ next, tries, guest }: AttemptCount): void {
    this.#count = { next, tries, ...(guest && { guest }) };
  }

  /**
   * Counts this owner's attempt, and returns how many earlier owners died on the command.
   * @param lost true if the process that last executed the command has vanished
   */
  begin(durable: number, lost: boolean): number {
    const { next, tries, guest } = this.#count;
    const before = next === durable ? tries + Number(guest === true && lost) : Number(lost);
    this.#count = { next: durable, tries: before + 1 };
    this.#hasTried = true;
    return before;
  }

  /**
   * Subtracts this owner's attempt at a durable command on a clean handover. Returns true if the attempt count changed.
   * @param cursor the sequence of the last durable command that has ended
   * @param guest true if this owner keeps executing a durable command, so that the next owner must count it if it then dies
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
