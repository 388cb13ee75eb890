import { backoffMs, isMeshError } from "@plexus/core";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { isMoved } from "../../data/partitions/partition-log.ts";
import type { ThreadTable } from "./table.ts";

/** The first pause before retrying a thread that could not continue. It doubles each time, up to the maximum below. */
const RESUME_BACKOFF = { firstMs: 10_000, maxMs: 5 * 60_000 };
/** The pause before waking a thread again that is due by this clock, but was not yet due by the graph's clock. */
const WAKE_PAUSE_MS = 1_000;
/** The pause before resuming a thread after a handover. A watching caller asks again sooner, and so misses no streamed chunk. */
const WATCHERS_MS = 1_000;
/** The most threads that are loaded at once for resuming. A thread that takes longer than `STARTING_MS` stops counting. */
const MAX_STARTING = 64;
const STARTING_MS = 1_000;

/** The parts of a partition that `DueThreads` uses. */
export interface DueThreadsContext extends HostedPartition {
  /** False once the partition starts no more work. */
  readonly isOpen: boolean;
  executes(thread: string): boolean;
  /** Resolves when no other process executes the thread any more. The value is true if a live process has handed it over. */
  collect(thread: string): Promise<boolean>;
  /** Continues a thread, and resolves when it has ended or is waiting. Rejects if the thread cannot be continued. */
  resume(thread: string): Promise<void>;
  forget(thread: string): void;
}

/** Resumes a partition's threads without a caller: threads that a former owner left busy, and threads whose timer has expired. */
export class DueThreads {
  readonly #partition: DueThreadsContext;
  readonly #table: ThreadTable;
  readonly #resuming = new Set<string>();
  /** The resuming threads that are still being loaded. */
  readonly #starting = new Set<string>();
  /** Threads that were taken over from their former owner, and are now queued to be resumed. */
  readonly #collected = new Set<string>();
  /** How many times in a row each thread has failed to resume. */
  readonly #postponements = new Map<string, number>();

  constructor(partition: DueThreadsContext, table: ThreadTable) {
    this.#partition = partition;
    this.#table = table;
  }

  /** Starts resuming the due threads, as many as this process has capacity for. */
  resume(): void {
    if (!this.#table.mayBeDue(Date.now())) return;
    const { isOpen, lapsed, entity, host } = this.#partition;
    const { halts, saturation } = host.services.runtime;
    if (!isOpen || lapsed || halts.of(entity)) return;
    const room = MAX_STARTING - this.#starting.size;
    const due = this.#table.takeDue(Date.now(), saturation.saturated ? Math.min(1, room) : room);
    for (const thread of due) {
      if (saturation.admits()) void this.#resume(thread);
      else this.#table.untake(thread);
    }
  }

  /** Called when a write of the thread has been stored. */
  noted(thread: string, isBusy: boolean): void {
    if (!isBusy) this.#postponements.delete(thread);
    this.#collected.delete(thread);
    this.#started(thread);
  }

  /** Called when the thread is released. If it is still busy, this process failed to record its progress, so retry later. */
  returned(thread: string): void {
    const isLeft = this.#table.dueAt(thread) === 0 && !this.#resuming.has(thread);
    if (isLeft && this.#partition.isOpen) this.#postpone(thread);
  }

  /**
   * Called when a former owner stops executing the thread. Requeues it: the thread index counts that owner's copied writes as local work.
   */
  collected(thread: string): void {
    if (!this.#resuming.has(thread) && !this.#postponements.has(thread)) this.#table.untake(thread);
  }

  /** Stops counting a thread against the limit of threads being loaded, and resumes more threads once the count is down to half. */
  #started(thread: string): void {
    if (this.#starting.delete(thread) && this.#starting.size <= MAX_STARTING / 2) this.resume();
  }

  async #resume(thread: string): Promise<void> {
    const partition = this.#partition;
    this.#starting.add(thread);
    this.#resuming.add(thread);
    const timer = setTimeout(() => this.#started(thread), STARTING_MS).unref();
    try {
      if (this.#table.dueAt(thread) === 0 && !this.#collected.delete(thread)) {
        const handedOver = await partition.collect(thread);
        const isLeft = this.#table.dueAt(thread) === 0 && !partition.executes(thread);
        if (isLeft && (handedOver || !this.#starting.has(thread))) {
          this.#collected.add(thread);
          return this.#untake(thread, handedOver ? WATCHERS_MS : 0);
        }
        timer.refresh();
      }
      await partition.resume(thread);
      const due = this.#table.dueAt(thread);
      if (due === 0) {
        if (!partition.executes(thread)) this.#postpone(thread);
        return;
      }
      this.#postponements.delete(thread);
      if (due < Infinity) this.#untake(thread, due > Date.now() ? 0 : WAKE_PAUSE_MS);
    } catch (error) {
      if (isMoved(error) || !partition.isOpen) return;
      if (isMeshError(error, "FORGOTTEN")) return partition.forget(thread);
      if (isMeshError(error, "HALTED") && this.#isHalted) return this.#table.untake(thread);
      const { entity, log } = partition;
      log.error({ err: error, entity, thread }, "a thread cannot go on, trying again");
      this.#postpone(thread);
    } finally {
      clearTimeout(timer);
      this.#resuming.delete(thread);
      this.#started(thread);
    }
  }

  get #isHalted(): boolean {
    const { host, entity } = this.#partition;
    return host.services.runtime.halts.of(entity) !== undefined;
  }

  #postpone(thread: string): void {
    if (this.#isHalted) return this.#table.untake(thread);
    const attempt = (this.#postponements.get(thread) ?? 0) + 1;
    this.#postponements.set(thread, attempt);
    this.#untake(thread, backoffMs(RESUME_BACKOFF, attempt));
  }

  /** Makes the thread eligible for resuming after `pauseMs`, or at its due time if that is later. */
  #untake(thread: string, pauseMs: number): void {
    setTimeout(() => this.#table.untake(thread), pauseMs).unref();
  }
}
