import { canceledError, memoryBudget, readPart, type EffectRecord, type Room } from "@plexus/core";

/** The number of slots bounds the memory of tasks whose records are smaller together. */
export const SMALL_RECORDS_BYTES = 128 * 1024;
/** A record is in memory as bytes, and as the decoded value. */
const COPIES = 2;
/** The estimate for records that have not been read yet. */
const UNREAD_BYTES = 1024 * 1024;
/** A handler that has not received its results by then is waiting for something else. */
const REPLAY_MS = 3_000;

/** A record with the size of its value. */
export interface SizedRecord extends EffectRecord {
  readonly subject: string;
  readonly bytes: number;
}

/** Only a read shows the size of a task's records, so a process reads large ones for one task at a time. */
let lastReader: Promise<unknown> = Promise.resolve();

/** The memory that a resumed task has reserved for its records, until its handler has received them. */
export class ReplayRoom {
  /** True while the task waits for its turn. */
  pending = false;
  #bytes = 0;
  #room: Room | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isReleased = false;
  readonly #reading = Promise.withResolvers<void>();

  /** True if the task has needed a turn. */
  get isLarge(): boolean {
    return this.#room !== undefined;
  }

  /** Counts records. Waits for the task's turn once they are large. Throws if the room is released. */
  async grow(bytes: number): Promise<void> {
    this.#bytes += bytes;
    if (!this.#room && this.#bytes >= SMALL_RECORDS_BYTES) await this.#awaitTurn();
    if (this.#isReleased) throw canceledError("The task no longer needs its records.");
    this.#room?.resize(COPIES * this.#bytes);
  }

  async #awaitTurn(): Promise<void> {
    const before = lastReader;
    const own = this.#reading.promise;
    lastReader = before.then(() => own);
    this.pending = true;
    await Promise.race([before, own]);
    if (!this.#isReleased) {
      const bytes = Math.max(UNREAD_BYTES, COPIES * this.#bytes);
      this.#room = memoryBudget.reserve("task", "records", bytes);
      await this.#room.pending;
    }
    this.pending = false;
  }

  /** Lets the next task read. Call it when all records are counted. */
  counted(): void {
    this.#reading.resolve();
    if (this.#room) this.#timer = setTimeout(() => this.#endTurn(), REPLAY_MS).unref();
  }

  /**
   * Moves the remaining bytes out of the queue. The budget always admits one task to an empty queue,
   * so a handler that waits for a person or for another task cannot block the others for good.
   */
  #endTurn(): void {
    using _ = this.#room;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#room = memoryBudget.take("task", COPIES * this.#bytes);
  }

  /** Stops counting a record that is no longer in memory. */
  shrink(bytes: number): void {
    if (this.#isReleased) return;
    this.#bytes -= bytes;
    this.#room?.resize(COPIES * this.#bytes);
    if (this.#timer && this.#bytes < SMALL_RECORDS_BYTES) this.#endTurn();
  }

  /** Releases the room, or ends the wait for it. */
  release(): void {
    this.#isReleased = true;
    clearTimeout(this.#timer);
    this.#reading.resolve();
    this.#room?.[Symbol.dispose]();
  }
}

/**
 * Makes records let go of their bytes when the handler has received their result, or that of the
 * effect around them. A nested result stays until then, because its enclosing effect may be retried.
 * @param readAgain serves an adapter that asks for one result twice
 */
export function droppedAfterUse(
  records: readonly SizedRecord[],
  room: ReplayRoom,
  readAgain: (subject: string) => Promise<unknown>,
): EffectRecord[] {
  const held = new Map(records.map((one) => [one.subject, one]));
  const nested = new Map<string, string[]>();
  for (const { name, origin, subject } of records)
    if (origin?.within !== undefined)
      nested.getOrInsert(origin.within + readPart(name).suffix, []).push(subject);
  const drop = (subject: string): void => {
    const record = held.get(subject);
    if (record === undefined) return;
    held.delete(subject);
    room.shrink(record.bytes);
    for (const inner of nested.get(record.name) ?? []) drop(inner);
  };
  return records.map(({ name, origin, subject }) => ({
    name,
    origin,
    value: () => held.get(subject)!.value(),
    consume() {
      const record = held.get(subject);
      if (record === undefined) return readAgain(subject);
      const value = record.value();
      if (origin?.within === undefined) drop(subject);
      return value;
    },
  }));
}
