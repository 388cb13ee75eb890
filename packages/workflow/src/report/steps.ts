import { withRootCause, type RepeatCause, type WireError } from "@plexus/core";
import { END, START } from "../model/command.ts";
import type { Effect, RunEvent } from "../model/event.ts";
import type { RunState, Target, Task } from "../model/run.ts";
import { locate, outstanding } from "../model/task-lookup.ts";
import { awaitsStopped, childOf, isOver } from "../model/task.ts";
import type { ThreadReader } from "../storage/thread.ts";

/** One execution of a node, with all its attempts. */
export interface RunStep {
  /** `<step>:<index>`, unique in the run. In a subgraph, it is prefixed with the id of the enclosing task and `/`. */
  readonly task: string;
  readonly run: string;
  /** The node's name, or `<node>/<name>` in a subgraph. */
  readonly node: string;
  /** `stopped` means that the run ended before the step did. `tolerated` means that the step failed and the run continued. */
  state: "running" | "waiting" | "retrying" | "done" | "tolerated" | "failed" | "stopped";
  /** Set if this step is the node's compensation. */
  readonly undoes?: true;
  /** The position of the record that started the step, which is a checkpoint. `to` is the position of its last record. */
  readonly from: number;
  to: number;
  /** When the step started, in ms since the epoch. */
  startedAt: number;
  endedAt?: number | undefined;
  retryAt?: number | undefined;
  failures: number;
  /** Set if the step was re-executed because its result was never recorded: the cause of each repeat. */
  repeats?: RepeatCause[];
  /** The error of the last failure, shortened. The message includes the root cause and omits the node's name. */
  error?: Pick<WireError, "code" | "message">;
}

const MAX_MESSAGE = 300;

/** Builds the list of steps from the events that a reader applies. */
export class StepLog {
  readonly steps: RunStep[] = [];
  /** The targets that the last run has chosen, by source node. */
  readonly chosen = new Map<string, Set<string>>();
  readonly #reader: ThreadReader;
  /** The unfinished steps of the last run, by task id. */
  readonly #open = new Map<string, RunStep>();

  constructor(reader: ThreadReader) {
    this.#reader = reader;
    this.#adopt(reader.run, "");
  }

  /** Updates the steps for an event. Call it after the reader has applied the event. */
  note(event: RunEvent, effects: readonly Effect[]): void {
    if (event.type === "child" || event.type === "stopped") return;
    if (event.type === "start") {
      this.#open.clear();
      this.chosen.clear();
      this.#choose(START, event.goto);
    }
    if (event.type === "takeover") {
      // A forked thread's first steps start only when the fork is resumed, so take their start time from this event.
      for (const step of this.#open.values()) if (step.to === 0) step.startedAt = this.#reader.at;
      if (event.cause) this.#repeat(event.cause);
    }
    const step = "task" in event ? this.#open.get(event.task) : undefined;
    if (step) this.#advance(step, event);
    for (const effect of effects) if (effect.type === "execute") this.#begin(effect.task);
    if (isOver(this.#reader.run)) this.settle();
  }

  /** Updates the steps after a record that replaces the run's whole state, which may have reordered the compensations. */
  rewritten(): void {
    const [task] = this.#reader.run.tasks;
    if (task === undefined || !awaitsStopped(task)) {
      if (task?.undoes && !isOver(this.#reader.run)) this.#begin(task.id);
      return;
    }
    const postponed = this.#open.get(task.id);
    if (postponed) this.steps.splice(this.steps.lastIndexOf(postponed), 1);
    this.#open.delete(task.id);
  }

  /** Updates the unfinished steps from the run's current state. */
  settle(): void {
    const { plan, run, at } = this.#reader;
    for (const step of this.#open.values()) {
      const task = locate(plan, run, step.task)?.task;
      step.retryAt = undefined;
      if (task?.state.is === "failed") {
        step.state = "failed";
        step.error ??= brief(task.state.error);
        step.endedAt ??= at;
      } else if (task === undefined || isOver(run)) {
        if (step.state !== "failed") step.state = "stopped";
        step.endedAt ??= at;
      } else {
        step.state = this.#reader.position === 0 ? "waiting" : openState(task); // a fork waits until it is resumed
        step.endedAt = undefined;
        if (task.state.is === "backoff") step.retryAt = task.state.until;
      }
    }
  }

  #repeat(cause: RepeatCause): void {
    for (const effect of outstanding(this.#reader.run)) {
      const step = effect.type === "execute" ? this.#open.get(effect.task) : undefined;
      if (step) (step.repeats ??= []).push(cause);
    }
  }

  #advance(step: RunStep, event: RunEvent): void {
    const { position, at, plan, run } = this.#reader;
    const end = (state: RunStep["state"], goto: readonly Target[]): void => {
      Object.assign(step, { state, endedAt: at });
      this.#choose(step.node, goto);
      this.#open.delete(step.task);
    };
    step.to = position;
    if (event.type === "enters") this.#choose(`${step.node}/${START}`, event.goto);
    if (event.type === "done") end("done", event.result.goto);
    if (event.type !== "failed") return;
    if (!event.isCheck) step.failures++;
    step.error = brief(event.error);
    if (event.retryAt !== undefined) return;
    const isFatal = run.error ?? locate(plan, run, step.task)?.task.state.is === "failed";
    if (event.instead && !isFatal) end("tolerated", event.instead.goto);
    else {
      // Also mark the enclosing subgraphs as failed. One of them may still tolerate the failure later.
      for (let one: RunStep | undefined = step; one; one = this.#around(one.task)) {
        Object.assign(one, { state: "failed", endedAt: at, error: step.error });
      }
    }
  }

  #begin(id: string): void {
    const { plan, run, position, at } = this.#reader;
    const task = locate(plan, run, id)?.task;
    const again = this.#open.get(id);
    if (again) Object.assign(again, { state: "running", endedAt: undefined });
    if (task === undefined || again) return;
    const around = this.#around(id);
    const step: RunStep = {
      task: id,
      run: run.run,
      node: around ? `${around.node}/${task.node}` : task.node,
      state: "running",
      ...(task.undoes && { undoes: true }),
      from: position,
      to: position,
      startedAt: at,
      failures: task.attempt - 1,
    };
    this.#open.set(id, step);
    this.steps.push(step);
  }

  #around(task: string): RunStep | undefined {
    return this.#open.get(task.slice(0, Math.max(0, task.lastIndexOf("/"))));
  }

  /** Adds the steps that were in progress in the reader's initial snapshot. */
  #adopt(run: RunState, prefix: string): void {
    for (const task of run.tasks) {
      if (task.state.is === "done" || task.state.is === "ready") continue;
      this.#begin(prefix + task.id);
      const child = childOf(task);
      if (child) this.#adopt(child, `${prefix}${task.id}/`);
    }
  }

  #choose(from: string, goto: readonly Target[]): void {
    const known = this.chosen.getOrInsertComputed(from, () => new Set());
    for (const to of goto) known.add(typeof to === "string" ? to : to.node);
    if (goto.length === 0) known.add(END); // END is never recorded as a target
  }
}

function openState({ state }: Task): RunStep["state"] {
  if (state.is === "backoff") return "retrying";
  const waits =
    state.is === "waiting" || (state.is === "inside" && state.child.status === "waiting");
  return waits ? "waiting" : "running";
}

function brief({ code, message, cause }: WireError): Pick<WireError, "code" | "message"> {
  return {
    code,
    message: withRootCause({ message: message.replace(/^Node [^\s:]+: /, ""), cause }, MAX_MESSAGE),
  };
}
