import {
  MeshError,
  encodeEffectResult,
  executeAttempt,
  onAbort,
  toMeshError,
  type AttemptFailure,
  type EffectGrace,
  type GateResult,
  type Permit,
  type RunningAttempt,
  type StoredWork,
  type ThreadHandover,
  type WorkEnd,
} from "@plexus/core";
import type { Effect, RunEvent } from "../model/event.ts";
import { untimedWaits } from "./added-timeouts.ts";
import { abortReason } from "./failure.ts";
import { callerOfTask } from "./node-retry.ts";
import { Execution, type Host } from "./execute.ts";
import { EventQueue } from "./event-queue.ts";
import type { Noted, ExecutionServices } from "./execution-context.ts";
import { Executions } from "./executions.ts";
import { Takeover, offerResult } from "../threads/takeover.ts";
import { Recorder, type Listener, type RunSetting } from "./recorder.ts";
import { cancelingIfStopped, cancelingOn, forRequest } from "./stop-check.ts";
import { Timers } from "./timers.ts";
import { executed, locate, outstanding, wakesAt, type Located } from "../model/task-lookup.ts";
import { Machine } from "../engine/machine.ts";
import type { Plan } from "../model/plan.ts";
import type { RunLog } from "../threads/run-log.ts";
import type { RunState } from "../model/run.ts";
import { countOf } from "../engine/schedule.ts";
import { awaitsStopped, isOver } from "../model/task.ts";
import { tracedStep } from "./traced-step.ts";

type Deaths = Pick<StoredWork, "deaths" | "countDeath">;

/**
 * Carries out the effects of a {@link Machine}, and feeds their outcomes back as events. If the process dies, the next driver derives the
 * unfinished work from the recorded state.
 */
export class Driver {
  readonly #recorder: Recorder;
  readonly #thread: string;
  readonly #host: Host;
  readonly #log: RunLog | undefined;
  readonly #left: readonly Effect[];
  readonly #executing = new Executions(() => this.#leaveIfIdle());
  readonly #handover: ThreadHandover | undefined;
  /** Set if this process has taken the run over mid-step, and so repeats work that the previous owner had started. */
  #takeover: Takeover | undefined;
  /** The tasks that the previous owner had started and this driver has not restarted yet. */
  #repeated: Set<string> | undefined;
  readonly #wanted: (() => Promise<void>) | undefined;
  readonly #timers: Timers;
  readonly #queue: EventQueue;
  #stopped: { readonly error: unknown } | undefined;
  #leaving: { readonly error: unknown } | undefined;
  readonly #rest = Promise.withResolvers<void>();
  #isIdle = false;
  #permit: Permit | undefined;

  constructor(plan: Plan, run: RunState, options: RunSetting) {
    this.#left = outstanding(run);
    this.#thread = options.thread;
    this.#host = options.host;
    this.#wanted = cancelingOn(options.host.stopCheck?.(options.thread), this);
    this.#timers = new Timers(
      () => this.#host.now(),
      (task, until) => this.#queue.add({ type: "due", task, until }),
    );
    this.#queue = new EventQueue(
      (event) => this.#recorder.takeOutcome(event),
      (error) => this.stop(error),
    );
    this.#log = options.log;
    this.#handover = options.log?.handover;
    const performer = {
      isActive: () => this.active,
      perform: (effects: readonly Effect[]) => this.#perform(effects),
      stop: (error: unknown) => this.stop(error),
    };
    const leftInOrder = this.#handover !== undefined && this.#handover.interrupted === undefined;
    const inherited = leftInOrder ? [] : executed(this.#left);
    this.#recorder = new Recorder(new Machine(plan, run), options, performer, inherited);
    const release = (): void => this.#permit?.end();
    this.#rest.promise.then(release, release); // also avoids an unhandled rejection if no caller is waiting
  }

  get plan(): Plan {
    return this.#recorder.plan;
  }

  get run(): RunState {
    return this.#recorder.run;
  }

  listen(listener: Listener): void {
    this.#recorder.listeners.add(listener);
  }

  unlisten(listener: Listener): void {
    this.#recorder.listeners.delete(listener);
  }

  /** Cancels the run when the signal fires, as long as it is executed here. */
  cancelOn(signal: AbortSignal | undefined): void {
    if (signal === undefined) return;
    const forget = onAbort(signal, () => {
      if (this.active) this.take({ type: "cancel", reason: "The caller gave up." });
    });
    this.#rest.promise.then(forget, forget);
  }

  /** Restarts the work that was pending in the recorded state, unless later events have made it obsolete. */
  resume(): void {
    this.#recorder.resume();
    this.#perform(this.#left);
    if (this.#executing.size === 0) this.#atRest();
  }

  /** Set while the routers of START are deciding for a new run. No other run may start meanwhile. */
  starting: Promise<unknown> | undefined;

  /**
   * Records a takeover if the previous owner left nodes unfinished, and returns undefined otherwise. Must be stored before those nodes are
   * executed, because they may crash this process too.
   */
  takeOver(): Promise<void> | undefined {
    const tasks = executed(this.#left);
    if (this.#log === undefined || tasks.length === 0) return undefined;
    const cause = this.#handover?.interrupted;
    if (!this.take({ type: "takeover", ...(cause && { cause }) })) return undefined;
    if (cause === undefined) return this.#log.stored();
    if (cause === "drain_timeout" || cause === "halted") this.#recorder.children.discountTakeover();
    const takeover = (this.#takeover = new Takeover(this.#handover!, cause));
    this.#repeated = new Set(tasks);
    return this.#log.stored().then(() => takeover.listen());
  }

  /** False once the run has ended, suspended or been abandoned in this process. The driver then executes nothing more. */
  get active(): boolean {
    return !this.#isIdle && this.#stopped === undefined;
  }

  /** Applies an external event. Returns false if the event is stale. Throws `UNENCODABLE`. */
  take(event: RunEvent): boolean {
    if (this.#stopped !== undefined) throw this.#stopped.error;
    return !this.#isIdle && this.#recorder.take(event);
  }

  /** Sets the deadlines, by key, of the waits that are still open and have none. Resolves to their number once they are stored. */
  async setDeadlines(deadlines: ReadonlyMap<string, number | undefined>): Promise<number> {
    const waits = untimedWaits(this.run).filter(({ key }) => deadlines.get(key) !== undefined);
    if (waits.length === 0) return 0;
    if (!this.#recorder.canRewrite())
      throw new MeshError("UNENCODABLE", `The state of thread ${this.#thread} cannot be stored.`);
    for (const { id, task, wait, key } of waits) {
      task.state = { is: "waiting", wait: { ...wait, until: deadlines.get(key)! } };
      this.#timers.set(id, deadlines.get(key)!);
    }
    this.#recorder.rewrite([]); // stores the whole state, since no event changes an open wait
    await this.#log?.stored();
    return waits.length;
  }

  /** Resolves once the run has ended or waits for something other than a timer, and all its events are stored. */
  rest(): Promise<void> {
    return this.#rest.promise;
  }

  /**
   * Drains the driver so that another process can continue the run. Starts no new tasks, and stops once the running ones have ended and are
   * recorded, or after `graceMs` at the latest.
   */
  leave(reason: unknown, graceMs: number, effects?: EffectGrace): void {
    if (!this.active) return;
    this.#leaving ??= { error: reason };
    this.#executing.limit(toMeshError(reason), graceMs, effects, () => this.stop(reason));
    this.#log?.flush(); // store the step now: the next owner waits only for a step that it finds in the log
    this.#leaveIfIdle();
  }

  #leaveIfIdle(): void {
    const leaving = this.#leaving;
    if (leaving === undefined || this.#executing.size > 0 || !this.active) return;
    if (this.#recorder.stoppedNodes.waiting) return; // stopped nodes are still executing
    const stop = (): void => this.stop(leaving.error);
    const left = (): void => {
      const inherited = this.#repeated?.size ? this.#takeover?.cause : undefined;
      if (this.active && !this.#executing.cut) this.#handover?.left(inherited);
      stop();
    };
    Promise.resolve(this.#log?.stored()).then(left, stop);
  }

  /** Abandons all work, as if the process had died, and rejects {@link rest}. */
  stop(error: unknown): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = { error };
    this.#queue.close();
    this.#executing.stop(toMeshError(error), this.#handover?.offering);
    this.#timers.clear();
    this.#rest.reject(error);
  }

  #perform(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (this.#stopped !== undefined) return;
      switch (effect.type) {
        case "execute":
          this.#execute(effect.task);
          break;
        case "timer":
          this.#timers.set(effect.task, effect.until);
          break;
        case "abort":
          this.#executing.cancel(effect.task, abortReason(this.run));
          break;
        case "rest":
          this.#atRest();
          break;
        default:
      }
    }
    this.#leaveIfIdle();
  }

  /** Passes a node through the shared sequence of an attempt. Parallel nodes share one permit. */
  #execute(id: string): void {
    let located: Located | undefined;
    let execution: Execution;
    const attempt = {
      permit: this.#permit,
      deathCount: () => this.#deathCount(),
      lastFailure: () => (located!.task.attempt > 1 ? located!.task : undefined),
      run: ({ workEnd, refusal }: RunningAttempt) => {
        // The run may have ended while the node checked for its turn.
        if (located!.task.turn && (isDue() ?? hasPermit())) return "left" as const;
        const check = cancelingIfStopped(this.#handover?.stops, this) ?? this.#wanted;
        const wanted = located!.task.undoes === undefined ? check : undefined;
        const taskCaller = callerOfTask(this.run);
        const services = { ...this.#services(id, located!, workEnd), taskCaller, refusal };
        execution = new Execution(id, located!, this.#host, services, wanted);
        return this.#run(id, located!, execution);
      },
    };
    const isDue = (): GateResult => {
      located = this.#due(id);
      return located ? undefined : "left";
    };
    const hasPermit = (): GateResult => {
      if (attempt.permit === this.#permit) return undefined;
      this.#execute(id); // a postponed sibling has ended the permit while this node waited for it
      return "left";
    };
    const quarantine = {
      admit: (count: Deaths) => (this.#permit = this.#handover?.admit?.(count)),
    };
    const gates = { claim: [isDue], prepare: [isDue, hasPermit] };
    const ended = executeAttempt(quarantine, attempt, gates, (end: RunEvent | AttemptFailure) =>
      "type" in end ? this.#ended(id, execution, end) : this.stop(end.error),
    );
    if (ended instanceof Promise) ended.catch((error: unknown) => this.stop(error));
  }

  /** Finds a task, if this driver is to execute it now. */
  #due(id: string): Located | undefined {
    if (this.#stopped !== undefined || this.#leaving !== undefined) return undefined;
    const located = locate(this.plan, this.run, id);
    const is = located?.task.state.is;
    if (located === undefined || (is !== "running" && is !== "leaving")) return undefined;
    if (isOver(this.run) || isOver(located.run)) return undefined;
    return awaitsStopped(located.task) && this.#recorder.stoppedNodes.waiting ? undefined : located;
  }

  #run(id: string, located: Located, execution: Execution): RunEvent | Promise<RunEvent> {
    this.#executing.add(id, execution.context);
    const { plan, run, children, stoppedNodes } = this.#recorder;
    const { client } = this.#host;
    const { task } = located;
    const attempt = { plan, thread: this.#thread, run, id, task, client, children, execution };
    const outcome = forRequest(this.#handover?.stops, this, task, () => tracedStep(attempt));
    if (located.plan.nodes.get(task.node)?.compensate) stoppedNodes.began(task, outcome);
    const uncount = outcome instanceof Promise && this.#host.oversight?.count();
    if (uncount) void outcome.then(uncount);
    return outcome;
  }

  #deathCount(): Deaths {
    return {
      deaths: this.#takeover?.cause === "host_lost" ? this.run.takeovers : 0,
      countDeath: (counts) => {
        if (counts) this.take({ type: "takeover" });
        else this.#recorder.children.discountTakeover();
        return this.#log?.stored();
      },
    };
  }

  #ended(id: string, execution: Execution, event: RunEvent): void {
    if (!this.#executing.end(id, execution.context)) return;
    if (event.type === "done") execution.context.workEnd.announce("has succeeded");
    if (event.type === "failed" && event.retryAt === undefined)
      execution.context.workEnd.announce("has ended");
    if (event.type === "failed") execution.report(event);
    if (event.type === "failed" && event.refusedSince !== undefined && this.#executing.size === 0) {
      this.#permit?.end(); // a suspect must not keep other work out while it waits
      this.#permit = undefined;
    }
    this.#queue.add(event);
    this.#leaveIfIdle();
  }

  #services(id: string, { run, task }: Located, workEnd: WorkEnd): ExecutionServices {
    const repeated = this.#repeated?.delete(id) === true;
    const attempt = { thread: this.#thread, run: this.run.run, node: task.node };
    if (repeated) this.#takeover!.repeats("node", task.node, attempt);
    return {
      workEnd,
      isStored: this.#log !== undefined,
      takeover: repeated ? this.#takeover : undefined,
      betweenEffects: () => this.#executing.betweenEffects(id),
      offer: (key, value) => offerResult(this.#handover, key, value),
      thread: this.#thread,
      run: this.run.run,
      step: run.step,
      visits: countOf(run.visits, task.node),
      log: this.#host.log,
      now: () => this.#host.now(),
      stored: () => this.#log?.stored(),
      note: (record) => this.#note(id, record),
      copy: (value) => this.#recorder.copy(value),
      tell: (mode, value) => {
        for (const listener of this.#recorder.listeners) listener.tell(mode, task.node, value);
      },
    };
  }

  async #note(task: string, record: Noted): Promise<unknown> {
    const log = this.#log;
    const encode = (value: unknown) => {
      const event = { type: "effect", task, ...record, value } as const;
      return { event, recorded: log === undefined ? event : log.encode(event).event };
    };
    const name = record.origin?.name ?? record.name;
    // Encode here, so that an unencodable result fails the node instead of silently repeating the effect later.
    const { event, recorded } = encodeEffectResult(name, record.value, encode);
    this.#recorder.stoppedNodes.noteEffect(recorded);
    this.#queue.add(event);
    if (log === undefined) return record.value;
    if (this.#stopped !== undefined) throw this.#stopped.error;
    await Promise.resolve(); // let the queue handle the event
    await log.stored();
    return recorded.value;
  }

  #atRest(): void {
    const left = outstanding(this.run);
    this.#timers.keepOnly(new Set(left.map((effect) => ("task" in effect ? effect.task : ""))));
    if (left.length > 0 && !this.#recorder.sleepsUntil(wakesAt(this.run))) return; // a pending timer will continue the run in this process
    void this.#settle();
  }

  /** Resolves {@link rest} once all events are stored, unless the run has new work by then. */
  async #settle(): Promise<void> {
    const { children, stoppedNodes } = this.#recorder;
    try {
      do {
        if (children.canceling) await children.canceling;
        if (stoppedNodes.waiting && !isOver(this.run)) await stoppedNodes.waiting;
        // Another run may start right after this one, so check again after each wait.
        await this.#log?.stored();
        await this.starting?.catch(() => undefined);
      } while (this.starting !== undefined || this.#log?.isBehind === true);
    } catch (error) {
      this.stop(error);
    }
    const until = wakesAt(this.run);
    if (!this.active || (until < Infinity && !this.#recorder.sleepsUntil(until))) return;
    this.#timers.clear();
    this.#executing.clearLimits();
    this.#isIdle = true;
    this.#rest.resolve();
  }
}
