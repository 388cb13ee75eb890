import {
  NO_WORK,
  canceledError,
  onAbort,
  raceSignal,
  waitingFor,
  type ConversationEntry,
  type TurnCost,
  type Permit,
  WorkEnd,
} from "@plexus/core";
import { offerResult, type Takeover } from "@plexus/workflow";
import { PAUSE, UNANSWERED, isEnding, pauseEffect } from "../log/deferred.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import { openCalls, recordOf } from "../log/transcript.ts";
import type { TurnEffects } from "../turn/context/context.ts";
import { pauseOf } from "./open-calls.ts";
import type { OwnedLog } from "./owned-log.ts";
import type { Note } from "../log/notes.ts";

/** The log that records effects: the conversation's own log, or a proxy that relays entries to the owner. */
export interface EffectLog extends Pick<OwnedLog, "state" | "add" | "stored"> {
  readonly thread: Pick<OwnedLog["thread"], "signal" | "handover">;
}

/** Runs the effects of one turn in this process. Each effect is recorded as an entry, and starts only after earlier entries are stored. */
export class Effects implements TurnEffects {
  readonly workEnd = new WorkEnd();
  /** The names of the effects that this execution has begun. */
  readonly begun = new Set<string>();
  readonly #log: EffectLog;
  readonly #thread: string;
  readonly #turn: RunningTurn;
  readonly #takeover: Takeover | undefined;
  readonly #abort = new AbortController();
  readonly #abandoned = new AbortController();
  readonly #running = new Set<Promise<unknown>>();
  /** Once set, no further effect starts, and `record` rejects with this error. */
  #refusal: Error | undefined;
  #attached: ConversationEntry | undefined;
  #hasRecorded = false;
  /** True from `holdCalls` until the next reply. */
  #holdsCalls = false;
  #resumable = 0;
  permit: Permit | undefined;
  /** The work of the attempt at the turn, once that has begun. */
  work = NO_WORK;

  /** @param takeover set after a takeover: gives access to effects of this turn that the previous process began and did not record */
  constructor(log: EffectLog, thread: string, turn: RunningTurn, takeover?: Takeover) {
    this.#log = log;
    this.#thread = thread;
    this.#turn = turn;
    this.#takeover = takeover;
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get isOver(): boolean {
    return this.#refusal !== undefined;
  }

  /** True if this process has taken the turn over from another process, and has not recorded an effect of its own yet. */
  get inherits(): boolean {
    return this.#takeover !== undefined && !this.#hasRecorded;
  }

  async record<E extends ConversationEntry>(
    name: string,
    run: (key: string) => E | Promise<E>,
  ): Promise<E> {
    const known = recordOf(this.#turn, name);
    if (known !== undefined) return known as E;
    const running = this.#execute(name, run);
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
      this.#endWaits();
    }
  }

  async charge(cost: TurnCost): Promise<void> {
    const [log, turn] = [this.#log, this.#turn];
    if (cost.inputTokens + cost.outputTokens === 0) return;
    if (log.thread.signal.aborted || log.state.turn !== turn) return;
    log.add({ ...UNANSWERED.of(true), cost, effect: `unanswered.${turn.steps.length}` });
    if (this.#holdsCalls) this.notePause();
    await log.stored();
  }

  async holdCalls(): Promise<void> {
    if (this.notePause()) await this.#log.stored();
  }

  /** Like {@link holdCalls}, without waiting for the write. Returns false if no call is waiting to begin. */
  notePause(): boolean {
    const turn = this.#turn;
    const pause = !this.isOver && pauseOf(turn, this.begun);
    if (!pause) return false;
    this.#holdsCalls = true;
    if (turn.pausedAt !== turn.steps.length) this.#log.add(pause);
    return true;
  }

  beginCall<T>(name: string, run: () => Promise<T>): Promise<T> {
    if (!this.#holdsCalls) return run();
    const begun = openCalls(this.#turn).flatMap(({ effect }) =>
      this.begun.has(effect) ? effect : [],
    );
    this.#log.add({ ...PAUSE.of(begun), effect: pauseEffect(this.#turn) });
    return this.#log.stored().then(() => {
      if (this.signal.aborted) this.begun.delete(name);
      this.signal.throwIfAborted();
      return run();
    });
  }

  /** Keeps the quarantine's permit. A turn that may start no more effects does not wait for it. */
  admitted(permit: Permit | undefined): Permit | undefined {
    if (permit?.pending && this.isOver) permit.end();
    return (this.permit = permit);
  }

  attach(name: string, note: Note<unknown>): void {
    this.#attached = { ...note, effect: name };
  }

  /** Appends the hidden entry that {@link attach} has queued to the log. Returns false if none was queued. */
  addAttached(): boolean {
    const note = this.#attached;
    this.#attached = undefined;
    if (note) this.#log.add(note);
    return note !== undefined;
  }

  async resumable<T>(wait: () => Promise<T>): Promise<T> {
    this.#resumable++;
    this.#endWaits();
    try {
      return await waitingFor(this.work, wait());
    } finally {
      this.#resumable--;
    }
  }

  /** Lets running effects continue, and starts no new ones. */
  refuse(reason: Error): void {
    this.#refusal ??= reason;
    if (this.permit?.pending) this.permit.end();
    this.#endWaits();
  }

  /** Aborts the signal of the running effects. Results that they still return are recorded. */
  abort(reason: Error): void {
    this.refuse(reason);
    this.#abort.abort(reason);
  }

  /** Aborts the effects of a deleted conversation, and stops waiting for a tool that ignores its signal. */
  abandon(reason: Error): void {
    this.abort(reason);
    this.#abandoned.abort(reason);
  }

  /** Aborts a turn that was stopped or replaced, but only after every tool call that a person has decided on has its result. */
  stopIfDue(): void {
    if (isEnding(this.#turn)) this.abort(canceledError("The turn was stopped."));
  }

  /** Handles the loss of the thread to another process. Running effects continue as long as the new owner can use their results. */
  lose(reason: Error): void {
    const offering = this.#log.thread.handover?.offering;
    if (offering === undefined) return this.abort(reason);
    this.refuse(reason);
    void this.settled().then(onAbort(offering, () => this.abort(reason)));
  }

  /** Resolves when no effect is under way. */
  async settled(): Promise<void> {
    while (this.#running.size > 0) await Promise.allSettled(this.#running);
  }

  #endWaits(): void {
    const onlyWaits = this.#resumable > 0 && this.#resumable >= this.#running.size;
    if (this.#refusal && onlyWaits && !isEnding(this.#turn)) this.#abort.abort(this.#refusal);
  }

  async #execute<E extends ConversationEntry>(
    name: string,
    run: (key: string) => E | Promise<E>,
  ): Promise<E> {
    const log = this.#log;
    if (this.#refusal) throw this.#refusal;
    await log.stored();
    if (this.#refusal) throw this.#refusal as Error;
    const { id, earlier } = this.#turn;
    const key = earlier.length === 0 ? `${id}:${name}` : `${id}:${earlier.length}:${name}`;
    this.begun.add(name);
    const work = this.#first(name, key, () => run(key));
    const entry = (await raceSignal(work, this.#abandoned.signal)) as E;
    try {
      log.thread.signal.throwIfAborted();
      if (log.state.turn !== this.#turn) throw this.#refusal as unknown as Error; // deleted
      this.addAttached();
      const recorded = log.add({ ...entry, effect: name });
      if (entry.type === "reply") this.#holdsCalls = false;
      else if (this.#holdsCalls) this.notePause();
      await log.stored();
      this.#hasRecorded = true;
      this.work.noteProgress();
      this.stopIfDue();
      return recorded;
    } catch (error) {
      offerResult(log.thread.handover, key, entry);
      throw error;
    }
  }

  /** Runs an effect, unless the previous owner had begun the same effect and offers its result. */
  #first(name: string, key: string, run: () => unknown): unknown {
    const takeover = this.#takeover;
    if (takeover === undefined) return run();
    return takeover.first(key, () => {
      const attempt = { thread: this.#thread, run: this.#turn.id, node: "turn" };
      if (!this.#hasRecorded) takeover.repeats("effect", name, attempt);
      return run();
    });
  }
}
