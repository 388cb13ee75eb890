import { randomUUID } from "node:crypto";
import {
  MeshError,
  canceledError,
  concludeAttempt,
  decideAttempt,
  isMeshError,
  onAbort,
  toMeshError,
  type ConversationEntry,
  type HandoffEntry,
  type NextSpeaker,
  type TurnEndEntry,
  type WorkStorage,
} from "@plexus/core";
import { Takeover } from "@plexus/workflow";
import { answeredTogether, continuedBy } from "../log/continuation.ts";
import { isEnding, owes, possiblyBegun } from "../log/deferred.ts";
import { postponedCalls } from "../turn/tools/postponed-calls.ts";
import { answersIn, newsIn } from "../log/relayed.ts";
import { idsOf, type Input, type RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import {
  nextSpeaker,
  type RunTurn,
  type TurnContext,
  type TurnOutcome,
} from "../turn/context/context.ts";
import { endOf } from "../turn/turn-end.ts";
import { addStops } from "./commands.ts";
import { wasStopped } from "./delayed-inputs.ts";
import { Effects } from "./effects.ts";
import {
  afterTurnOfJobs,
  announceJobs,
  callOffJobs,
  endReminders,
  reopenReminders,
} from "./job-endings.ts";
import { closeOpenCalls, closePostponedCalls, pauseOf } from "./open-calls.ts";
import type { OwnedLog } from "./owned-log.ts";
import { WITHHELD } from "../log/branch.ts";
import {
  POSTPONED,
  allInputsOf,
  blocksPerson,
  inOrder,
  isAwaited,
  sleepsUntil,
} from "../log/unattended.ts";
import { factsOf, failureOf } from "../turn/postponement.ts";
import type { FailedTurns } from "./failed-turns.ts";
import { resumptionOf } from "./resumption.ts";
import { execute, type Admit } from "./turn-attempt.ts";

/** The dependencies of a `Session`. */
interface SessionParts {
  /** The name of the conversation's own assistant. */
  readonly home: string;
  readonly thread: string;
  readonly runTurn: RunTurn;
  readonly failures: FailedTurns | undefined;
  readonly review: ((log: OwnedLog, thread: string) => void) | undefined;
  readonly afterTurn: (turn: RunningTurn, end: TurnEndEntry) => void;
}

type FailedOutcome = Extract<TurnOutcome, { error: MeshError }>;

/** A conversation that this process owns. The session runs turns one at a time, and releases the thread when nothing is left to do. */
export class Session {
  readonly log: OwnedLog;
  /** Resolves when the thread has been released. Resolves with the reason if the session was interrupted before it became idle. */
  readonly ended: Promise<Error | undefined>;
  readonly #parts: SessionParts;
  readonly #end = Promise.withResolvers<Error | undefined>();
  /** The turn that another process had begun, until this one continues it. */
  #inherited: RunningTurn | undefined;
  /** The inputs that waited when this process took the conversation. */
  readonly #inheritedInputs: WeakSet<Input>;
  /** A turn that may have asked questions outside this session. */
  #askedElsewhere: RunningTurn | undefined;
  #effects: Effects | undefined;
  #held: Promise<unknown> | undefined;
  #working = false;
  #leaving: Error | undefined;
  #closed = false;

  constructor(log: OwnedLog, parts: SessionParts) {
    this.log = log;
    this.ended = this.#end.promise;
    this.#parts = parts;
    this.#inherited = log.state.turn?.postponed?.until ? undefined : log.state.turn;
    this.#askedElsewhere = log.state.turn;
    this.#inheritedInputs = new WeakSet(log.state.waiting);
    const { signal } = log.thread;
    onAbort(signal, () => this.#drop(toMeshError(signal.reason)));
  }

  /** False once the session accepts no more entries. */
  get isOpen(): boolean {
    return !this.#closed;
  }

  /** Acts on newly appended entries: ends the running turn, begins the next turn, or releases the thread. */
  proceed(): void {
    const { turn } = this.log.state;
    if (turn === undefined) this.#effects?.abandon(canceledError("The turn is gone."));
    else this.#effects?.stopIfDue();
    if (this.#working || this.#closed) return;
    this.#working = true;
    this.#work().catch((error: unknown) => this.#drop(toMeshError(error)));
  }

  /** Keeps the thread until `work` has ended. */
  hold(work: Promise<void>): Promise<void> {
    this.#held = work.catch(() => undefined).then(() => (this.#held = undefined));
    return work;
  }

  /** Gives running effects at most `graceMs` to finish, then releases the thread so that another process continues. */
  leave(reason: Error, graceMs: number): void {
    if (this.#closed) return;
    this.#leaving ??= reason;
    this.#effects?.refuse(reason);
    const limit = setTimeout(() => this.#drop(reason), graceMs);
    void this.ended.then(() => clearTimeout(limit));
    this.proceed();
  }

  async #work(): Promise<void> {
    const { log } = this;
    while (!this.#closed) {
      if (this.#held) await this.#held;
      this.#withdrawQuestions();
      const isAsleep = (sleepsUntil(log.state) ?? 0) > Date.now();
      const isPaused = this.#leaving ?? log.state.copying ?? (this.#closed || isAsleep);
      const turn = isPaused ? undefined : (log.state.turn ?? this.#begin());
      if (turn !== undefined) {
        await this.#take(turn);
        if (turn.speaker && turn.ending) this.#askedElsewhere = turn;
        continue;
      }
      const { position } = log;
      await log.stored();
      if (log.position > position || this.#held) continue;
      const { handover } = log.thread;
      const repeats = this.#inherited !== undefined || this.#effects?.inherits === true;
      if (this.#leaving) handover?.left(repeats ? handover.interrupted : undefined);
      return this.#close(this.#leaving);
    }
  }

  #withdrawQuestions(): void {
    const turn = this.#askedElsewhere;
    if (turn === undefined || turn.id === this.log.state.turn?.id) return;
    this.#askedElsewhere = undefined;
    const how = turn.ending ? "was canceled" : "has ended";
    void this.log.thread.handover?.withdrawQuestions?.({ run: turn.id, step: "turn" }, how);
  }

  #begin(): RunningTurn | undefined {
    const { state } = this.log;
    this.#parts.review?.(this.log, this.#parts.thread);
    announceJobs(this.log);
    const inputs = nextInputs(state);
    if (inputs.length === 0) return undefined;
    const [first, turn] = [inputs[0]!, randomUUID()];
    const regenerates = first.type === "regenerate" ? state.lastTurn : undefined;
    // Choose the assistant for the turn. The answer to a question must go to the assistant that asked, because only it has the tool.
    const current = first.type === "report" && first.relays ? undefined : state.speaker?.assistant;
    const speaker = first.type === "answer" ? first.question.speaker : current;
    const start = {
      type: "turn-start",
      turn,
      inputs: idsOf(inputs),
      ...(regenerates && { regenerates }),
      ...(regenerates && state[WITHHELD]?.turn === regenerates && { retries: true as const }),
      ...continuedBy(state, inputs),
      ...(speaker && { speaker }),
      keyedByCall: true,
    } as const;
    const entries =
      first.type === "report"
        ? [...answersIn(first, state), start, ...newsIn(first, turn)]
        : [start];
    const isStopped = inputs.every((one) => wasStopped(state, one));
    for (const entry of entries) this.log.add(entry);
    reopenReminders(this.log, inputs, regenerates);
    // A canceled job or an earlier stop ends the turn at once: it still records the results of decided calls, but calls no model.
    if (state.jobs?.closed || isStopped) this.log.add({ type: "stop", id: `close ${turn}` });
    return state.turn;
  }

  async #take(turn: RunningTurn): Promise<void> {
    const { log } = this;
    const takeover = turn === this.#inherited ? await this.#takeOver(turn) : undefined;
    if (this.#closed || log.state.turn !== turn) return;
    if (this.#leaving) return this.#pause(turn);
    this.#inherited = undefined;
    if (turn.postponed?.until !== undefined) {
      if (this.#mustYield(turn)) return this.#yield(turn, canceledError("A person goes first."));
      const { until: _, ...awake } = turn.postponed;
      log.add(POSTPONED.of(awake));
    }
    const effects = (this.#effects = new Effects(log, this.#parts.thread, turn, takeover));
    if (!turn.speaker) effects.notePause();
    const { state, broadcast } = log;
    const beginDraft = () => broadcast.beginDraft();
    const place = {
      home: this.#parts.home,
      thread: this.#parts.thread,
      withFiles: log.files.withFiles,
      inheritsInput: this.#inheritedInputs.has(turn.inputs[0]!),
    };
    const progress: TurnContext["progress"] = (one) => broadcast.progress.set(one);
    const context = { ...place, state, turn, effects, beginDraft, progress };
    const outcome = await execute(this.#parts.runTurn, context, this.#admit);
    const cutBy: unknown = "error" in outcome && !isEnding(turn) && effects.signal.reason;
    effects.abort(canceledError("The turn has ended."));
    await effects.settled();
    if (this.#closed || log.state.turn !== turn) return;
    if (this.#leaving && "error" in outcome && !isEnding(turn)) return this.#pause(turn, effects);
    // An assistant that the turn works for is halted, so the turn is taken up again and waits. Or it has called the work off.
    if (isMeshError(cutBy, "HALTED")) {
      this.#pause(turn, effects);
      return void log.add({ type: "takeover", lost: false });
    }
    if (isMeshError(cutBy, "CANCELED")) {
      callOffJobs(log, turn.id);
      log.add({ type: "stop", id: `close ${turn.id}` });
    }
    if ("error" in outcome && !turn.ending && !nextSpeaker(turn))
      return this.#afterFailure(turn, outcome);
    const { lastTurn, deadLetters } = state;
    await this.#conclude(turn, outcome);
    if (turn.inputs[0]?.type === "regenerate" && deadLetters?.includes(lastTurn!))
      await this.#parts.failures?.drop(this.#parts.thread, [lastTurn!]);
  }

  #pause(turn: RunningTurn, effects?: Effects): void {
    const pause = !turn.speaker && pauseOf(turn, effects?.begun);
    if (pause) this.log.add(pause);
  }

  /** Postpones a turn that has failed, or ends it. */
  async #afterFailure(turn: RunningTurn, outcome: FailedOutcome): Promise<void> {
    const [{ log }, { error }] = [this, outcome];
    const facts = factsOf(this.#parts, log.state, turn);
    let failure = failureOf(turn, error);
    if (this.#mustYield(turn) && decideAttempt(facts, failure)) return this.#yield(turn, error);
    if (blocksPerson(log.state, turn)) failure = { error, final: true };
    const storage: WorkStorage<Promise<void> | void> = {
      facts: () => facts,
      complete: () => this.#conclude(turn, outcome),
      postpone: ({ code }, { delayMs, ...next }) =>
        void log.add(POSTPONED.of({ ...next, code, until: Math.ceil(Date.now() + delayMs) })),
      giveUp: () => this.#giveUp(turn, outcome),
    };
    return concludeAttempt(this.#parts.failures?.observer, storage, failure);
  }

  async #giveUp(turn: RunningTurn, outcome: FailedOutcome): Promise<void> {
    const [{ log }, { thread, failures }, { error }] = [this, this.#parts, outcome];
    // Store the dead letter before the turn's end, so that a crash between the two loses nothing.
    await failures?.failed(thread, log.state, turn, error);
    const isCalledOff = log.state.turn !== turn || turn.ending !== undefined;
    await this.#conclude(turn, outcome);
    if (isCalledOff) await failures?.drop(thread, [turn.id]);
  }

  #mustYield(turn: RunningTurn): boolean {
    const canEnd = !owes(turn) || postponedCalls(turn).length > 0;
    return turn.ending !== "stopped" && canEnd && blocksPerson(this.log.state, turn);
  }

  /** Ends an unattended turn that would make a person wait, and queues its work again. A person who has steered it gets the error. */
  async #yield(turn: RunningTurn, error: MeshError): Promise<void> {
    const { state, files } = this.log;
    const hasCalls = postponedCalls(turn).length > 0; // the work continues after those
    const inputs = hasCalls ? [] : await resumptionOf(state, turn, files.withFiles);
    if (!allInputsOf(turn).some(isAwaited)) turn.ending ??= "replaced";
    await this.#conclude(turn, { error }, turn.ending === "stopped" ? [] : inputs);
  }

  /** Ends a turn, or hands it off. `resumption` is stored in the same write. */
  async #conclude(
    turn: RunningTurn,
    outcome: TurnOutcome,
    resumption?: readonly ConversationEntry[],
  ): Promise<void> {
    const { log } = this;
    if (this.#closed || log.state.turn !== turn) return;
    const bySpeaker = turn.attempt === undefined ? [] : possiblyBegun(turn);
    this.#effects?.addAttached();
    this.#effects?.workEnd.announce("has ended");
    const hasBegun = (effect: string) =>
      bySpeaker.includes(effect) || this.#effects?.begun.has(effect) === true;
    for (const entry of closeOpenCalls(log.state, turn, outcome, hasBegun)) log.add(entry);
    if (outcome.unstopped?.length) addStops(log, turn.id, outcome.unstopped);
    const next = nextSpeaker(turn, outcome);
    const hasFailed = "error" in outcome && !turn.ending;
    const postponed = closePostponedCalls(log.state, turn, hasFailed && !next && !resumption);
    for (const entry of postponed.results) log.add(entry);
    const queued = [...postponed.inputs, ...(resumption ?? [])];
    if (!next && queued.length === 0) endReminders(log, hasFailed);
    const entries = next
      ? [this.#handoff(turn, next)]
      : endOf(log.state, turn, outcome, log.broadcast.draft);
    for (const entry of [...entries, ...queued]) log.add(entry);
    const end = entries.at(-1);
    if (end?.type === "turn-end") this.#parts.afterTurn(turn, end);
    if (end?.type === "turn-end") afterTurnOfJobs(log, turn);
    await log.stored();
  }

  #handoff(turn: RunningTurn, { assistant: to, guards }: NextSpeaker): HandoffEntry {
    const from = turn.speaker ?? this.#parts.home;
    const back = to === this.#parts.home;
    return { type: "handoff", turn: turn.id, from, to, guards, ...(back && { back }) };
  }

  readonly #admit: Admit = (deaths) =>
    this.log.thread.handover?.admit?.({
      deaths,
      countDeath: (counts) => {
        this.log.add({ type: "takeover", lost: counts, excused: !counts });
        return this.log.stored();
      },
    });

  /** Records the takeover before the turn resumes, because the turn may crash this process too. */
  async #takeOver(turn: RunningTurn): Promise<Takeover | undefined> {
    const { handover } = this.log.thread;
    const cause = handover?.interrupted;
    this.log.add({ type: "takeover", lost: cause === "host_lost" });
    this.#pause(turn);
    await this.log.stored();
    if (cause === undefined) return undefined;
    const takeover = new Takeover(handover!, cause);
    await takeover.listen();
    return takeover;
  }

  /** Abandons the session at once, as if the process had crashed. */
  #drop(reason: Error): void {
    if (this.#closed) return;
    this.#effects?.lose(reason);
    this.#close(reason);
  }

  #close(reason: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    const ended = (): void => this.#end.resolve(reason);
    this.log[Symbol.asyncDispose]().then(ended, ended);
  }
}

/** The inputs of the next turn: the first waiting input, plus the `steer` and `replace` messages directly after it. */
function nextInputs(state: ConversationState): Input[] {
  const waiting = inOrder(state.waiting);
  // The decision on a text that a check withheld gets a turn of its own.
  if (waiting[0]?.type === "answer" && waiting[0].question.held) return [waiting[0]];
  if (waiting[0]?.type === "report" && waiting[0].relays) return [waiting[0]];
  const together = answeredTogether(waiting);
  if (together.length > 0) return together;
  const end = waiting.findIndex(
    (one, at) => at > 0 && (one.type !== "message" || one.whileBusy === "wait"),
  );
  return waiting.slice(0, end < 0 ? waiting.length : end);
}
