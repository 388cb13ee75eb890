import { canceledError, isDoubtful, isMeshError, toMeshError, type WireError } from "@plexus/core";
import { StepTasks } from "./step-tasks.ts";
import { END } from "../model/command.ts";
import { pausesAt } from "../model/breakpoint.ts";
import type { Effect, RunEvent } from "../model/event.ts";
import { outstanding, ownTask } from "../model/task-lookup.ts";
import { keepMail } from "./mailbox.ts";
import { contributionsOf, mergeStep } from "./merge.ts";
import type { Plan } from "../model/plan.ts";
import {
  emptyRun,
  noteTaken,
  renewRun,
  type RunState,
  type Target,
  type Task,
  type TaskResult,
} from "../model/run.ts";
import { countOf, initialValues, nextTargets, tasksOf } from "./schedule.ts";
import {
  awaits,
  canRetry,
  childOf,
  isOver,
  keepChild,
  keepEffect,
  keepStopped,
  keepUndo,
  offerOf,
  resetFailed,
  takeUndo,
  undoNext,
} from "../model/task.ts";
import { countTakeover } from "./takeover-limit.ts";
import { backOff, beginWait, wakeWhenDue } from "./waiting.ts";

type On<T extends RunEvent["type"]> = Extract<RunEvent, { type: T }>;

/**
 * The state machine of a run: takes events and returns effects. It is deterministic and has no I/O, clock or randomness, so the same events
 * give the same state and effects in any process. The state is mutated in place, and is plain data between events.
 */
export class Machine {
  readonly plan: Plan;
  readonly run: RunState;
  /** Prefixes that make a subgraph's task ids (`#prefix`) and node names (`#path`) relative to the outermost graph. */
  readonly #prefix: string;
  readonly #path: string;
  readonly #root: Machine;
  readonly #children = new Map<Task, Machine>();
  readonly #tasks: StepTasks;

  constructor(plan: Plan, run: RunState, around?: { root: Machine; prefix: string; path: string }) {
    this.plan = plan;
    this.run = run;
    this.#prefix = around?.prefix ?? "";
    this.#path = around?.path ?? "";
    this.#root = around?.root ?? this;
    this.#tasks = new StepTasks(plan, run, this.#prefix);
    this.#readChildren();
  }

  /**
   * Applies an event and returns the effects to carry out. Returns undefined for a stale event, which changes nothing and need not be
   * recorded. Throws only if a reducer rejects an `update` event, and then leaves the state unchanged.
   */
  handle(event: RunEvent): readonly Effect[] | undefined {
    this.#tasks.effects = [];
    if (!this.#take(event)) return undefined;
    noteTaken(this.run, event.type === "start" ? event.run : event.id);
    if (event.type !== "takeover") this.run.takeovers = 0;
    if (event.type !== "child" && event.type !== "stopped") this.#settle();
    return this.#tasks.effects;
  }

  #take(event: RunEvent): boolean {
    switch (event.type) {
      case "start":
        return this.#start(event);
      case "signal":
        return this.#signal(event);
      case "cancel":
        return this.#cancel(event);
      case "retry":
        return this.#retry();
      case "proceed":
        return this.#proceed();
      case "breakpoints":
        if (isOver(this.run) && this.run.status !== "failed") return false; // a failed run can still be retried
        this.run.breakpoints = event.at;
        return true;
      case "takeover":
        return this.#takeOver();
      case "update":
        mergeStep(this.plan, this.run, [{ from: "an update", writes: event.writes }]);
        return true;
      default:
        return this.#takeOfTask(event);
    }
  }

  #takeOver(): boolean {
    if (isOver(this.run) || this.#asleep) return false;
    const error = countTakeover(this.run, this.#tasks);
    if (error !== undefined) this.#fail(error);
    return true;
  }

  #takeOfTask(event: Extract<RunEvent, { task: string }>): boolean {
    if (isOver(this.run)) return false;
    const slash = event.task.indexOf("/");
    if (slash >= 0) {
      const around = ownTask(this.run, event.task.slice(0, slash));
      if (around?.state.is !== "inside") return false;
      return this.#inChild(around, { ...event, task: event.task.slice(slash + 1) });
    }
    const task = ownTask(this.run, event.task);
    if (task === undefined) return false;
    switch (event.type) {
      case "done":
        return this.#done(task, event.result);
      case "failed":
        return this.#failed(task, event);
      case "waits":
        return beginWait(this.#tasks, this.#root.run, task, event);
      case "enters":
        return this.#enters(task, event);
      case "due":
        return wakeWhenDue(this.#tasks, task, event.until);
      case "answer":
        if (task.state.is !== "waiting" || task.state.wait.kind !== "interrupt") return false;
        this.#tasks.wake(task, offerOf(task.state.wait, event.value));
        return true;
      case "effect":
        return keepEffect(task, event);
      case "child":
        return keepChild(this.run, event);
      case "stopped":
        return keepStopped(this.run, event);
      default:
        return event satisfies never;
    }
  }

  #start(event: On<"start">): boolean {
    const { run: id, writes, goto, breakpoints, input: print, trace } = event;
    const { budgets, cascade, payer } = event;
    const { run } = this;
    if (!isOver(run)) return false;
    renewRun(run, id, breakpoints);
    if (trace !== undefined) run.trace = { run: id, parent: trace };
    if (budgets)
      run.spending = { run: id, budgets, ...(cascade && { cascade }), ...(payer && { payer }) };
    if (event.tenant !== undefined) run.tenant = { run: id, name: event.tenant };
    if (event.patient) run.patient = id;
    if (event.noWait) run.noWait = id;
    if (print !== undefined) run.input = { run: id, print };
    this.#guard(() => {
      mergeStep(this.plan, run, [{ from: "the input", writes }]);
      this.#begin([...this.plan.start.next.filter((name) => name !== END), ...goto]);
    });
    return true;
  }

  /** Starts the next step with the given targets, or else with the deferred nodes. Completes the run if there are neither. */
  #begin(targets: readonly Target[]): void {
    const { run } = this;
    const ended = run.tasks;
    run.tasks = [];
    run.tasks = tasksOf(this.plan, run, targets);
    if (run.tasks.length === 0) {
      run.status = "completed";
      return;
    }
    this.#read();
    const { breakpoints } = this.#root.run;
    if (breakpoints && pausesAt(breakpoints, this.#path, ended, run.tasks)) run.paused = true;
    else this.#tasks.start();
  }

  /** Continues from every breakpoint at which the run or one of its subgraphs is paused. */
  #proceed(): boolean {
    const { run } = this;
    if (isOver(run)) return false;
    let proceeds = run.paused === true;
    if (proceeds) {
      delete run.paused;
      this.#tasks.start();
    }
    for (const task of run.tasks) {
      if (task.state.is === "inside") proceeds = this.#child(task).#proceed() || proceeds;
    }
    return proceeds;
  }

  #done(task: Task, result: TaskResult): boolean {
    const { is } = task.state;
    if (is !== "running" && is !== "leaving") return false;
    const { run } = this;
    if (task.undoes === undefined) keepUndo(run, task, result);
    this.#children.delete(task);
    this.#tasks.end(task, { is: "done", result });
    if (this.#tasks.open > 0) this.#tasks.start();
    else if (run.status === "compensating") this.#compensate();
    else this.#commit();
    return true;
  }

  #commit(): void {
    const { run, plan } = this;
    this.#guard(() => {
      mergeStep(plan, run, contributionsOf(run));
      const targets = nextTargets(plan, run);
      if (this.#root === this) this.#tasks.effects.push({ type: "step", step: run.step });
      this.#begin(targets);
    });
  }

  #failed(task: Task, { error, retryAt, instead, ...refusal }: On<"failed">): boolean {
    if (task.state.is !== "running" && task.state.is !== "leaving") return false;
    const { run } = this;
    if (retryAt !== undefined) {
      backOff(this.#tasks, task, retryAt, refusal);
      return true;
    }
    if (task.undoes !== undefined) {
      run.uncompensated.push(task.undoes.path.join("/"));
      return this.#done(task, { writes: {}, goto: [] });
    }
    const tolerated = countOf(run.tolerated, task.node) + 1;
    const atMost = this.plan.nodes.get(task.node)!.tolerance?.atMost ?? 0;
    if (instead !== undefined && tolerated <= atMost) {
      run.tolerated[task.node] = tolerated;
      return this.#done(task, instead);
    }
    const child = childOf(task);
    this.#tasks.end(task, { is: "failed", error, ...(child ? { child } : {}) });
    this.#fail(error);
    return true;
  }

  /** Fails the run, after its compensations if it has any. A subgraph leaves its compensations to the parent graph. */
  #fail(error: WireError): void {
    const { run } = this;
    run.error = error;
    delete run.paused;
    this.#abortAll();
    // A doubtful node has not failed in its work, so the run stays as it is for a retry.
    if (this.#root !== this || isDoubtful(error)) {
      run.status = "failed";
      return;
    }
    run.undo = takeUndo(run);
    this.#compensate();
  }

  #abortAll(): void {
    for (const task of this.run.tasks) {
      if (task.state.is === "inside") this.#child(task).#abortAll();
      else this.#tasks.abort(task);
    }
  }

  #compensate(): void {
    const { run } = this;
    if (!undoNext(run)) return;
    this.#read();
    this.#tasks.start();
  }

  #cancel({ reason, keep, rollback }: On<"cancel">): boolean {
    const { run } = this;
    if (isOver(run) || run.status === "compensating") return false;
    run.canceled = true;
    if (rollback) run.rollsBack = true;
    if (keep) takeUndo(run);
    this.#fail(canceledError(reason).toJSON());
    return true;
  }

  /** Retries a failed run. Impossible once a compensation has run, because that replaces the failed step's tasks. */
  #retry(): boolean {
    const { run } = this;
    if (!canRetry(run)) return false;
    resetFailed(run);
    this.#read();
    this.#startAll();
    this.#tasks.effects = outstanding(run); // nothing was executing, so restart all pending work
    return true;
  }

  #startAll(): void {
    if (!this.run.paused) this.#tasks.start();
    for (const child of this.#children.values()) child.#startAll();
  }

  #signal({ name, value }: On<"signal">): boolean {
    if (isOver(this.run)) return false;
    return this.#deliver(name, value) || keepMail(this.run, name, value);
  }

  /** Delivers an event to every task that is waiting for it. Returns false if there is none. */
  #deliver(name: string, value: unknown): boolean {
    let delivered = false;
    for (const task of this.run.tasks) {
      const { state } = task;
      if (state.is === "inside") {
        delivered = this.#child(task).#deliver(name, value) || delivered;
      } else if (state.is === "waiting" && awaits(state.wait, name)) {
        this.#tasks.wake(task, offerOf(state.wait, value));
        delivered = true;
      }
    }
    return delivered;
  }

  #enters(task: Task, { writes, goto }: On<"enters">): boolean {
    const nested = this.plan.nodes.get(task.node)?.nested;
    if (task.state.is !== "running" || nested === undefined) return false;
    task.state = { is: "inside", child: emptyRun(initialValues(nested.plan)) };
    this.#tasks.busy--;
    return this.#inChild(task, { type: "start", run: this.run.run, writes, goto });
  }

  #inChild(task: Task, event: RunEvent): boolean {
    const child = this.#child(task);
    if (!child.#take(event)) return false;
    child.#settle();
    const { status, error } = child.run;
    if (status !== "completed" && status !== "failed") return true;
    task.state = { is: "leaving", child: child.run };
    const { tolerance } = this.plan.nodes.get(task.node)!;
    if (error === undefined || (tolerance !== undefined && !isDoubtful(error))) {
      this.#tasks.execute(task);
    } else {
      this.#tasks.busy++;
      this.#failed(task, { type: "failed", task: task.id, node: task.node, error });
    }
    return true;
  }

  /** The machine of the task's subgraph. It adds its effects to the same list as this machine. */
  #child(task: Task): Machine {
    let child = this.#children.get(task);
    if (child === undefined) {
      const { plan } = this.plan.nodes.get(task.node)!.nested!;
      child = new Machine(plan, childOf(task)!, {
        root: this.#root,
        prefix: `${this.#prefix}${task.id}/`,
        path: `${this.#path}${task.node}/`,
      });
      this.#children.set(task, child);
    }
    child.#tasks.effects = this.#tasks.effects;
    return child;
  }

  /** Rebuilds the task counters and the subgraph machines from the run's state. */
  #read(): void {
    this.#tasks.read();
    this.#children.clear();
    this.#readChildren();
  }

  #readChildren(): void {
    for (const task of this.run.tasks) if (task.state.is === "inside") this.#child(task);
  }

  /** Fails the run if a reducer or a limit throws. Rethrows `GRAPH_CHANGED`: with a reducer missing, the outcome is unknown. */
  #guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      if (isMeshError(error, "GRAPH_CHANGED")) throw error;
      this.#fail(toMeshError(error).toJSON());
    }
  }

  /** True if no task is executing, in this graph or any of its subgraphs. */
  get #asleep(): boolean {
    if (this.#tasks.busy > 0) return false;
    for (const child of this.#children.values()) if (!child.#asleep) return false;
    return true;
  }

  #settle(): void {
    const { run } = this;
    if (run.status === "running" || run.status === "waiting") {
      run.status = this.#asleep ? "waiting" : "running";
    }
    if (this.#root !== this) return;
    const asleep = run.status === "waiting" || (run.status === "compensating" && this.#asleep);
    if (isOver(run) || asleep) this.#tasks.effects.push({ type: "rest" });
  }
}
