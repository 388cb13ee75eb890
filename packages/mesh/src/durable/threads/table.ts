import { MeshError, decodePayload, encodePayload, type ThreadState } from "@plexus/core";
import { lastComplete, readParts, writeParts } from "../../data/partitions/parted-record.ts";
import type { PartitionLog } from "../../data/partitions/partition-log.ts";
import {
  TABLE,
  partsOf,
  readThreadMessage,
  recordsSuffix,
  isFence,
  isFinal,
  type ThreadMessage,
} from "./record.ts";
import { nextBatch } from "../../transport/jetstream/subject-source.ts";
import { singleFlight } from "../../base/single-flight.ts";

/** A thread and when it is due: now (0), at a time (ms since the epoch), or only on outside input (`Infinity`). */
type Entry = readonly [thread: string, due: number];

const DUE = { busy: 0, waiting: Infinity } as const;
const MAX_TAIL = 1_000; // store the table again after this many messages, which the next owner would have to read
const MAX_TAIL_BYTES = 4 * 1024 * 1024; // or after this many bytes
const MAX_PASSED = 10_000; // also store the thread index after this many messages of all partitions, which a read must skip
const LONG_READ = 500; // a new owner that had to scan this many messages stores the index of unfinished threads at once
/** A partition that has been quiet for this many ticks stores its table after a few messages, which each new inbox would have to read. */
const [QUIET_TICKS, QUIET_TAIL] = [10, 8];
const BATCH = 1_024;

/**
 * An index of a partition's unfinished threads, derived from the records. It is stored periodically so that the next owner need not read
 * all records: a takeover's cost then depends on the unfinished threads, and not on all threads ever.
 */
export class ThreadTable {
  readonly #log: PartitionLog;
  readonly #open = new Map<string, number>();
  /** The threads that this process has been told to resume, or is already executing. */
  readonly #taken = new Set<string>();
  /** A lower bound for the time at which the next sleeping thread is due. */
  #nextMs = Infinity;
  /** The sequence of the last message that the thread index includes. `#since` is that sequence when the index was last stored. */
  #upTo = 0;
  #since = 0;
  #written = 0;
  #tail = 0;
  #tailBytes = 0;
  #quietTicks = 0;
  #writtenByHost = 0;
  readonly #writeNow = singleFlight(() => this.#write());

  constructor(log: PartitionLog) {
    this.#log = log;
  }

  /** The number of unfinished threads. */
  get size(): number {
    return this.#open.size;
  }

  /** Loads the stored index of unfinished threads, and the records after it. Call once earlier owners are fenced out of the log. */
  async load(): Promise<void> {
    const last = await this.#log.last(TABLE);
    const table = await readParts<number>(this.#log.source(TABLE), last);
    this.#written = lastComplete(last);
    this.#upTo = table?.meta ?? 0;
    this.#since = this.#upTo;
    const bytes = table === undefined ? undefined : Buffer.concat(table.parts);
    const entries = (bytes === undefined ? [] : decodePayload(bytes)) as Entry[];
    for (const [thread, due] of entries) this.#open.set(thread, due);
    await this.#readTail();
    this.#nextMs = -Infinity;
    // After a long read, store the table at once. Otherwise each successive owner would repeat the read, and could lose its lease.
    const read = this.#log.fence - this.#since;
    this.#upTo = this.#log.fence;
    if (read >= Math.max(LONG_READ, this.#open.size)) void this.#writeNow().catch(() => undefined);
  }

  /** Takes up to `most` threads that are busy or whose timer has expired, and that have not been taken before. */
  takeDue(nowMs: number, most: number): string[] {
    if (!this.mayBeDue(nowMs) || most <= 0) return [];
    const due: string[] = [];
    this.#nextMs = Infinity;
    for (const [thread, at] of this.#open) {
      if (this.#taken.has(thread)) continue;
      if (at <= nowMs) {
        if (due.length === most) {
          this.#nextMs = -Infinity; // more threads are due
          break;
        }
        due.push(thread);
        this.#taken.add(thread);
      } else this.#nextMs = Math.min(this.#nextMs, at);
    }
    return due;
  }

  /** False if no thread is due. It is cheap enough for every tick of an idle partition. */
  mayBeDue(nowMs: number): boolean {
    return nowMs >= this.#nextMs;
  }

  /** Returns when the thread is due, in ms since the epoch: 0 for now, or `Infinity` if it is not scheduled. */
  dueAt(thread: string): number {
    return this.#open.get(thread) ?? Infinity;
  }

  /** Makes a thread that `takeDue` has returned eligible for resuming again. */
  untake(thread: string): void {
    this.#taken.delete(thread);
    this.#nextMs = -Infinity;
  }

  /** Removes the thread whose records have this subject token. */
  drop(place: string): void {
    for (const thread of this.#open.keys()) {
      if (recordsSuffix(thread) !== place) continue;
      this.#open.delete(thread);
      this.#taken.delete(thread);
      this.#tail++;
    }
  }

  /** Updates the table after this process has stored a message of the thread. */
  note(thread: string, state: ThreadState, sequence: number, bytes: number): void {
    if (state === "busy") this.#taken.add(thread);
    else this.#taken.delete(thread);
    this.#set(thread, state, sequence, bytes);
    // Store the table only if that saves the next owner more reading than the table itself costs.
    const { size } = this.#open;
    const isLong =
      this.#tail >= Math.max(MAX_TAIL, size) ||
      this.#tailBytes >= MAX_TAIL_BYTES ||
      sequence - this.#since >= Math.max(MAX_PASSED, size);
    if (isLong) void this.write().catch(() => undefined); // after a failure, a later write catches up
  }

  /** Called every 100 ms while the partition is open. A tick in which the host has written to any partition does not count as quiet. */
  tick(writtenByHost: number): void {
    if (writtenByHost !== this.#writtenByHost) return void (this.#writtenByHost = writtenByHost);
    if (++this.#quietTicks === QUIET_TICKS && this.#tail >= Math.max(QUIET_TAIL, this.size))
      void this.write().catch(() => undefined);
  }

  /** Stores the table if it has changed. */
  write(): Promise<void> {
    return this.#tail === 0 ? Promise.resolve() : this.#writeNow();
  }

  async #write(): Promise<void> {
    const parts = partsOf(encodePayload([...this.#open]), this.#log.maxPayload);
    const upTo = this.#upTo;
    this.#tail = 0;
    this.#tailBytes = 0;
    this.#since = upTo;
    this.#written = await writeParts(this.#log, TABLE, this.#written, upTo, parts);
  }

  async #readTail(): Promise<void> {
    const source = this.#log.source("*");
    const { fence } = this.#log;
    for (let next = this.#upTo + 1; next <= fence;) {
      for (const message of await nextBatch(source, next, BATCH, fenceGone)) {
        next = message.sequence + 1;
        this.#since ||= message.sequence; // there was no table yet
        if (message.sequence >= fence) break;
        const read = isFence(message.subject) ? undefined : readThreadMessage(message);
        if (read !== undefined) this.#take(read, message.sequence, message.data.length);
      }
    }
  }

  #set(thread: string, state: ThreadState, sequence: number, bytes: number): void {
    this.#upTo = sequence;
    this.#tail++;
    this.#tailBytes += bytes;
    this.#quietTicks = 0;
    if (isFinal(state)) {
      this.#open.delete(thread);
      return;
    }
    const due = typeof state === "string" ? DUE[state] : state.until;
    this.#open.set(thread, due);
    this.#nextMs = Math.min(this.#nextMs, due);
  }

  #take({ thread, end, state }: ThreadMessage, sequence: number, bytes: number): void {
    if (end === 0) this.#upTo = sequence;
    else this.#set(thread, state, sequence, bytes);
  }
}

/** The error for an owner whose fencing record is missing from the log. The owner then writes a new one. */
function fenceGone(): MeshError {
  return new MeshError("CONFLICT", "A process has deleted the fence.");
}
