import type { Effect } from "./event.ts";
import type { Plan } from "./plan.ts";
import type { RunState, Task } from "./run.ts";
import { childOf, isOver } from "./task.ts";

/** A task, together with the plan and run state of the graph or subgraph that contains it. */
export interface Located {
  readonly plan: Plan;
  readonly run: RunState;
  readonly task: Task;
}

/** Finds a task of the run's current step by id, without searching subgraphs. Undefined if the id belongs to another step. */
export function ownTask(run: RunState, id: string): Task | undefined {
  const task = run.tasks[Number(id.slice(id.indexOf(":") + 1))];
  return task?.id === id ? task : undefined;
}

/** The task of that id, in this run or in a subgraph. */
export function locate(plan: Plan, run: RunState, id: string): Located | undefined {
  const slash = id.indexOf("/");
  if (slash < 0) {
    const task = ownTask(run, id);
    return task && { plan, run, task };
  }
  const task = ownTask(run, id.slice(0, slash));
  const child = task && childOf(task);
  const nested = task && plan.nodes.get(task.node)?.nested?.plan;
  return child && nested && locate(nested, child, id.slice(slash + 1));
}

/** Yields every waiting task of the run and its active subgraphs, with the task's full id. */
export function* waitingTasks(run: RunState, prefix = ""): Generator<{ id: string; task: Task }> {
  if (isOver(run)) return;
  for (const task of run.tasks) {
    const id = prefix + task.id;
    if (task.state.is === "waiting") yield { id, task };
    else if (task.state.is === "inside") yield* waitingTasks(task.state.child, `${id}/`);
  }
}

/** The executions and timers that were pending in a recorded state. A process that takes the run over must restart them. */
export function outstanding(run: RunState, prefix = ""): Effect[] {
  if (isOver(run)) return [];
  return run.tasks.flatMap((task): Effect[] => {
    const { state } = task;
    const id = prefix + task.id;
    switch (state.is) {
      case "running":
      case "leaving":
        return [{ type: "execute", task: id }];
      case "backoff":
        return [{ type: "timer", task: id, until: state.until }];
      case "inside":
        return outstanding(state.child, `${id}/`);
      case "waiting": {
        const until = "until" in state.wait ? state.wait.until : undefined;
        return until === undefined ? [] : [{ type: "timer", task: id, until }];
      }
      default:
        return [];
    }
  });
}

/** True if the run has no pending work or timers other than the timeouts of open questions. */
export function onlyAsks(run: RunState): boolean {
  const asking = new Set<string>();
  for (const { id, task } of waitingTasks(run)) {
    if (task.state.is === "waiting" && task.state.wait.kind === "interrupt") asking.add(id);
  }
  return outstanding(run).every((effect) => effect.type === "timer" && asking.has(effect.task));
}

/** Says whether a waiting run pauses between attempts of a node: `only`, or `also` beside a wait. */
export function backoffOf(run: RunState): { backsOff?: "only" | "also" } {
  const waiting = new Set(waitingTasks(run).map(({ id }) => id));
  if (outstanding(run).every((one) => one.type === "timer" && waiting.has(one.task))) return {};
  return { backsOff: waiting.size === 0 ? "only" : "also" };
}

/** When the run next continues by itself, in ms since the epoch. Infinity if only an answer or an event can wake it. */
export function wakesAt(run: RunState): number {
  const times = outstanding(run).map((effect) => (effect.type === "timer" ? effect.until : 0));
  return times.reduce((first, time) => Math.min(first, time), Infinity);
}

/** The ids of the tasks that these effects execute. */
export function executed(effects: readonly Effect[]): string[] {
  return effects.flatMap((effect) => (effect.type === "execute" ? [effect.task] : []));
}
