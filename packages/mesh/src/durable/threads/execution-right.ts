import {
  fingerprint,
  settledWithin,
  oneAtATime,
  type MeshError,
  type Permit,
  type Repeat,
  type RepeatCause,
  type StoredWork,
  type ThreadHandover,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { isSameExecutor, type Executor, type SlowWork } from "../../data/partitions/local-work.ts";
import { moved } from "../../data/partitions/partition-log.ts";
import { noteRepeat } from "../../runtime/repeats.ts";
import { positionOf, recordsSuffix, type ThreadMessage } from "./record.ts";
import { SideLog, closes, type SideMessage } from "./side-log.ts";

/** The parts of a thread's writer that `ExecutionRight` uses to decide whether this process may still execute the thread. */
export interface RightHolder {
  readonly thread: string;
  /** The position of the thread's last record. */
  readonly position: number;
  readonly encrypts: boolean;
  lose(reason: MeshError): void;
}

/** The timeout for the message that releases a busy thread. Without that message, the next owner just treats the step as lost. */
const FAREWELL_MS = 2_000;
/** Twice the time for which a caller repeats a command whose host has died. */
const AFTER_CRASH_MS = 120_000;

/**
 * This process's right to execute a thread, which starts with owning the thread's partition. If the partition moves, the process continues
 * as a former owner: it writes to a side log until its step ends, or until the new owner declares it lost.
 */
export class ExecutionRight implements ThreadHandover, SlowWork {
  readonly executor: Executor;
  readonly interrupted: RepeatCause | undefined;
  offering: AbortSignal | undefined;
  progress = 0;
  /** True once the thread's partition has moved to another owner, so that this process only finishes its running step. */
  isFormerOwner = false;
  readonly #partition: HostedPartition;
  readonly #holder: RightHolder;
  #sideLog: SideLog | undefined;
  /** The sequence of the last message in the thread's log for former owners, or undefined if that log has not been read yet. */
  #tail: number | undefined;
  /** True once this former owner has stored a write that leaves the thread ended or waiting. No owner would look for a further write. */
  #isAtRest = false;
  readonly #inTurn = oneAtATime();
  /** Set once the thread is released cleanly: `left` if all its work is recorded, else why work was lost. The next owner is told this. */
  #left: RepeatCause | "left" | undefined;
  #onOffer: ((result: Uint8Array) => void) | undefined;
  #lastOffer = 0;
  /** The received chunks of incomplete effect results that a former owner is passing to this process, by the id of each result. */
  #parts: Map<number, Uint8Array[]> | undefined;

  constructor(
    partition: HostedPartition,
    holder: RightHolder,
    interrupted: RepeatCause | undefined,
  ) {
    this.#partition = partition;
    this.#holder = holder;
    this.interrupted = interrupted;
    this.executor = partition.host.work.add(this);
  }

  get doubtful(): boolean {
    return this.isFormerOwner || this.#partition.lapsed;
  }

  get afterCrash(): boolean {
    return nowMs() - this.#partition.host.formers.vanishedMs < AFTER_CRASH_MS;
  }

  async confirm(): Promise<void> {
    if (!this.isFormerOwner) await this.#partition.confirmed();
    // After a former owner's last write, skip the check: nothing more starts, and the new owner's copy would look like a takeover.
    if (this.isFormerOwner && !this.#isAtRest) await this.#inTurn(() => this.#check());
  }

  look(): void {
    // Ignore errors here, because the next write will fail in the same way.
    if (this.isFormerOwner) this.#inTurn(() => this.#check()).catch(() => undefined);
    this.#inTurn(() => this.#readOffers()).catch(() => undefined);
  }

  /** Stores one write in the thread's log for former owners. Rejects with `FENCED` if the thread was taken over, or is no longer busy. */
  append(messages: readonly ThreadMessage[]): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#isAtRest) throw this.#evict(undefined);
      if (this.#tail === undefined) await this.#check();
      for (const message of messages) {
        const { executor } = this;
        const sequence = await this.#side.append({ ...message, executor }, this.#tail!);
        if (sequence === undefined) throw this.#evict(await this.#side.lastRecord());
        this.#tail = sequence;
      }
      this.#isAtRest = messages.at(-1)!.state !== "busy";
      this.progress++;
    });
  }

  left(inherited: RepeatCause | undefined): void {
    this.#left = inherited ?? "left";
  }

  /**
   * Releases the thread.
   * @param cause why the step did not finish, unless {@link left} was called. Undefined if the next owner need not be told anything.
   */
  end(cause: RepeatCause | undefined): Promise<void> | undefined {
    const forget = (): void => this.#partition.host.work.delete(this.executor);
    if (cause === undefined) {
      forget();
      return undefined;
    }
    const closing = this.#inTurn(async () => {
      if (this.#tail === undefined) await this.#check();
      await this.#side.close(this.executor, this.#left ?? cause, this.#tail!);
    });
    return settledWithin(closing, FAREWELL_MS).then(forget);
  }

  get stops(): NonNullable<ThreadHandover["stops"]> {
    return this.#partition.host.services.runtime.halts;
  }

  repeats(repeat: Repeat): void {
    noteRepeat(this.#partition.host.services.runtime, this.#partition.entity, repeat);
  }

  withdrawQuestions(work: string | object, how: string): Promise<void> {
    const { host, entity: graph } = this.#partition;
    const id = typeof work === "string" ? work : { graph, thread: this.#holder.thread, ...work };
    return host.services.runtime.withdrawQuestions(fingerprint(id), how);
  }

  admit(work: Omit<StoredWork, "describe">): Permit {
    const { host, entity } = this.#partition;
    const describe = (): string => `thread ${this.#holder.thread} of ${entity}`;
    return host.services.runtime.quarantine.admit({ ...work, describe });
  }

  offer(result: Uint8Array): void {
    if (this.offering === undefined) return;
    this.#offer(result).catch((error: unknown) => {
      const { entity, log } = this.#partition;
      log.debug({ err: error, entity }, "a late result cannot be offered");
    });
  }

  takeOffers(listener: (result: Uint8Array) => void): Promise<void> {
    this.#onOffer = listener;
    return this.#inTurn(() => this.#readOffers());
  }

  async #offer(result: Uint8Array): Promise<void> {
    const { journal, host } = this.#partition;
    const { thread, encrypts } = this.#holder;
    const key = encrypts
      ? await journal.personalKey("getOrThrow", recordsSuffix(thread))
      : undefined;
    await this.#side.offer(key ? key.encrypt(result) : result, key !== undefined);
    const executor = (await this.#side.lastRecord())?.executor;
    if (executor) host.formers.nudge(executor);
  }

  async #readOffers(): Promise<void> {
    if (this.#onOffer === undefined) return;
    const place = recordsSuffix(this.#holder.thread);
    for await (const message of this.#side.offersAfter(this.#lastOffer)) {
      const { sequence, records, encrypted, base, index, end } = message;
      this.#lastOffer = sequence;
      const parts = (this.#parts ??= new Map()).get(base) ?? [];
      if (index === parts.length) parts.push(records[0]!); // otherwise this chunk of the effect's result is a duplicate
      this.#parts.set(base, parts);
      if (parts.length < end) continue;
      this.#parts.delete(base);
      const result = Buffer.concat(parts);
      const key = encrypted && (await this.#partition.journal.personalKey("getOrThrow", place));
      this.#onOffer(key ? key.decrypt(result) : result);
    }
  }

  /**
   * Rejects with `FENCED` if a new owner has closed this former owner's log, or has written its own records.
   * Reads that log before the records, because a later former owner's messages may follow the closing message.
   */
  async #check(): Promise<void> {
    const { position } = this.#holder;
    const last = await this.#side.last();
    const record = await this.#side.lastRecord();
    const isOwn = isSameExecutor(record?.executor, this.executor);
    // After the store has lost writes, records that this process builds on may be missing.
    const hasGap = this.#tail === undefined && positionOf(record) < position;
    if (closes(last, this.executor) || !isOwn || hasGap) throw this.#evict(record);
    this.#tail ??= last?.sequence ?? 0;
  }

  /** Stops executing a thread that was taken over. If its run is still busy, started effects may pass their results to the new owner. */
  #evict(record: SideMessage | undefined): MeshError {
    const reason = moved(this.#partition);
    if (record?.state === "busy") this.offering = this.#partition.host.closed;
    this.#holder.lose(reason);
    return reason;
  }

  get #side(): SideLog {
    const { host, journal } = this.#partition;
    return (this.#sideLog ??= new SideLog(
      host.services,
      journal,
      this.#holder.thread,
      host.closed,
    ));
  }
}
