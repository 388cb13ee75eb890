import {
  MeshError,
  canceledError,
  onAbort,
  raceSignal,
  type StoredThread,
  type Work,
} from "@plexus/core";
import { OpenThreads } from "../threads/open-threads.ts";
import type { CompileOptions, InvokeOptions } from "./graph-options.ts";
import { deadlineOf, untimedWaits } from "./added-timeouts.ts";
import { Driver } from "./driver.ts";
import type { ThreadEvent } from "../model/event.ts";
import type { Host } from "./execute.ts";
import { wakesAt } from "../model/task-lookup.ts";
import { lostCompensations } from "./cancel.ts";
import {
  continuationOf,
  type Continuation,
  stuckError,
  undoingPlan,
} from "../storage/continuation.ts";
import { canUndo } from "../storage/migration.ts";
import type { Plan } from "../model/plan.ts";
import { assertOwnThread, emptyRun, type RunState } from "../model/run.ts";
import { RunLog, acquireThread } from "../threads/run-log.ts";
import { ThreadCopy } from "../threads/thread-copy.ts";
import { RecentThreads } from "../threads/recent-threads.ts";
import { initialValues } from "../engine/schedule.ts";
import { isOver } from "../model/task.ts";
import { graphEvent, readBefore } from "../storage/thread.ts";
import { Timers } from "./timers.ts";

/**
 * The first action of a call, which passes its events to the driver. `fresh` is true if this process was not already executing the thread.
 * Returns "leave" to not wait for a run that is already executing here, or "record" to store events without executing anything.
 */
type Begin = (
  driver: Driver,
  fresh: boolean,
) => "leave" | "record" | undefined | Promise<undefined>;

interface SessionOptions extends InvokeOptions {
  /** Set if the call retries a run that has failed. */
  readonly retries?: boolean;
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

/** The state and the log with which a run is executed. There is no log without a checkpointer. */
interface RunContext extends ResumeState {
  readonly log?: RunLog;
  /** True if this process knows that the thread has had several runs. */
  readonly wasReused?: boolean | undefined;
}

/** The runs that this process executes: one at a time on each thread. */
export class Sessions {
  readonly threads = new OpenThreads<Driver, RunState>();
  readonly #plan: Plan;
  readonly #host: Host;
  readonly #options: CompileOptions;
  readonly #recent = new RecentThreads();
  readonly #watching = new Map<string, PromiseWithResolvers<void>>();
  /** Timers for threads whose questions have a timeout, if the checkpointer does not wake threads itself. */
  readonly #alarms: Timers;

  constructor(plan: Plan, host: Host, options: CompileOptions) {
    this.#plan = plan;
    this.#host = host;
    this.#options = options;
    // A failure of the run is recorded. If this process ends first, the thread's next process notices that the time has passed.
    const wake = (thread: string) =>
      void this.run(thread, {}, () => undefined).catch(() => undefined);
    this.#alarms = new Timers(() => host.now(), wake, false);
  }

  /**
   * Acquires the thread, calls `begin`, and executes the run until it ends or waits. Returns the run's state. If the last run has the id
   * `options.undone`, first restores the state from before that run.
   */
  async run(thread: string, options: SessionOptions, begin: Begin): Promise<RunState> {
    const signal = waitingSignal(options);
    for (;;) {
      signal?.throwIfAborted();
      const open = this.threads.get(thread);
      if (open === undefined) break;
      if (open.session?.active) return joinRun(open.session, begin);
      // Another call is acquiring or releasing the thread. Its failure need not be this call's.
      await (open.session ? open.ended.catch(() => undefined) : open.opened);
    }
    try {
      const work = (register: (driver: Driver) => void) =>
        this.#drive(thread, options, begin, register);
      const state = await this.threads.open(thread, work).ended;
      const { checkpointer } = this.#options;
      if (checkpointer && !checkpointer.wakes) this.#alarms.set(thread, wakesAt(state));
      if (isOver(state)) this.#notify(thread);
      return state;
    } catch (error) {
      this.#notify(thread); // waiting callers try again, and either get the same error or succeed
      throw error;
    }
  }

  /** Finds the deadlines before it acquires the thread, so that answers are not held up. Does not wait for the run to rest. */
  async applyTimeouts(work: Work, thread: string): Promise<number> {
    const { checkpointer, migrations = [] } = this.#options;
    const plan = this.#plan;
    const found = checkpointer && continuationOf(await checkpointer.read(thread), plan, migrations);
    if (!found || isOver(found.run))
      throw new MeshError("NO_RUN", `On thread ${thread} no run is under way.`);
    assertOwnThread(work, found.run, thread);
    if (found.is === "stuck") throw stuckError(found, plan);
    const setting = { plan, run: found.run, thread, host: this.#host };
    const deadlines = new Map<string, number | undefined>();
    for (const one of untimedWaits(found.run))
      deadlines.set(one.key, await deadlineOf(one, setting));
    if ([...deadlines.values()].every((until) => until === undefined)) return 0;
    return new Promise((resolve, reject) => {
      this.run(thread, {}, (driver) => {
        resolve(driver.setDeadlines(deadlines));
      }).catch(reject);
    });
  }

  #notify(thread: string): void {
    this.#watching.get(thread)?.resolve();
    this.#watching.delete(thread);
  }

  /** Resolves when the run on the thread has ended in this process. */
  async ended(thread: string, signal: AbortSignal | undefined): Promise<void> {
    const change = this.#watching.getOrInsertComputed(thread, () => Promise.withResolvers<void>());
    await raceSignal(change.promise, signal);
  }

  #acquire(thread: string, options: SessionOptions): RunContext | Promise<RunContext> {
    const { signal, durability = this.#options.durability ?? "async", undone, ends } = options;
    const { checkpointer } = this.#options;
    if (checkpointer === undefined) return { run: emptyRun(initialValues(this.#plan)) };
    const recent = this.#recent.take(thread);
    const owning = { ...(signal && { signal }), revision: recent?.revision };
    return acquireThread(checkpointer, thread, owning, async (owned) => {
      const kept = recent?.revision === owned.revision ? recent : undefined;
      const stored = kept?.stored ?? (await checkpointer.read(thread));
      const before = undone && (await readBefore(checkpointer, thread, undone));
      const read = (continues?: boolean) =>
        continuationOf(before || stored, this.#plan, this.#options.migrations ?? [], continues);
      let found = read(options.retries);
      if (found.is === "stuck" && found.mayHaveFailed && !before) {
        for await (const one of checkpointer.underWay?.(owned.signal) ?? [])
          if (one === thread) found = read(true);
      }
      const resumeState = this.#resumeState(thread, before || stored, found, Boolean(before), ends);
      const { preface, stuck } = resumeState;
      const now = (): number => this.#host.now();
      const { maxPartBytes } = checkpointer;
      const logging = { mode: durability, now, preface, maxPartBytes, snapshots: !stuck };
      // Only a thread that has come to rest before is likely to be acquired again.
      const { status } = found.run;
      const hasRested = status === "waiting" || (status !== "idle" && isOver(found.run));
      const isCopied = hasRested && found.is === "same" && !before;
      const copy = isCopied && owned.revision ? new ThreadCopy(stored) : undefined;
      const log = new RunLog(owned, { ...logging, stored: kept ?? stored, copy });
      return { ...resumeState, log, wasReused: kept?.isReused };
    });
  }

  /** Computes the state to continue from, or throws `GRAPH_CHANGED`. `restored` means the records omit a rolled-back last run. */
  #resumeState(
    thread: string,
    stored: StoredThread,
    found: Continuation,
    restored: boolean,
    ends: SessionOptions["ends"],
  ): ResumeState {
    const plan = this.#plan;
    const { migrations = [] } = this.#options;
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

  async #drive(
    thread: string,
    options: SessionOptions,
    begin: Begin,
    register: (driver: Driver) => void,
  ): Promise<RunState> {
    const { run, log, stuck, wasReused } = await this.#acquire(thread, options);
    const earlierRun = run.run;
    const wakes = this.#options.checkpointer?.wakes ?? false;
    const setting = { thread, host: this.#host, log, wakes };
    const driver = new Driver(stuck?.plan ?? this.#plan, run, setting);
    const lost = stuck ? lostCompensations(stuck.plan, run) : [];
    const { oversight } = this.#host;
    let reported = run.status === "failed" ? { run: run.run, error: run.error } : undefined;
    if (log && oversight) {
      log.beforeFailure = () => {
        if (driver.run.error === reported?.error) return undefined;
        reported = { run: driver.run.run, error: driver.run.error };
        return oversight.failed(thread, driver.run);
      };
    }
    register(driver);
    const ignore = onAbort(log?.thread.signal, () => driver.stop(log?.thread.signal.reason));
    try {
      const begun = begin(driver, true);
      const isUndone = isOver(driver.run) || driver.run.status === "compensating";
      if (stuck && !isUndone && begun !== "leave") throw stuck.error;
      if (begun === "record" || (stuck && !isUndone)) {
        await log?.stored();
        driver.stop(canceledError("Nothing is to be executed."));
        return driver.run;
      }
      if (begun instanceof Promise) await Promise.race([begun, driver.rest()]);
      const takenOver = driver.takeOver(); // only here, so that calls that execute nothing do not count as takeovers
      if (takenOver !== undefined) await takenOver;
      driver.resume();
      await driver.rest();
      const left = lost.filter((node) => driver.run.uncompensated.includes(node)).join(", ");
      if (left) this.#warn(thread, `the graph has changed, and could not undo ${left}`);
      const { status, run: id } = driver.run;
      if (isOver(driver.run) || status === "failed") oversight?.ended(thread);
      if (status !== "failed" && id === reported?.run) await oversight?.continued(thread, id);
      return driver.run;
    } catch (error) {
      driver.stop(error);
      throw error;
    } finally {
      ignore();
      await log?.close();
      const isReused = wasReused === true || driver.run.run !== earlierRun;
      if (log && (isReused || driver.run.status === "waiting"))
        this.#recent.keep(thread, log, isReused);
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
