import {
  MAX_PART_BYTES,
  MeshError,
  isMeshError,
  type Checkpointer,
  type OwnedThread,
  type StoredThread,
  type ThreadHandover,
  type ThreadState,
} from "@plexus/core";
import type { ThreadEvent } from "../model/event.ts";
import { encodeEvent, recordEvent } from "../storage/record.ts";
import type { ThreadCopy } from "./thread-copy.ts";

/**
 * When a run's events are stored.
 * - `sync`: before the run acts on them.
 * - `async`: in the background, while the run continues. After a crash, work that was not stored yet is repeated.
 * - `exit`: when the run ends or begins to wait.
 */
export type DurabilityMode = "sync" | "async" | "exit";

const MIN_SNAPSHOT_BYTES = 128 * 1024;
/** The fixed cost of reading one record, in bytes. It matters for threads with many short runs, whose records are stored singly. */
const RECORD_BYTES = 4 * 1024;
/** Backpressure: a run waits for its checkpointer when more than this is not stored yet. */
const MAX_AHEAD_BYTES = 8 * 1024 * 1024;
const MAX_COPY_BYTES = 8 * 1024 * 1024;

/** The failure of a closed log, which has released its thread: callers must ask the next owner. The error is created lazily. */
const CLOSED = {
  get error() {
    return new MeshError("FENCED", "The run is not recorded any more.");
  },
};

/** The cost of reading a thread, in bytes: its last snapshot, and the records after that snapshot. */
export interface LogWeight {
  readonly snapshot: number;
  readonly records: number;
}

function weightOf({ snapshot, records }: StoredThread): LogWeight {
  return {
    snapshot: sizeOf(snapshot?.parts ?? []),
    records: sizeOf(records.map(({ bytes }) => bytes)) + records.length * RECORD_BYTES,
  };
}

/** Acquires a thread, and calls `open` to read it and to make its log. Releases the thread again if `open` fails. */
export async function acquireThread<T>(
  store: Checkpointer,
  name: string,
  options: Parameters<Checkpointer["own"]>[1],
  open: (thread: OwnedThread) => Promise<T>,
): Promise<T> {
  const thread = await store.own(name, options);
  try {
    return await open(thread);
  } catch (error) {
    await thread[Symbol.asyncDispose]();
    throw error;
  }
}

/** Writes the events of runs, or the entries of a conversation, to an owned thread. One write is in flight at a time, and events added meanwhile form the next batch. */
export class RunLog {
  readonly thread: OwnedThread;
  /** Undefined if no copy was given, or the thread has grown too large for one. */
  copy: ThreadCopy | undefined;
  /** Called before each write that leaves the thread failed. That write waits for the returned promise. */
  beforeFailure: (() => Promise<void> | undefined) | undefined;
  readonly #mode: DurabilityMode;
  readonly #now: () => number;
  readonly #maxPartBytes: number;
  #waiting: Uint8Array[] = [];
  #ahead = 0;
  #isDue = false;
  #isBatching = false;
  #writing: Promise<void> | undefined;
  #snapshotting: Promise<void> | undefined;
  #position: number;
  /**
   * `#since` is the size of the records since the last snapshot (for records from before this log, their read cost), in bytes. `#last` is
   * the size of that snapshot or, after a failed snapshot, the value of `#since` at which to try again.
   */
  #since = 0;
  #last = 0;
  /** The size of the last snapshot and of all later records, which stands for the memory of the state. */
  #size = 0;
  #failure: { readonly error: unknown } | undefined;
  readonly #preface: Uint8Array[];
  #stateOf: () => ThreadState = () => "busy";
  #overviewOf: (() => string | undefined) | undefined;

  /**
   * `preface` is written before the first event, and only if there is one. `stored` is the thread as it was read, or its read cost.
   * `maxPartBytes` is the checkpointer's limit for one record.
   */
  constructor(
    thread: OwnedThread,
    options: {
      readonly mode: DurabilityMode;
      readonly now: () => number;
      readonly preface?: ThreadEvent | undefined;
      readonly stored: StoredThread | { readonly weight: LogWeight };
      readonly maxPartBytes?: number | undefined;
      /** False disables snapshots, because the state in memory is incomplete and must not be stored. */
      readonly snapshots?: boolean;
      /** Gets each added record and each stored snapshot. */
      readonly copy?: ThreadCopy | undefined;
    },
  ) {
    const { mode, now, preface, stored, maxPartBytes = MAX_PART_BYTES } = options;
    this.thread = thread;
    this.copy = options.copy;
    this.#mode = mode;
    this.#now = now;
    this.#maxPartBytes = maxPartBytes;
    this.#position = thread.position;
    this.#preface = preface ? encodeEvent(preface, now(), maxPartBytes) : [];
    const { records, snapshot } = "weight" in stored ? stored.weight : weightOf(stored);
    this.#since = records;
    this.#last = options.snapshots === false ? Infinity : snapshot;
    this.#resize(snapshot + records);
  }

  /** The cost in bytes of reading the thread, including all added records. A later log of the same thread can start from this value. */
  get weight(): LogWeight {
    return { snapshot: this.#last, records: this.#since };
  }

  /** The position that the last added record will have once it is written. */
  get position(): number {
    return this.#position;
  }

  /** Returns an event's records, the event as a reader will decode it, and the time in the records. Throws `UNENCODABLE`. */
  encode<E>(event: E): ReturnType<typeof recordEvent<E>> {
    return recordEvent(event, this.#now(), this.#maxPartBytes);
  }

  get handover(): ThreadHandover | undefined {
    return this.thread.handover;
  }

  /** Starts writing the added records, whatever the durability mode. */
  flush(): void {
    this.#write();
  }

  /** Sets the callbacks that give each write the thread's latest state and its overview for thread listings. */
  follow(stateOf: () => ThreadState, overviewOf?: () => string | undefined): void {
    this.#stateOf = stateOf;
    this.#overviewOf = overviewOf;
  }

  add(records: readonly Uint8Array[]): void {
    const all = this.#preface.length > 0 ? [...this.#preface.splice(0), ...records] : records;
    for (const record of all) {
      this.#waiting.push(record);
      this.#ahead += record.length;
      this.#since += record.length;
    }
    this.#position += all.length;
    this.copy?.add(all);
    this.#resize(this.#size + sizeOf(all));
    if (this.#mode === "sync") this.#write();
    else if (this.#mode === "async" && !this.#isDue) {
      this.#isDue = true;
      void Promise.resolve().then(() => process.nextTick(() => this.#writeDue()));
    }
  }

  /** Stores all records that `work` adds in one write, so that a crash keeps all of them or none. */
  batch(work: () => void): void {
    this.#isBatching = true;
    try {
      work();
    } finally {
      this.#isBatching = false;
    }
    if (this.#mode === "sync") this.#write();
  }

  /** Whether an event with the whole state can be stored. False if the state in memory is incomplete or cannot be encoded. */
  takesState(event: ThreadEvent): boolean {
    try {
      return this.#last < Infinity && encodeEvent(event, 0, this.#maxPartBytes).length > 0;
    } catch {
      return false;
    }
  }

  /** Runs after the pending microtasks and before the next event loop phase, so that steps without I/O share one write. */
  #writeDue(): void {
    this.#isDue = false;
    this.#write();
  }

  /** Whether the run must wait for {@link stored} before it continues. */
  get mustWait(): boolean {
    if (this.handover?.doubtful === true) return true;
    // Store at once after a crash: a node that kills its process immediately would otherwise never count toward the takeover limit.
    if (this.handover?.afterCrash === true) return true;
    return this.#mode === "sync" || (this.#mode === "async" && this.#ahead > MAX_AHEAD_BYTES);
  }

  /** Whether any added records are not stored yet. */
  get isBehind(): boolean {
    return this.#failure === undefined && this.thread.position < this.#position;
  }

  /** Resolves once all added records are stored and this process still owns the thread. Otherwise rejects, usually with `FENCED`. */
  async stored(): Promise<void> {
    const target = this.#position;
    do {
      this.#write();
      // Only one write is in flight at a time, so this may take several rounds.
      await this.#writing;
      this.#check();
    } while (this.thread.position < target);
    await this.#snapshotting;
    if (this.handover?.doubtful === true) await this.handover.confirm();
    this.#check();
  }

  #resize(bytes: number): void {
    this.#size = bytes;
    if (bytes > MAX_COPY_BYTES) this.copy = undefined;
    this.thread.resize?.(bytes);
  }

  #check(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /**
   * Stores a snapshot of the current state once the records since the last snapshot are larger than that snapshot. Snapshots thus never
   * cost more than records, and a reader reads at most twice the size of the state. Records from earlier runs count too, so that the next
   * run need not read them again. If a snapshot fails, the run continues, because the records are the source of truth.
   * @param snapshot encodes the state in parts of at most the given size
   * @param force stores a snapshot however few records were added, unless another snapshot is being stored
   */
  snapshotIfDue(snapshot: (maxPartBytes: number) => Uint8Array[], force = false): void {
    if (this.#snapshotting !== undefined) return;
    if (!force && this.#since < Math.max(MIN_SNAPSHOT_BYTES, this.#last)) return;
    const position = this.#position;
    let parts: Uint8Array[];
    try {
      parts = snapshot(this.#maxPartBytes);
    } catch {
      this.#postpone();
      return;
    }
    this.#since = 0;
    this.#last = sizeOf(parts);
    this.#resize(this.#last);
    this.#snapshotting = this.#snapshot(position, parts);
  }

  /** Drops the records that are still queued, and releases the thread once no write is in flight. */
  async close(): Promise<void> {
    this.#failure ??= CLOSED;
    this.#waiting = [];
    // The writes of a fenced thread need no wait, because the new owner's fence voids them.
    if (!this.thread.signal.aborted) {
      await this.#writing;
      await this.#snapshotting;
    }
    await this.thread[Symbol.asyncDispose]();
  }

  /** Backs off after a failed snapshot: doubles the amount of records that triggers the next try. */
  #postpone(): void {
    this.#last = 2 * Math.max(MIN_SNAPSHOT_BYTES, this.#last);
    this.#since = 0;
  }

  async #snapshot(position: number, parts: readonly Uint8Array[]): Promise<void> {
    try {
      while (this.thread.position < position && this.#failure === undefined) {
        this.#write();
        // Only one write is in flight at a time, so this may take several rounds.
        await this.#writing;
      }
      if (this.#failure !== undefined) return;
      await this.thread.snapshot(position, parts);
      this.copy?.snapshot(position, parts);
    } catch (error) {
      if (isMeshError(error, "FENCED")) this.#failure ??= { error };
      else this.#postpone();
    } finally {
      this.#snapshotting = undefined;
    }
  }

  #write(): void {
    if (this.#writing !== undefined || this.#waiting.length === 0) return;
    if (this.#failure !== undefined || this.#isBatching) return;
    const batch = this.#waiting;
    this.#waiting = [];
    this.#writing = this.#append(batch, this.#stateOf());
  }

  async #append(batch: readonly Uint8Array[], state: ThreadState): Promise<void> {
    try {
      const reporting = state === "failed" ? this.beforeFailure?.() : undefined;
      if (reporting !== undefined) {
        await reporting;
        this.thread.signal.throwIfAborted();
      }
      await this.thread.append(batch, state, this.#overviewOf?.());
      this.#ahead -= sizeOf(batch);
    } catch (error) {
      this.#failure ??= { error };
    }
    this.#writing = undefined;
    if (this.#mode !== "exit") this.#write();
  }
}

function sizeOf(parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0);
}
