import { asRecorded, isListed, isDoubtful, settledWithin } from "@plexus/core";
import type { Effect, RunEvent } from "../model/event.ts";
import { nodeAt, type Plan } from "../model/plan.ts";
import type { RunState, StoppedTask, Task, Undo } from "../model/run.ts";
import { outstanding, ownTask } from "../model/task-lookup.ts";
import {
  awaitsStopped,
  childOf,
  isKept,
  keepEffect,
  keepStopped,
  STOPPED,
  undoNext,
} from "../model/task.ts";

/** The part of the recorder that {@link StoppedNodes} uses. */
export interface StateRecorder {
  readonly plan: Plan;
  readonly run: RunState;
  readonly active: boolean;
  /** Whether the run's whole state can be stored as one record. False if the state in memory is incomplete or cannot be encoded. */
  canRewrite(): boolean;
  take(event: RunEvent): boolean;
  /** Carries out the engine's effects, and finishes a handover to another process that only waited for interrupted nodes to end. */
  release(effects: readonly Effect[]): void;
  /** Records the state as it is now, and carries out the effects. */
  rewrite(effects: readonly Effect[]): void;
}

/** The current step of a run, as it was before an event was applied. */
export type StepBefore = Pick<RunState, "tasks" | "step"> & { readonly failed: boolean };

type Outcome = RunEvent | Promise<RunEvent>;

/** How long a stopped node without a `timeout` may take to return. */
const RETURN_MS = 10_000;

/**
 * Compensates the nodes that a failure or a cancellation stops. The engine ignores what such a node does afterwards, so this class
 * records how the node ends, and adds it to the compensations when the whole run ends.
 *
 * That last change is recorded as a whole state, because no event expresses it.
 */
export class StoppedNodes {
  readonly #recorder: StateRecorder;
  readonly #thread: string;
  /** The outcome of the last attempt that this process started, for each task that has a compensation. */
  readonly #outcomes = new WeakMap<Task, Outcome>();
  /** Ids of the tasks that another process may have been executing. */
  readonly #inherited: ReadonlySet<string>;
  /** The stopped tasks that still run here, by id. */
  readonly #running = new Map<string, { readonly task: Task; readonly ended: Promise<void> }>();
  /** Set while the run waits for nodes that a failure or cancellation has interrupted. Resolves when they have ended. */
  waiting: Promise<void> | undefined;

  constructor(recorder: StateRecorder, thread: string, inherited: readonly string[]) {
    this.#recorder = recorder;
    this.#thread = thread;
    this.#inherited = new Set(inherited);
  }

  began(task: Task, outcome: Outcome): void {
    this.#outcomes.set(task, outcome);
  }

  /** Keeps the result of an effect that was under way when its node was stopped. */
  noteEffect(event: Extract<RunEvent, { type: "effect" }>): void {
    const stopped = this.#running.get(event.task);
    if (stopped) keepEffect(stopped.task, event);
  }

  /** Finds the compensable nodes that the engine has just stopped for an event. Undefined if there is nothing to record. */
  find(event: RunEvent, before: StepBefore): StoppedTask[] | undefined {
    const { run } = this.#recorder;
    const ends = !before.failed && run.error !== undefined;
    if (run.error !== undefined && isDoubtful(run.error)) return undefined; // nothing is undone
    if (event.type === "start" || (event.type === "cancel" && event.keep)) return undefined;
    const source = "task" in event ? event.task : undefined;
    if (!ends && !source?.includes("/")) return undefined;
    const step = ends ? before.tasks.map((task) => found(task)) : failedAround(run, source!);
    const added = [...stoppedIn(step, source)].flatMap((one) => this.#ifConcerned(one));
    if (!ends) return added.length > 0 ? added : undefined;
    const any = added.length > 0 || run.stopped?.run === run.run;
    return any && this.#recorder.canRewrite() ? added : undefined;
  }

  /**
   * Records the nodes that {@link find} has returned.
   * @returns true if the whole run has ended: its compensations then wait for these nodes
   */
  record(added: readonly StoppedTask[], before: StepBefore): boolean {
    const { run } = this.#recorder;
    for (const one of added) this.#watch(one);
    if (run.error === undefined) {
      for (const one of added) this.#note(one);
      return false;
    }
    for (const stopped of added) keepStopped(run, { stopped });
    const { path } = Object.values(run.stopped!.tasks)[0]!;
    run.stopped!.step = { number: before.step, tasks: before.tasks };
    if (run.status === "compensating") run.undo.push(run.tasks[0]!.undoes!);
    run.undo.push({ path: [...path, STOPPED], update: {} });
    run.step = before.step;
    beginUndo(run);
    this.#recorder.rewrite([]);
    return true;
  }

  /** Waits for the stopped nodes that still run. If the whole run has ended, it then adds their compensations. */
  settle(): Promise<void> | undefined {
    if (this.waiting) return undefined;
    if (this.#running.size === 0 && !(this.#isDue && this.#recorder.canRewrite())) return undefined;
    return (this.waiting = this.#settle());
  }

  /** True while the run's compensations cannot start, because interrupted nodes have yet to end. */
  get #isDue(): boolean {
    const { status, tasks } = this.#recorder.run;
    return status === "compensating" && awaitsStopped(tasks[0]!);
  }

  async #settle(): Promise<void> {
    // Loop, because more nodes may be interrupted during the wait.
    do await Promise.all(Array.from(this.#running.values(), ({ ended }) => ended));
    while (this.#running.size > 0);
    this.waiting = undefined;
    const { run, active } = this.#recorder;
    if (!active) return;
    if (!this.#isDue) return this.#recorder.release([]);
    const { tasks, step } = run.stopped!;
    delete run.stopped;
    const undos = run.undo.map((undo, index) => ({ undo, at: index }));
    for (const one of Object.values(tasks)) {
      const undo = this.#undoOf(one);
      if (undo === "impossible") run.uncompensated.push(one.path.join("/"));
      else if (undo !== undefined) undos.push({ undo, at: (one.after ?? run.undo.length) - 0.5 });
    }
    run.undo = undos.toSorted((a, b) => a.at - b.at).map(({ undo }) => undo);
    // Restore the original step, so that a run with nothing to compensate can still be retried.
    run.tasks = step!.tasks;
    run.step = step!.number;
    this.#recorder.rewrite(beginUndo(run) ? outstanding(run) : [{ type: "rest" }]);
  }

  /** If the stopped node is still running in this process, waits for its outcome and records it. */
  #watch(stopped: StoppedTask): void {
    const { id, path, task } = stopped;
    const outcome = this.#outcomes.get(task);
    if (outcome === undefined || !stopped.running) return;
    const { plan, run: state } = this.#recorder;
    const { run } = state;
    const { timeoutMs } = nodeAt(plan, path)!;
    let end: RunEvent | undefined;
    const noted = Promise.resolve(outcome).then((event) => (end = event));
    const noteEnd = async (): Promise<void> => {
      await settledWithin(noted, timeoutMs < Infinity ? timeoutMs : RETURN_MS);
      if (this.#running.get(id)?.task === task) this.#running.delete(id);
      if (state.run === run) this.#note({ ...stopped, ...endOf(end) });
    };
    this.#running.set(id, { task, ended: noteEnd() });
  }

  #note(stopped: StoppedTask): void {
    const { run, active } = this.#recorder;
    const task = run.tasks[0]?.id;
    if (active && task !== undefined) this.#recorder.take({ type: "stopped", task, stopped });
  }

  #ifConcerned({ id, path, task }: Found): StoppedTask[] {
    const { plan, run } = this.#recorder;
    const node = nodeAt(plan, path);
    if (node?.compensate === undefined) return [];
    const { is } = task.state;
    const running = is === "running" && (this.#outcomes.has(task) || this.#inherited.has(id));
    const rests = is === "waiting" || task.attempt > 1 || task.offer !== undefined;
    if (!running && !hasEffects(task) && !(rests && node.compensateStopped)) return [];
    return [
      { id, path, task, running, ...(run.error === undefined && { after: run.undo.length }) },
    ];
  }

  /** The compensation for a stopped node. Undefined if the node has no known side effects. */
  #undoOf({ id, path, task, running, returned }: StoppedTask): Undo | "impossible" | undefined {
    if (returned !== undefined) return { path, update: returned };
    const { plan, run } = this.#recorder;
    if (nodeAt(plan, path)?.compensateStopped !== undefined) {
      const execution = `${this.#thread}/${run.run}/${id}`;
      return { path, update: {}, stopped: { execution, effects: effectsOf(task) } };
    }
    return running || hasEffects(task) ? "impossible" : undefined;
  }
}

/** Derives a stopped node's final state from its attempt's outcome. An update that cannot be stored counts as no outcome. */
function endOf(outcome: RunEvent | undefined): Pick<StoppedTask, "running" | "returned"> {
  if (outcome?.type !== "done") return { running: outcome === undefined };
  try {
    return { running: false, returned: asRecorded(outcome.result.undo) };
  } catch {
    return { running: true };
  }
}

function beginUndo(run: RunState): boolean {
  if (!undoNext(run)) return false;
  run.tasks[0]!.state = { is: "running" };
  return true;
}

/** The subgraph around the task `source` that has just failed without ending the run, if there is one. */
function failedAround(run: RunState, source: string): Found[] {
  let around: Found | undefined;
  for (let inner: RunState | undefined = run; inner; inner = around && childOf(around.task)) {
    const id = source.split("/")[around?.path.length ?? 0];
    const task: Task | undefined = id === undefined ? undefined : ownTask(inner, id);
    if (task === undefined) break;
    around = found(task, around);
    if (task.state.is === "leaving") return task.state.child.status === "failed" ? [around] : [];
  }
  return [];
}

type Found = Pick<StoppedTask, "id" | "path" | "task">;

function found(task: Task, around?: Found): Found {
  const id = around ? `${around.id}/${task.id}` : task.id;
  return { id, path: [...(around?.path ?? []), task.node], task };
}

/** Yields the unfinished nodes among these tasks and their subgraphs. Skips subgraphs that failed earlier and were handled then. */
function* stoppedIn(tasks: readonly Found[], source: string | undefined): Generator<Found> {
  for (const one of tasks) {
    const { is } = one.task.state;
    const child = childOf(one.task);
    if (child === undefined) {
      if (is !== "done" && is !== "failed") yield one;
    } else if (child.status !== "failed" || source?.startsWith(`${one.id}/`)) {
      const inner = child.tasks.map((task) => found(task, one));
      yield* stoppedIn(inner, source);
    }
  }
}

function hasEffects(task: Task): boolean {
  return Object.keys(effectsOf(task)).length > 0;
}

/** The results of the node's own effects, without the engine's internal records and the answers to named questions. */
function effectsOf({ effects, voids = [] }: Task): Record<string, unknown> {
  const names = [...new Set([...Object.keys(effects), ...voids])];
  const own = names.filter((name) => isListed(name) && !isKept(name, effects[name]));
  return Object.fromEntries(own.map((name) => [name, effects[name]]));
}
