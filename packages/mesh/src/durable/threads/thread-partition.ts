import {
  ChurnMap,
  MAX_TIMER_MS,
  MeshError,
  decodePayload,
  isMeshError,
  onAbort,
  toMeshError,
  type Envelope,
  type OwnedThread,
  type RepeatCause,
  type ThreadKeeper,
  type ThreadState,
} from "@plexus/core";
import type { DrainLimits } from "../../base/drain-limits.ts";
import type { Arrived } from "../../data/partitions/command.ts";
import { HostedPartition, type PartitionContext } from "../../data/partitions/hosted-partition.ts";
import type { Outcome } from "../../data/partitions/record.ts";
import { isMoved, moved } from "../../data/partitions/partition-log.ts";
import { ThreadTakeover, type TakeoverPartition } from "./takeover.ts";
import { DueThreads, type DueThreadsContext } from "./due-threads.ts";
import { recordsSuffix, snapshotsSuffix, wasExecuted } from "./record.ts";
import { HOLD, Holds, readHold, type HoldRequest } from "./holds.ts";
import { unchangedSince } from "./revision.ts";
import type { PartitionTable } from "./partition-table.ts";
import { ThreadRooms } from "./thread-rooms.ts";
import { ThreadTable } from "./table.ts";
import { ThreadWriter, type LastMessages, type WriterContext } from "./writer.ts";
import type { InFlight } from "../../data/partitions/in-flight.ts";
import { StoredDelayedCommands, callOf } from "./delayed-commands.ts";
import { runCommand } from "./thread-command.ts";
import { forgotten } from "../../runtime/personal-keys.ts";
import { threadCiphertext } from "./reader.ts";

/** How long into a drain a node may still start effects. Capped at a quarter of the drain's time limit. */
const EFFECTS_BEGIN_MS = 10_000;

/** One partition of threads, while this process owns it or finishes steps in it as a former owner. */
export class ThreadPartition
  extends HostedPartition
  implements WriterContext, TakeoverPartition, DueThreadsContext
{
  readonly rooms = new ThreadRooms(
    this.entity,
    (one) => this.executes(one) || this.#taking.has(one),
  );
  readonly delayed: StoredDelayedCommands;
  readonly #keeper: ThreadKeeper;
  readonly #registry: PartitionTable<ThreadPartition>;
  readonly #table = new ThreadTable(this.journal);
  readonly #due = new DueThreads(this, this.#table);
  readonly #writers = new ChurnMap<string, ThreadWriter>();
  /** The threads that this process is in the middle of acquiring. */
  readonly #taking = new Set<string>();
  /** The takeovers in progress, for threads that another process may still be executing. */
  readonly #collections = new Map<string, ThreadTakeover>();
  readonly #holds = new Holds();
  readonly #gone = new AbortController();
  /** Aborts when this process no longer owns the partition and has finished all its steps there. */
  readonly #finished = new AbortController();
  #draining = false;

  constructor(
    host: PartitionContext,
    keeper: ThreadKeeper,
    registry: PartitionTable<ThreadPartition>,
    partition: number,
    epoch: number,
  ) {
    super(host, partition, epoch);
    this.delayed = new StoredDelayedCommands(this, keeper);
    this.#keeper = keeper;
    this.#registry = registry;
  }

  /** The number of unfinished threads. */
  get size(): number {
    return this.#table.size;
  }

  override get runs(): number {
    return this.#writers.size;
  }

  get isOpen(): boolean {
    return this.phase === "open";
  }

  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  get cause(): RepeatCause {
    if (this.halts.of(this.entity)) return "halted";
    return this.#draining ? "drain_timeout" : "store_lost";
  }

  executes(thread: string): boolean {
    return this.#writers.has(thread);
  }

  /** Whether a former owner may have stored records of the thread that are not copied yet. */
  awaitsFormerOwner(thread: string): boolean {
    return this.#table.dueAt(thread) === 0 && !this.#writers.has(thread);
  }

  /** Whether to answer a thread's commands. Owner and former owners all receive them, and the one executing the thread answers. */
  serves(thread: string): boolean {
    if (this.#writers.has(thread)) return true;
    if (this.phase === "ended") return this.#writers.size === 0;
    return this.#collections.get(thread)?.hasFormerOwner !== true;
  }

  override heard(request: Envelope): void {
    if (this.phase !== "opening" && !this.requests.get(request.id)?.response)
      this.delayed.heard(request);
  }

  override abandoned(cancel: Envelope): void {
    this.delayed.abandon(callOf(cancel).ticket);
  }

  override refusalOf(request: Envelope): MeshError | undefined {
    return this.delayed.refusalOf(callOf(request));
  }

  assertViable({ name }: Arrived): void {
    // Refuse only a halt of this command. Reading stays allowed under a wider halt, since `own` refuses all execution then.
    if (this.halts.of(this.entity, name)?.capability) throw this.halts.refusal(this.entity, name);
  }

  async execute(arrived: Arrived, deadlineMs: number): Promise<Outcome> {
    const { key, command, envelope } = arrived;
    if (arrived.name === HOLD) {
      const request = readHold(command.input && decodePayload(command.input));
      if (request.threads.length > 0) this.assertOpen();
      return { output: await this.#hold(request) };
    }
    if (!this.#writers.has(key)) this.assertOpen();
    this.#writers.get(key)?.assertAcceptsCommands();
    this.assertViable(arrived);
    return this.underway.request(key, command.id, envelope.id, deadlineMs, (execution) =>
      this.#carryOut(arrived, execution),
    );
  }

  /** Acquires a thread once no other process executes it. Rejects with `CONFLICT` if this process has already acquired it. */
  async own(thread: string, signal?: AbortSignal, revision?: string): Promise<OwnedThread> {
    signal?.throwIfAborted();
    await this.#writers.get(thread)?.returned;
    const place = recordsSuffix(thread);
    while (this.lapsed || this.#holds.of(place)) await (this.#holds.of(place) ?? this.confirmed());
    this.assertOpen();
    if (this.#writers.has(thread) || this.#taking.has(thread)) {
      throw new MeshError("CONFLICT", `Thread ${thread} is being executed already.`);
    }
    this.#taking.add(thread);
    try {
      let known = revision ? await unchangedSince(revision, this.journal, thread) : undefined;
      let last: LastMessages = known ? [known.record, undefined] : await this.last(thread);
      let interrupted: RepeatCause | undefined;
      if (this.#collections.has(thread) || wasExecuted(last[0])) {
        interrupted = await this.#takeover(thread).done;
        [known, last] = [undefined, await this.last(thread)];
      }
      // Once any part of a thread is encrypted, all later writes are too, whatever this owner's contract says.
      const encrypts =
        this.host.contract.forgettable === true ||
        last.some((message, at) => message && threadCiphertext(message, at === 1));
      if (encrypts) await this.journal.personalKey(last.some(Boolean) ? "find" : "reread", place);
      this.assertOpen();
      signal?.throwIfAborted();
      const halted = this.halts.refusal(this.entity);
      if (halted) throw halted;
      const writer = new ThreadWriter(this, thread, last, encrypts, interrupted, known?.snapshot);
      this.#writers.set(thread, writer);
      return writer;
    } catch (error) {
      this.lost(error);
      throw error;
    } finally {
      this.#taking.delete(thread);
      this.rooms.release(thread);
    }
  }

  async collect(thread: string): Promise<boolean> {
    const takeover = this.#leftBusy(thread);
    return (
      takeover !== undefined && ((await takeover.done) === undefined || takeover.hasFormerOwner)
    );
  }

  async resume(thread: string): Promise<void> {
    try {
      if (this.#keeper.memoryQueue) await this.rooms.toResume(thread, this.gone);
      await this.#keeper.resume(thread);
    } finally {
      this.rooms.release(thread);
      // The stored table may name a thread that has ended since, and was deleted while the partition had no owner.
      const isDue = (): boolean =>
        this.#table.dueAt(thread) <= Date.now() && !this.executes(thread);
      if (isDue() && !(await this.last(thread))[0] && isDue())
        this.#table.drop(recordsSuffix(thread));
    }
  }

  #hold(request: HoldRequest): Promise<string[]> {
    const inUse = [...this.#writers.keys(), ...this.#taking, ...this.#collections.keys()];
    return this.#holds.take(request, new Set(inUse.map(recordsSuffix)), async (places) => {
      // Store the table first, because the next owner will not find the deleted records that show these threads as ended.
      await this.#table.write();
      return this.journal.lastOf(places);
    });
  }

  /** Returns the takeover of a thread that is busy but not executing here, and starts the takeover if needed. */
  #leftBusy(thread: string): ThreadTakeover | undefined {
    if (!this.awaitsFormerOwner(thread)) return undefined;
    return this.#taking.has(thread) ? this.#collections.get(thread) : this.#takeover(thread);
  }

  #takeover(thread: string): ThreadTakeover {
    const known = this.#collections.get(thread);
    if (known !== undefined) return known;
    const takeover = new ThreadTakeover(this, thread);
    this.#collections.set(thread, takeover);
    const ended = (error?: unknown): void => {
      this.#collections.delete(thread);
      this.#due.collected(thread);
      this.lost(error);
    };
    takeover.done.then(() => ended(), ended);
    return takeover;
  }

  /** Returns a thread's last messages, without trusting a stale replica or a former stream leader. */
  async last(thread: string, withSnapshot = true): Promise<LastMessages> {
    const known = this.#writers.get(thread)?.last;
    if (known !== undefined) return known;
    const places = [recordsSuffix(thread), ...(withSnapshot ? [snapshotsSuffix(thread)] : [])];
    const [record, snapshot] = await this.journal.lastOf(places);
    return record || withSnapshot ? [record, snapshot] : this.last(thread);
  }

  noted(thread: string, state: ThreadState, sequence: number, bytes: number): void {
    this.#table.note(thread, state, sequence, bytes);
    this.#registry.written++;
    this.#due.noted(thread, state === "busy");
  }

  lost(error: unknown): void {
    if (!isMoved(error) || this.phase === "ended") return;
    const { isOpen } = this;
    this.lose();
    if (isOpen) this.host.failed(this);
  }

  returned(writer: ThreadWriter): void {
    const { thread } = writer;
    if (this.#writers.get(thread) !== writer) return;
    this.#writers.delete(thread);
    this.rooms.release(thread);
    this.#due.returned(thread);
    this.#finishIfIdle();
  }

  /** Stops the running threads if the graph is halted. They continue when the halt is lifted. */
  obeyHalts(): void {
    const reason = this.halts.refusal(this.entity);
    if (reason === undefined) return;
    const graceMs = this.halts.stop(this.entity) ? 0 : MAX_TIMER_MS;
    void this.#keeper.leave([...this.#writers.keys()], reason, graceMs);
  }

  drain({ workMs, effectsMs }: DrainLimits): void {
    this.#draining = true;
    if (this.#keeper.handsOver !== true) return;
    const effects = { beginMs: Math.min(EFFECTS_BEGIN_MS, effectsMs / 4), endMs: effectsMs };
    void this.#keeper.leave([...this.#writers.keys()], moved(this), workMs, effects);
  }

  lose(): void {
    if (this.phase === "ended") return;
    this.end();
    this.#registry.remove(this);
    this.#gone.abort(moved(this));
    this.underway.cancelAll(moved(this));
    if (this.#keeper.handsOver !== true || this.#writers.size === 0) return this.#loseThreads();
    for (const { handover } of this.#writers.values()) {
      handover.isFormerOwner = true;
      handover.look();
    }
    void this.#leave();
    onAbort(
      this.#finished.signal,
      onAbort(this.host.closed, () => this.#loseThreads()),
    );
  }

  #loseThreads(): void {
    for (const writer of this.#writers.values()) writer.lose(moved(this));
    this.#writers.clear();
    this.rooms.releaseAll();
    this.#finishIfIdle();
  }

  finished(): Promise<void> | undefined {
    if (this.#writers.size === 0) return undefined;
    return new Promise((resolve) => onAbort(this.#finished.signal, resolve));
  }

  #finishIfIdle(): void {
    if (this.phase === "ended" && this.#writers.size === 0) this.#finished.abort(moved(this));
  }

  /** Lets running threads finish their current step, and start no other. Only a drain puts a time limit on that. */
  #leave(): Promise<void> {
    return this.#keeper.leave([...this.#writers.keys()], moved(this), MAX_TIMER_MS);
  }

  restored(): void {}

  override tick(now: number): void {
    super.tick(now);
    if (this.isOpen) this.delayed.tick();
    if (this.isOpen) this.#table.tick(this.#registry.written);
    this.#due.resume();
  }

  forget(thread: string): void {
    this.#forget(recordsSuffix(thread));
  }

  /** Stops a forgotten thread's execution, and never wakes the thread again. */
  #forget(place: string): void {
    this.#table.drop(place);
    for (const [thread, writer] of this.#writers)
      if (recordsSuffix(thread) === place) writer.lose(forgotten());
  }

  protected async begin(): Promise<void> {
    await Promise.all([this.#table.load(), this.delayed.load()]);
    if (this.phase !== "opening") return;
    this.phase = "open";
    this.onForgotten(this.#finished.signal, (token) => this.#forget(token));
    this.#registry.add(this);
    this.host.opened(this);
    this.#due.resume();
  }

  async #carryOut(arrived: Arrived, execution: InFlight): Promise<Outcome> {
    const { key } = arrived;
    const canceled = new AbortController();
    execution.scope = { cancel: (reason) => canceled.abort(reason) };
    try {
      // If a former owner is still executing the thread, it has received this command too and will answer.
      const takeover = this.#leftBusy(key);
      if (takeover && (await takeover.hosted)) throw moved(this);
      const output = await runCommand(this, this.#keeper, arrived, {
        deadlineMs: execution.deadlineMs,
        signal: canceled.signal,
        owned: () => (this.phase === "ended" ? this.#finished.signal : this.gone),
        assertServed: () => void (this.executes(key) || this.assertOpen()),
      });
      // Wait for pending writes before answering, because the caller stops repeating a command once it has an answer.
      await this.#writers.get(key)?.written;
      this.#assertStillAnswering(key);
      return { output };
    } catch (thrown) {
      if (isMoved(execution.canceled)) throw execution.canceled;
      // The handler has lost or released the thread. Report a move, so that the caller repeats the command.
      if (isMeshError(thrown, "FENCED")) throw moved(this);
      this.#assertStillAnswering(key);
      return { error: toMeshError(thrown).toJSON() };
    } finally {
      execution.scope = undefined;
      this.rooms.release(key);
    }
  }

  /** Throws if a former owner's step has ended. The new owner reports the outcome, once it is in the thread's records. */
  #assertStillAnswering(thread: string): void {
    if (this.phase === "ended" && this.#writers.get(thread)?.busy !== true) throw moved(this);
  }

  protected async awaitIdle(successor: Promise<void>): Promise<void> {
    for (let held; (held = this.#holds.of());) await held;
    if (!this.#keeper.handsOver) return this.#keeper.leave([...this.#writers.keys()], moved(this));
    const movable = () => Promise.all([...this.#writers.values()].map((one) => one.movable()));
    await Promise.race([this.#leave(), successor.then(movable)]);
  }

  /** Stores the thread table before a handover, so that the next owner need not reread the records written here. */
  protected async snapshotForHandover(): Promise<void> {
    await Promise.all([this.#table.write(), this.delayed.stored()]);
    await this.journal.settle({ guest: false });
  }
}
