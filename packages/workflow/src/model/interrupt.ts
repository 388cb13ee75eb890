import { fingerprint } from "@plexus/core";
import { waitingTasks } from "./task-lookup.ts";
import type { RunState, Wait } from "./run.ts";

/** A question that a run waits to be answered. */
export interface Interrupt {
  /** Names it in `new Command({ resume, interrupt })`. */
  readonly id: string;
  readonly node: string;
  /** What the node has asked. */
  readonly value: unknown;
  /** Why the last answer was not taken. */
  readonly problem?: string;
  /** When the node continues without an answer, in ms since the epoch. */
  readonly until?: number;
}

/** What a run waits for besides answers: an event, a time, or an event until a time. */
export interface PendingWait {
  readonly node: string;
  /** Told by `signal`. */
  readonly event?: string;
  /** When it continues, or looks at its condition again, in ms since the epoch. */
  readonly until?: number;
  /** When it gives its condition up, in ms since the epoch. */
  readonly deadline?: number;
}

/** What a run, and the subgraphs it is in, wait for besides answers. */
export function pendingWaits(run: RunState): PendingWait[] {
  const waits: PendingWait[] = [];
  for (const { task } of waitingTasks(run)) {
    if (task.state.is !== "waiting" || task.state.wait.kind === "interrupt") continue;
    const { wait } = task.state;
    waits.push({
      node: task.node,
      ...(wait.kind === "event" && { event: wait.name }),
      ...(wait.until !== undefined && { until: wait.until }),
      ...(wait.kind === "time" && wait.deadline !== undefined && { deadline: wait.deadline }),
    });
  }
  return waits;
}

/** The open questions of a run and of the subgraphs it is in. */
export function interruptsOf(run: RunState): Interrupt[] {
  const interrupts: Interrupt[] = [];
  for (const { id, task } of waitingTasks(run)) {
    if (task.state.is !== "waiting" || task.state.wait.kind !== "interrupt") continue;
    const { value, problem, until } = task.state.wait;
    interrupts.push({
      id,
      node: task.node,
      value,
      ...(problem !== undefined && { problem }),
      ...(until !== undefined && { until }),
    });
  }
  return interrupts;
}

/** Which answers the open questions take, by their ids. Undefined if none has said so. */
export function answerSchemasOf(run: RunState): Record<string, unknown> | undefined {
  let schemas: Record<string, unknown> | undefined;
  for (const { id, task } of waitingTasks(run)) {
    if (task.state.is !== "waiting" || task.state.wait.kind !== "interrupt") continue;
    if (task.state.wait.takes !== undefined) (schemas ??= {})[id] = task.state.wait.takes;
  }
  return schemas;
}

/** Tells a question from all others of its thread. An interrupt's id does not: the questions of one node share it. */
export function questionKey({ run }: RunState, task: string, wait: Wait): string {
  const named = wait.kind === "interrupt" && wait.name !== undefined;
  return JSON.stringify([run, task, named ? [wait.name, fingerprint(wait.value)] : wait.op]);
}

/** True while the question of this key is open. */
export function asks(run: RunState, key: string): boolean {
  return [...waitingTasks(run)].some(
    ({ id, task: { state } }) => state.is === "waiting" && questionKey(run, id, state.wait) === key,
  );
}
