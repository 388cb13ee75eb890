import {
  ChurnMap,
  MAX_TIMER_MS,
  MeshError,
  onAbort,
  raceSignal,
  type EffectGrace,
  type OwnedThread,
  type StoredThread,
} from "@plexus/core";
import type { CompileOptions, InvokeOptions } from "./graph-options.ts";
import { Driver } from "./driver.ts";
import type { ThreadEvent } from "../model/event.ts";
import type { Host } from "./execute.ts";
import { wakesAt } from "../model/task-lookup.ts";
import { lostCompensations } from "./cancel.ts";
import { continuationOf, stuckError, undoingPlan } from "../storage/continuation.ts";
import { canUndo } from "../storage/migration.ts";
import type { Plan } from "../model/plan.ts";
import { emptyRun, type RunState } from "../model/run.ts";
import { RunLog } from "../storage/run-log.ts";
import { initialValues } from "../engine/schedule.ts";
import { isOver } from "../model/task.ts";
import { graphEvent, readBefore } from "../storage/thread.ts";

/** The default time that a thread's running nodes get to finish during a handover to another process. */
const GRACE_MS = 10_000;

interface Session {
  readonly driver: Driver;
  readonly ended: Promise<void>;
}

/**
 * The first action of a call, which passes its events to the driver. `fresh` is true if this process was not already executing the thread.
 * Returns "leave" to not wait for a run that is already executing here, or "record" to store events without executing anything.
 */
type Begin = (
  driver: Driver,
  fresh: boolean,
) => "leave" | "record" | undefined | Promise<undefined>;

interface SessionOptions extends InvokeOptions {
  readonly undone?: string | undefined;
  /** Set if the call will end the thread's run. Such a call may also acquire a thread that the graph cannot continue. */
  readonly ends?: "cancel" | "replace" | undefined;
}

/** The state to continue from. */
interface ResumeState {
  readonly run: RunState;
  /** A `graph` record that the thread still lacks. It is written before the first new event. */
  readonly preface?: ThreadEvent;
  /** Set if the graph cannot continue the run: the plan that can compensate the run, and the error for every other request. */
  readonly stuck?: { readonly plan: Plan; readonly error: MeshError };
}

/** The state, thread and log with which a run is executed. */
interface RunContext extends ResumeState {
  readonly thread: string;
  /** The run's log and its owned thread. Absent without a checkpointer. */
  readonly kept?: { readonly log: RunLog; readonly owned: OwnedThread; readonly wakes: boolean };
}

/** The runs that this process executes: one at a time on each thread. */
export class Sessions {
  readonly #plan: Plan;
  readonly #host: Host;
  readonly #options: CompileOptions;
  readonly #open = new ChurnMap<string, Session>();
  /** The threads that this process is currently acquiring. */
  readonly #taking = new ChurnMap<string, Promise<void>>();
  readonly #watching = new Map<string, PromiseWithResolvers<void>>();
  /** Timers for threads whose questions have a timeout, if the checkpointer does not wake threads itself. */
  readonly #alarms = new Map<string, NodeJS.Timeout>();

  constructor(plan: Plan, host: Host, options: CompileOptions) {
    this.#plan = plan;
    this.#host = host;
    this.#options = options;
  }

  /**
   * Acquires the thread, calls `begin`, and executes the run until it ends or waits. Returns the run's state. If the last run has the id
   * `options.undone`, first restores the state from before that run.
   */
  async run(thread: string, options: SessionOptions, begin: Begin): Promise<RunState> {
    const signal = waitingSignal(options);
    for (;;) {
      signal?.throwIfAborted();
      const open = this.#open.get(thread);
      if (open?.driver.active === true) return joinRun(open.driver, begin);
      const passing = open?.ended ?? this.#taking.get(thread);
      if (passing === undefined) break;
      // Another call is acquiring or releasing the thread.
      await passing;
    }
    const taken = Promise.withResolvers<void>();
    this.#taking.set(thread, taken.promise);
    try {
      const runContext = await this.#take(thread, options);
      const driven = this.#drive(runContext, begin);
      this.#taking.delete(thread);
      taken.resolve();
      const state = await driven;
      if (runContext.kept?.wakes === false) this.#wakeAt(thread, wakesAt(state));
      if (isOver(state)) this.#notify(thread);
      return state;
    } catch (error) {
      this.#notify(thread); // waiting callers try again, and either get the same error or succeed
      throw error;
    } finally {
      // Remove only this call's entry, because a call that waited for this one may be acquiring the thread by now.
      if (this.#taking.get(thread) === taken.promise) this.#taking.delete(thread);
      taken.resolve();
    }
  }

  /** Sets a timer to continue the thread. If this process ends first, the thread's next process notices that the time has passed. */
  #wakeAt(thread: string, until: number): void {
    clearTimeout(this.#alarms.get(thread));
    this.#alarms.delete(thread);
    if (until === Infinity) return;
    const left = Math.max(0, until - this.#host.now());
    const wake = (): void => {
      if (this.#host.now() < until) this.#wakeAt(thread, until);
      else this.run(thread, {}, () => undefined).catch(() => undefined); // safe to ignore: a failure of the run is recorded
    };
    this.#alarms.set(thread, setTimeout(wake, Math.min(left, MAX_TIMER_MS)).unref());
  }

  #notify(thread: string): void {
    this.#watching.get(thread)?.resolve();
    this.#watching.delete(thread);
  }

  /** Stops executing these threads, so that another process can continue them. Resolves once they have stopped. */
  async leave(
    threads: readonly string[],
    reason: unknown,
    graceMs = GRACE_MS,
    effects?: EffectGrace,
  ): Promise<void> {
    const leave = async (thread: string): Promise<void> => {
      await this.#taking.get(thread);
      const open = this.#open.get(thread);
      open?.driver.leave(reason, graceMs, effects);
      await open?.ended;
    };
    await Promise.all(threads.map(leave));
  }

  /** Resolves when the run on the thread has ended in this process. */
  async ended(thread: string, signal: AbortSignal | undefined): Promise<void> {
    const change = this.#watching.get(thread) ?? Promise.withResolvers<void>();
    this.#watching.set(thread, change);
    await raceSignal(change.promise, signal);
  }

  async #take(thread: string, options: SessionOptions): Promise<RunContext> {
    const { signal, durability = this.#options.durability ?? "async", undone } = options;
    const { checkpointer } = this.#options;
    if (checkpointer === undefined) return { thread, run: emptyRun(initialValues(this.#plan)) };
    const owned = await checkpointer.own(thread, signal ? { signal } : {});
    try {
      const stored = await checkpointer.read(thread);
      const before = undone && (await readBefore(checkpointer, thread, undone));
      const resumeState = this.#resumeState(
        thread,
        before || stored,
        Boolean(before),
        options.ends,
      );
      const { preface, stuck } = resumeState;
      const now = (): number => this.#host.now();
      const { maxPartBytes } = checkpointer;
      const log = new RunLog(owned, {
        mode: durability,
        now,
        preface,
        stored,
        maxPartBytes,
        snapshots: !stuck,
      });
      return { ...resumeState, thread, kept: { log, owned, wakes: checkpointer.wakes ?? false } };
    } catch (error) {
      await owned[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Computes the state to continue from, or throws `GRAPH_CHANGED`. `restored` means the records omit a rolled-back last run. */
  #resumeState(
    thread: string,
    stored: StoredThread,
    restored: boolean,
    ends: SessionOptions["ends"],
  ): ResumeState {
    const plan = this.#plan;
    const { migrations = [] } = this.#options;
    const found = continuationOf(stored, plan, migrations);
    const { run } = found;
    if (found.is === "adapted" || (found.is === "same" && restored)) {
      return { run, preface: graphEvent(plan, run) };
    }
    if (found.is === "same") {
      const isNew = stored.snapshot === undefined && stored.records.length === 0;
      return isNew ? { run, preface: graphEvent(plan) } : { run };
    }
    const error = stuckError(found, plan);
    if (ends === "replace" && isOver(run)) {
      if (!restored && run.status !== "canceled") throw error;
      this.#warn(thread, `a new run begins without some values: ${found.problems.join("; ")}`);
      return { run: found.remains, preface: graphEvent(plan, found.remains) };
    }
    const undoing = undoingPlan(found.recorded, plan, migrations);
    const undoes = run.status === "compensating" ? run.tasks[0]?.undoes : undefined;
    const goesOn = undoes !== undefined && (run.canceled || canUndo(undoing, undoes.path));
    if (ends === undefined && !goesOn) throw error;
    return { run, stuck: { plan: undoing, error } };
  }

  #warn(thread: string, text: string): void {
    const graph = this.#plan.name;
    this.#options.log?.warn({ graph, thread }, `on thread ${thread} of graph ${graph}, ${text}`);
  }

  async #drive({ thread, run, kept, stuck }: RunContext, begin: Begin): Promise<RunState> {
    const { log, wakes = false } = kept ?? {};
    const driver = new Driver(stuck?.plan ?? this.#plan, run, {
      thread,
      host: this.#host,
      log,
      wakes,
    });
    const lost = stuck ? lostCompensations(stuck.plan, run) : [];
    const ended = Promise.withResolvers<void>();
    this.#open.set(thread, { driver, ended: ended.promise });
    const ignore = onAbort(kept?.owned.signal, () => driver.stop(kept?.owned.signal.reason));
    try {
      const begun = begin(driver, true);
      const isUndone = isOver(driver.run) || driver.run.status === "compensating";
      if (stuck && !isUndone && begun !== "leave") throw stuck.error;
      if (begun === "record" || (stuck && !isUndone)) {
        await kept?.log.stored();
        driver.stop(new MeshError("CANCELED", "Nothing is to be executed."));
        return driver.run;
      }
      if (begun instanceof Promise) await Promise.race([begun, driver.rest()]);
      const takenOver = driver.takeOver(); // only here, so that calls that execute nothing do not count as takeovers
      if (takenOver !== undefined) await takenOver;
      driver.resume();
      await driver.rest();
      const left = lost.filter((node) => driver.run.uncompensated.includes(node)).join(", ");
      if (left) this.#warn(thread, `the graph has changed, and could not undo ${left}`);
      return driver.run;
    } catch (error) {
      driver.stop(error);
      throw error;
    } finally {
      ignore();
      await log?.close();
      await kept?.owned[Symbol.asyncDispose]();
      this.#open.delete(thread);
      ended.resolve();
    }
  }
}

/** Passes a call to the driver that is already executing the thread in this process. */
async function joinRun(driver: Driver, begin: Begin): Promise<RunState> {
  if ((await begin(driver, false)) !== "leave") await driver.rest();
  return driver.run;
}

/** A signal that ends a call's wait when either `signal` or `detach` fires. */
export function waitingSignal({
  signal,
  detach,
}: Pick<InvokeOptions, "signal" | "detach">): AbortSignal | undefined {
  return signal && detach ? AbortSignal.any([signal, detach]) : (signal ?? detach);
}

/** The error for a call on a thread that already has a run in progress. */
export function busy(thread: string): MeshError {
  return new MeshError("CONFLICT", `A run is under way on thread ${thread}.`);
}
