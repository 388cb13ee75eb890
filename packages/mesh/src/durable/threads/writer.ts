import { revisionOf } from "./revision.ts";
import {
  MeshError,
  encodePayload,
  type DelayedCommands,
  type OwnedThread,
  type RepeatCause,
  type ThreadState,
} from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { lastComplete, writeParts } from "../../data/partitions/parted-record.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { isMoved, moved } from "../../data/partitions/partition-log.ts";
import {
  encodeThreadMessage,
  executorOf,
  fitsBeside,
  groupSuffix,
  groupRecords,
  maxPartBytes,
  positionOf,
  readThreadMessage,
  recordsSuffix,
  snapshotsSuffix,
  type ThreadMessage,
} from "./record.ts";
import type { ThreadRooms } from "./thread-rooms.ts";
import { eraseBefore } from "./erasure.ts";
import type { SnapshotMeta } from "./reader.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import { ExecutionRight, type RightHolder } from "./execution-right.ts";

/** The last record message and the last snapshot message of a thread. */
export type LastMessages = readonly [StoredMessage | undefined, StoredMessage | undefined];

/** The parts of a partition that a `ThreadWriter` uses. */
export interface WriterContext extends HostedPartition {
  /** The reason for lost work that the next owner is told if this process now releases a thread in the middle of a step. */
  readonly cause: RepeatCause;
  /** Called when a write of the thread has been stored, with the thread's new state. */
  noted(thread: string, state: ThreadState, sequence: number, bytes: number): void;
  /** Called when a write has failed. Gives up the partition if the error shows that another process owns it. */
  lost(error: unknown): void;
  returned(writer: ThreadWriter): void;
  readonly rooms: ThreadRooms;
  readonly delayed: DelayedCommands;
}

/** The memory budget learns only of larger changes of a thread's size, so that a small step costs nothing. */
const RESIZE_BYTES = 16 * 1024;

/** Writes the records and snapshots of a thread that this process is executing. */
export class ThreadWriter implements OwnedThread, RightHolder {
  readonly thread: string;
  readonly handover: ExecutionRight;
  readonly #partition: WriterContext;
  readonly #lost = new AbortController();
  /** The thread's last record and snapshot messages, cached until this writer's first write. */
  last: LastMessages | undefined;
  encrypts: boolean;
  /** False if the last append left the thread ended or waiting. */
  busy = true;
  #position: number;
  /** The stream sequence of the thread's last record message. */
  #sequence: number;
  #snapshot: number;
  /** The end position and stream sequence of each write since the last snapshot. */
  #marks: { readonly end: number; readonly sequence: number }[];
  /** Resolves when all pending writes are stored or have failed. */
  #writing: Promise<unknown> = Promise.resolve();
  #countedBytes = -Infinity;
  #returned: Promise<void> | undefined;
  /** True if the thread's last record names this process as its executor. */
  #named = false;
  #movable: PromiseWithResolvers<void> | undefined;
  /** The name of the group of threads that the next append adds this thread to, for listing by group. */
  #group: string | undefined;

  constructor(
    partition: WriterContext,
    thread: string,
    last: LastMessages,
    encrypts: boolean,
    interrupted: RepeatCause | undefined,
    /** The sequence of the last snapshot, if it is known without reading the snapshot's message. */
    knownSnapshot?: number,
  ) {
    this.encrypts = encrypts;
    this.handover = new ExecutionRight(partition, this, interrupted);
    const [record, snapshot] = last;
    this.last = knownSnapshot === undefined ? last : undefined;
    this.#partition = partition;
    this.thread = thread;
    this.#position = positionOf(record && readThreadMessage(record));
    this.#snapshot = knownSnapshot ?? lastComplete(snapshot);
    this.#sequence = record?.sequence ?? 0;
    this.#marks = [{ end: this.#position, sequence: this.#sequence }];
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  get delayed(): DelayedCommands {
    return this.#partition.delayed;
  }

  get position(): number {
    return this.#position;
  }

  get revision(): string | undefined {
    return this.encrypts ? undefined : revisionOf(this.#position, this.#sequence, this.#snapshot);
  }

  /** Once the release of the thread has begun, a promise for its completion. */
  get returned(): Promise<void> | undefined {
    return this.#returned;
  }

  /** Resolves when the partition can move safely: a record names this process as executor, or the thread has been released. */
  async movable(): Promise<void> {
    if (!this.#named) await (this.#movable ??= Promise.withResolvers()).promise;
  }

  /** Throws a "moved" error if this is a former owner whose thread is no longer busy. The new owner takes all further commands. */
  assertAcceptsCommands(): void {
    if (this.busy || !this.handover.isFormerOwner) return;
    // The new owner is waiting for this process, which may itself be waiting for a handler that ignores its signal.
    if (this.#returned === undefined) this.handover.look();
    throw moved(this.#partition);
  }

  /** Resolves when all pending writes are stored or have failed. */
  get written(): Promise<unknown> {
    return this.#writing;
  }

  append(
    records: readonly Uint8Array[],
    state: ThreadState = "busy",
    overview?: string,
  ): Promise<void> {
    return this.#begin(() => this.#append(records, state, overview));
  }

  snapshot(position: number, parts: readonly Uint8Array[]): Promise<void> {
    // A former owner skips the snapshot, which is safe because the records are the source of truth.
    return this.#begin(() =>
      this.#snapshotAt(position, parts).catch((error: unknown) => {
        if (!isMoved(error) || !this.handover.isFormerOwner) throw error;
      }),
    );
  }

  resize(bytes: number): void {
    if (Math.abs(bytes - this.#countedBytes) < RESIZE_BYTES) return;
    this.#countedBytes = bytes;
    if (!this.#returned && !this.signal.aborted) this.#partition.rooms.resize(this.thread, bytes);
  }

  fileUnder(group: string): Promise<void> {
    return this.#begin(async () => {
      const { last } = this;
      const place = groupSuffix(group, this.thread);
      await this.#write(() => this.#partition.journal.write(place, encodePayload(null)));
      this.last = last; // the records are unchanged, so the cache stays valid
    });
  }

  encrypt(group?: string): void {
    this.encrypts = true;
    this.#group ??= group;
  }

  eraseBefore(position: number): Promise<void> {
    return this.#begin(async () => {
      if (this.handover.isFormerOwner) throw moved(this.#partition);
      await this.#write(() => eraseBefore(this.#partition.journal, this.thread, position));
    });
  }

  /** Aborts the writer, because another process has taken the thread or the thread was forgotten. */
  lose(reason: MeshError): void {
    void this.handover.end(undefined);
    this.#lost.abort(reason);
  }

  /**
   * Releases the thread after pending writes are stored, so that its next owner starts after them. If another process already owns the
   * partition, the fence guarantees that order instead.
   */
  [Symbol.asyncDispose](): Promise<void> {
    const written = this.signal.aborted ? Promise.resolve() : this.#writing;
    return (this.#returned ??= written.then(() => this.#giveBack()));
  }

  async #giveBack(): Promise<void> {
    const isAwaited = (this.#named || this.handover.isFormerOwner) && !this.signal.aborted;
    const ending = this.handover.end(isAwaited ? this.#partition.cause : undefined);
    if (ending !== undefined) await ending;
    this.#partition.returned(this);
    this.#movable?.resolve();
  }

  async #begin(write: () => Promise<void>): Promise<void> {
    if (this.signal.aborted) throw this.signal.reason;
    if (this.#returned !== undefined) {
      throw new MeshError("FENCED", `Thread ${this.thread} has been given back.`);
    }
    const written = write();
    const earlier = this.#writing;
    const settled = (): Promise<unknown> => earlier;
    this.#writing = written.then(settled, settled);
    await written;
  }

  async #append(
    records: readonly Uint8Array[],
    state: ThreadState,
    overview?: string,
  ): Promise<void> {
    if (records.length === 0) return;
    this.busy = state === "busy";
    const { thread } = this;
    const base = this.#position;
    const { maxPayload } = this.#partition.journal;
    const groups = groupRecords(records, maxPayload);
    const key = this.encrypts ? await this.#key() : undefined;
    const messages = groups.map((group, index): ThreadMessage => {
      const end = index === groups.length - 1 ? base + records.length : 0;
      const overviews =
        end > 0 && overview && fitsBeside(group, overview, maxPayload) ? [overview] : [];
      const kept = key ? [group, ...overviews].map((one) => key.encryptValue(one)) : group;
      const clear = key ? undefined : overviews[0];
      return {
        thread,
        base,
        index,
        end,
        state,
        records: kept,
        encrypted: key !== undefined,
        overview: clear,
      };
    });
    try {
      if (!this.handover.isFormerOwner) return await this.#store(messages);
    } catch (error) {
      if (!isMoved(error) || !this.handover.isFormerOwner || this.signal.aborted) throw error;
    }
    await this.handover.append(messages);
    this.#position += records.length;
  }

  /** Stores a write in the thread's own records, as the partition's owner. */
  async #store(messages: readonly ThreadMessage[]): Promise<void> {
    const { journal } = this.#partition;
    if (this.#group !== undefined) {
      const place = groupSuffix(this.#group, this.thread);
      await this.#write(() => journal.write(place, encodePayload(null)));
      this.#group = undefined;
    }
    let bytes = 0;
    for (const message of messages) {
      const executor = executorOf(message, this.handover.executor);
      const encoded = encodeThreadMessage({ ...message, executor, previous: this.#sequence });
      this.#sequence = await this.#write(() => journal.write(recordsSuffix(this.thread), encoded));
      this.#named = executor !== undefined;
      bytes += encoded.length;
    }
    const { end, state } = messages.at(-1)!;
    this.#position = end;
    this.#marks.push({ end, sequence: this.#sequence });
    this.#partition.noted(this.thread, state, this.#sequence, bytes);
    if (this.#named) this.#movable?.resolve();
  }

  async #snapshotAt(position: number, parts: readonly Uint8Array[]): Promise<void> {
    const most = maxPartBytes(this.#partition.journal.maxPayload);
    if (parts.some(({ length }) => length > most)) {
      throw new MeshError("MESSAGE_TOO_LARGE", `A part of a snapshot has more than ${most} bytes.`);
    }
    if (this.handover.isFormerOwner) return;
    const key = this.encrypts ? await this.#key() : undefined;
    const mark = this.#marks.findLastIndex(({ end }) => end <= position);
    const after = this.#marks[mark]?.sequence ?? 0;
    const meta: SnapshotMeta = key ? [position, after, true] : [position, after];
    const stored = key ? parts.map((part) => key.encrypt(part)) : parts;
    const place = snapshotsSuffix(this.thread);
    this.#snapshot = await this.#write(() =>
      writeParts(this.#partition.journal, place, this.#snapshot, meta, stored),
    );
    this.#marks = this.#marks.slice(Math.max(0, mark));
  }

  #key(): Promise<PersonalKey> {
    return this.#write(() =>
      this.#partition.journal.personalKey("ensure", recordsSuffix(this.thread)),
    );
  }

  async #write<T>(write: () => Promise<T>): Promise<T> {
    if (this.signal.aborted) throw this.signal.reason;
    this.last = undefined;
    try {
      return await write();
    } catch (error) {
      this.#partition.lost(error);
      throw error;
    }
  }
}
