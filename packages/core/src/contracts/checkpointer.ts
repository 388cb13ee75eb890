import type { DelayedCommands } from "./delayed-commands.ts";
import type { ThreadHandover } from "./thread-handover.ts";

/**
 * Storage for workflow runs. Each thread is a log of small records with one owner at a time, plus snapshots from which a read can start.
 * The engine decides what the records contain. The checkpointer keeps their order, their boundaries and each thread's ownership.
 */
export interface Checkpointer {
  /** Identifies the checkpointer's mesh connection, which records the spans of its runs. */
  readonly client?: string;
  /** @internal The partitions whose threads this process executes now, if the store has partitions. */
  readonly ownedPartitions?: number[];
  /**
   * Makes the caller the thread's owner under a fenced lease, so that the previous owner can no longer write. Rejects with `CONFLICT` while
   * another owner is alive. A caller that owned the thread before may pass its last known `revision` to save a read.
   */
  own(
    thread: string,
    options?: { readonly signal?: AbortSignal; readonly revision?: string | undefined },
  ): Promise<OwnedThread>;
  /** Reads a thread's snapshot and records. The result is empty for an unknown thread. */
  read(thread: string, range?: ReadRange): Promise<StoredThread>;
  /** Names of all threads. */
  list(): AsyncIterable<string>;
  /** Lists the threads with unfinished runs, if the checkpointer can tell them apart. Stops early when `until` fires. */
  underWay?(until: AbortSignal): AsyncIterable<string>;
  /** True if the checkpointer wakes sleeping threads when they are due, even if their last owner is gone. */
  readonly wakes?: boolean;
  /** The current size limit of a record or of a snapshot part, in bytes. Default: {@link MAX_PART_BYTES}. */
  readonly maxPartBytes?: number;
}

/** Selects the part of a thread to read. */
export interface ReadRange {
  /** The last position to read. Default: the end of the thread. */
  readonly upTo?: number;
  /** Read from the very first record instead of from a snapshot. Default false. */
  readonly whole?: boolean;
  /** Use only a snapshot from before this position, so that the records up to it are returned. Default: the newest snapshot in range. */
  readonly behind?: number;
}

/** The stored snapshot and records of a thread. */
export interface StoredThread {
  /** The newest snapshot in range. With `whole`, only a snapshot that precedes all records (that of a fork). */
  readonly snapshot: StoredSnapshot | undefined;
  /** The records after the snapshot, in order. */
  readonly records: readonly StoredRecord[];
}

export interface StoredSnapshot {
  /** The position of the last record that the snapshot covers. 0 means before the first record. */
  readonly position: number;
  readonly parts: readonly Uint8Array[];
}

export interface StoredRecord {
  /** The record's sequence number in its thread, which rises by one with every record. */
  readonly position: number;
  readonly bytes: Uint8Array;
}

/**
 * The status of a thread. `busy`: the owner is executing it, and the next owner would continue. `waiting`: the thread waits for input.
 * `over`, `failed`, `canceled`: nothing is running. `until`: the thread sleeps until this time, in ms since the epoch.
 */
export type ThreadState =
  | "busy"
  | "waiting"
  | "over"
  | "failed"
  | "canceled"
  | { readonly until: number };

/** The owner's handle on a thread. Disposing it waits for pending writes, and then releases the thread. */
export interface OwnedThread extends AsyncDisposable {
  /** Fires when the ownership is lost. */
  readonly signal: AbortSignal;
  /** Position of the last record. */
  readonly position: number;
  /** @internal A version tag of the thread that changes with each append. Absent for a forgettable thread, which must not be cached. */
  readonly revision?: string | undefined;
  /** Present if threads move between processes while they are executed. */
  readonly handover?: ThreadHandover;
  /**
   * Appends records of at most `maxPartBytes` each, atomically, and resolves when they are stored. Rejects with `FENCED` if the thread has
   * been released or has another owner, whose records then prevail. `state` is the thread's status after these records. `overview` is a
   * short text that describes the thread in lists, and which a checkpointer may drop.
   */
  append(records: readonly Uint8Array[], state?: ThreadState, overview?: string): Promise<void>;
  /** Stores the state after the record at `position`, in parts of at most `maxPartBytes`. Rejects with `FENCED`, too. */
  snapshot(position: number, parts: readonly Uint8Array[]): Promise<void>;
  /** @internal Adds the thread to a group, whose threads can be listed without reading the others. Rejects with `FENCED`, too. */
  fileUnder?(group: string): Promise<void>;
  /** @internal Reports the stored size of the state that this process holds, for its memory budget. */
  resize?(bytes: number): void;
  /** @internal Encrypts all later records as if the contract were forgettable. The next append first files the thread under `group`. */
  encrypt?(group?: string): void;
  /**
   * @internal Deletes everything stored before the append that holds the record at `position`. That record must be the first of its append,
   * and a read must be able to start from it. Rejects with `FENCED`, too.
   */
  eraseBefore?(position: number): Promise<void>;
  /** @internal */
  readonly delayed?: DelayedCommands;
}

/** The default size limit of a record or of a snapshot part, in bytes. It fits a broker with default settings. */
export const MAX_PART_BYTES = 512 * 1024;
