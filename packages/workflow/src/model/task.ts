import type { RunEvent } from "./event.ts";
import type { Offer, RunState, Target, Task, TaskResult, Undo, Wait } from "./run.ts";

type On<T extends RunEvent["type"]> = Extract<RunEvent, { type: T }>;

/** Creates a task in the `ready` state. */
export function newTask(id: string, target: Target): Task {
  const task: Task = {
    id,
    node: typeof target === "string" ? target : target.node,
    state: { is: "ready" },
    attempt: 1,
    answers: [],
    effects: {},
  };
  return typeof target === "string" ? task : { ...task, sent: { input: target.input } };
}

/** Schedules the most recent pending compensation. If none is left, ends the run and returns false. */
export function undoNext(run: RunState): boolean {
  const undoes = run.undo.pop();
  if (undoes === undefined) {
    run.status = run.canceled ? "canceled" : "failed";
    return false;
  }
  run.status = "compensating";
  run.step++;
  run.tasks = [{ ...newTask(`${run.step}:0`, undoes.path.join("/")), undoes }];
  return true;
}

/** The name of the placeholder compensation that waits for interrupted nodes to end. */
export const STOPPED = "(stopped)";

/** True if the task is the placeholder compensation that waits for stopped nodes. */
export function awaitsStopped({ undoes }: Task): boolean {
  return undoes?.path.at(-1) === STOPPED;
}

/** Adds a child task or run to those that are canceled with this run, or removes a child that has ended. */
export function keepChild(run: RunState, { key, tied }: On<"child">): true {
  if (tied !== undefined) (run.children ??= {})[key] = tied;
  else delete run.children?.[key];
  return true;
}

/** Stores the record of a stopped task in the run's state, replacing any earlier record of that task. */
export function keepStopped(run: RunState, { stopped }: Pick<On<"stopped">, "stopped">): true {
  if (run.stopped?.run !== run.run) run.stopped = { run: run.run, tasks: {} };
  run.stopped.tasks[stopped.id] = stopped;
  return true;
}

/** The result of a finished task, or an empty result for any other task. */
export function resultOf({ state }: Task): TaskResult {
  return state.is === "done" ? state.result : { writes: {}, goto: [] };
}

/** The state of the subgraph that the task is executing, or was executing when it failed. */
export function childOf({ state }: Task): RunState | undefined {
  return "child" in state ? state.child : undefined;
}

/** True when the run has ended, and a new one may begin. */
export function isOver({ status }: RunState): boolean {
  return (
    status === "idle" || status === "completed" || status === "failed" || status === "canceled"
  );
}

/** Adds the compensations of a finished task to the run, followed by those of its subgraph, oldest first. */
export function keepUndo(run: RunState, task: Task, { undo }: TaskResult): void {
  if (undo !== undefined) run.undo.push({ path: [task.node], update: undo });
  const child = childOf(task);
  for (const { path, update } of child ? takeUndo(child) : []) {
    run.undo.push({ path: [task.node, ...path], update });
  }
}

/** Records the result of an effect, which may come from an earlier attempt. Returns false if the task has ended. */
export function keepEffect(task: Task, { name, value, origin }: On<"effect">): boolean {
  const { is } = task.state;
  if (is === "done" || is === "failed") return false;
  task.effects[name] = value;
  if (origin !== undefined) (task.origins ??= {})[name] = origin;
  // Snapshots drop undefined values, so list these effects separately.
  if (value === undefined) (task.voids ??= []).push(name);
  return true;
}

/** Updates a task that has suspended: stores its accepted answers, its timed-out waits, and any wake-up value that it did not use. */
export function keepAnswers(task: Task, { answered, asked = [], late, unused }: On<"waits">): void {
  for (const [index, to] of asked.entries()) {
    if (to !== null) (task.asked ??= {})[task.answers.length + index] = to;
  }
  task.answers.push(...answered);
  if (late !== undefined) (task.late ??= []).push(...late);
  if (unused && task.offer !== undefined) task.spare = withSpare(task.spare ?? [], task.offer);
  delete task.offer;
}

/** Adds a wake-up value that no wait has used. For a wait with a key, it replaces an earlier one, which that wait has refused. */
export function withSpare(spare: readonly Offer[], offer: Offer): Offer[] {
  const id = offer.to?.key === undefined ? undefined : offer.to.id;
  return [...spare.filter(({ to }) => id === undefined || to?.id !== id), offer];
}

/** Removes and returns all pending compensations of the run and its subgraphs, oldest first, with paths relative to this run. */
export function takeUndo(run: RunState): Undo[] {
  const undo = run.undo.splice(0);
  for (const task of run.tasks) {
    const child = childOf(task);
    if (child === undefined) continue;
    for (const { path, update } of takeUndo(child)) {
      undo.push({ path: [task.node, ...path], update });
    }
  }
  return undo;
}

/** Makes failed and interrupted tasks ready again, with a fresh retry count. Finished tasks and subgraphs stay finished. */
export function resetFailed(run: RunState): void {
  if (run.status === "failed") run.status = "running";
  delete run.error;
  run.uncompensated = []; // the stopped nodes in this list will run again
  for (const task of run.tasks) {
    const { state } = task;
    if (state.is === "leaving") continue;
    const child = childOf(task);
    if (child?.status === "completed") task.state = { is: "leaving", child };
    else if (child !== undefined) {
      task.state = { is: "inside", child };
      resetFailed(child);
    } else if (state.is === "failed" || state.is === "running") {
      task.state = { is: "ready" };
      task.before = task.attempt++; // a new number, so that remote work of the old attempt is not mistaken for the next's
      delete task.refusedSince;
      delete task.hostsLost;
      delete task.strays;
      delete task.turn;
    }
  }
}

/** Whether a failed run has a task to retry. False if the run, or its subgraph, failed between two steps. */
export function canRetry({ status, tasks }: RunState): boolean {
  if (status !== "failed") return false;
  return tasks.some(({ state }) => {
    if (state.is !== "failed") return false;
    return state.child?.status !== "failed" || canRetry(state.child);
  });
}

/** Type guard for a wait on the event with this name. */
export function awaits(wait: Wait, name: string): wait is Extract<Wait, { kind: "event" }> {
  return wait.kind === "event" && wait.name === name;
}

/** Builds the wake-up value for a waiting task from an answer or event that has arrived. */
export function offerOf(wait: Wait, value: unknown): Offer {
  const { until } = wait;
  return { value, ...(until === undefined ? {} : { until }), ...askedIn(wait) };
}

/** Builds the wake-up value that tells a waiting task that its timer has fired. */
export function timedOut(wait: Wait): Offer {
  const deadline = wait.kind === "time" ? wait.deadline : undefined;
  return { timedOut: true, ...(deadline === undefined ? {} : { deadline }), ...askedIn(wait) };
}

function askedIn(wait: Wait): Pick<Offer, "asked" | "to"> {
  const to = wait.asked && { to: wait.asked };
  if (wait.kind !== "interrupt" || wait.name === undefined) return { ...to };
  return { ...to, asked: { name: wait.name, question: wait.value } };
}

/** True if the recorded effect `value` is the answer to a question with this name. */
export function isKept(name: string, value: unknown): value is Offer {
  return (value as Offer | null | undefined)?.asked?.name === name;
}
