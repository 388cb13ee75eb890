import { randomInt } from "node:crypto";
import { isMeshError, type RepeatCause } from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { isSameExecutor, type Executor } from "../../data/partitions/local-work.ts";
import type { PartitionLog } from "../../data/partitions/partition-log.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import {
  encodeThreadMessage,
  handoverSuffix,
  maxPartBytes,
  offersSuffix,
  readThreadMessage,
  recordsSuffix,
  type ThreadMessage,
} from "./record.ts";

/** A thread message with its stream sequence. */
export interface SideMessage extends ThreadMessage {
  readonly sequence: number;
}

/**
 * The subjects of a thread that a former owner may still write, which no fence guards. The owner copies those writes into the
 * thread's records. Until then, readers find the writes here (`uncopied-writes.ts`).
 */
export class SideLog {
  readonly #services: EntityServices;
  readonly #journal: PartitionLog;
  readonly #thread: string;
  readonly #until: AbortSignal;

  /** @param until aborts retries while the broker is unreachable */
  constructor(services: EntityServices, journal: PartitionLog, thread: string, until: AbortSignal) {
    this.#services = services;
    this.#journal = journal;
    this.#thread = thread;
    this.#until = until;
  }

  /** Reads the last message of the thread's own records. */
  lastRecord(): Promise<SideMessage | undefined> {
    return this.#last(recordsSuffix(this.#thread));
  }

  /** Reads the last message in the log where former owners write while they finish a step of the thread. */
  last(): Promise<SideMessage | undefined> {
    return this.#last(handoverSuffix(this.#thread));
  }

  /** Yields the messages after a sequence from the log where former owners write while they finish a step of the thread. */
  after(sequence: number): AsyncGenerator<SideMessage> {
    return this.#after(handoverSuffix(this.#thread), sequence);
  }

  /** Appends a message if `tail` is still the last sequence. Resolves with the new sequence, or undefined on a conflict. */
  async append(message: ThreadMessage, tail: number): Promise<number | undefined> {
    const { js, store } = this.#services;
    const subject = this.#journal.subject(handoverSuffix(this.#thread));
    const bytes = encodeThreadMessage(message);
    try {
      return await this.#ask(() =>
        js.publish(subject, bytes, { expect: { sequence: tail, subject } }),
      );
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
    }
    // The conflict may be with an earlier attempt of this write, whose ack was lost.
    const next = await this.#ask(() => js.next(store.journal, subject, tail + 1));
    return next && Buffer.compare(next.data, bytes) === 0 ? next.sequence : undefined;
  }

  /** Stores a message that bars this former owner from writing to the thread. Returns false if `tail` is no longer the last sequence. */
  async close(executor: Executor, why: RepeatCause | "left", tail: number): Promise<boolean> {
    return (await this.append({ ...this.#blank, executor, closed: why }, tail)) !== undefined;
  }

  /** Stores a late effect result for the owner, in several messages if needed. They share a random `base`, and `end` is their count. */
  async offer(result: Uint8Array, encrypted: boolean): Promise<void> {
    const subject = this.#journal.subject(offersSuffix(this.#thread));
    const most = maxPartBytes(this.#journal.maxPayload);
    const end = Math.ceil(result.length / most);
    const about = { ...this.#blank, base: randomInt(2 ** 47), end, encrypted };
    for (let index = 0; index < end; index++) {
      const records = [result.subarray(index * most, (index + 1) * most)];
      const bytes = encodeThreadMessage({ ...about, index, records });
      await this.#ask(() => this.#services.js.publish(subject, bytes));
    }
  }

  offersAfter(sequence: number): AsyncGenerator<SideMessage> {
    return this.#after(offersSuffix(this.#thread), sequence);
  }

  get #blank(): ThreadMessage {
    return { thread: this.#thread, base: 0, index: 0, end: 0, state: "busy", records: [] };
  }

  async #last(place: string): Promise<SideMessage | undefined> {
    const { js, store } = this.#services;
    const found = await this.#ask(() => js.last(store.journal, this.#journal.subject(place)));
    return found && read(found);
  }

  /** Reads from the stream's leader, because these messages are few and a replica may lack the last one. */
  async *#after(place: string, sequence: number): AsyncGenerator<SideMessage> {
    const { js, store } = this.#services;
    const subject = this.#journal.subject(place);
    for (let last = sequence; ;) {
      const from = last + 1;
      const found = await this.#ask(() => js.next(store.journal, subject, from));
      if (found === undefined) return;
      last = found.sequence;
      yield read(found);
    }
  }

  async #ask<T>(request: () => Promise<T>): Promise<T> {
    this.#until.throwIfAborted();
    try {
      return await this.#services.retryUntilDecided(request, {
        unneeded: () => this.#until.aborted,
      });
    } catch (error) {
      this.#until.throwIfAborted();
      throw error;
    }
  }
}

/** Whether the message bars the former owner `executor` from writing any more to the thread. */
export function closes(message: ThreadMessage | undefined, executor: Executor): boolean {
  return message?.closed !== undefined && isSameExecutor(message.executor, executor);
}

function read(message: StoredMessage): SideMessage {
  return { ...readThreadMessage(message), sequence: message.sequence };
}
