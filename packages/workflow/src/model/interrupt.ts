import { MeshError, fingerprint } from "@plexus/core";
import { waitingTasks } from "./task-lookup.ts";
import type { RunState, Wait } from "./run.ts";

/** An open question. The run waits until it is answered. */
export interface Interrupt {
  /** Pass this id as `interrupt` in `new Command({ resume, interrupt })`. */
  readonly id: string;
  readonly node: string;
  /** The question that the node passed to `ctx.interrupt`. */
  readonly value: unknown;
  /** Why the last answer was rejected. */
  readonly problem?: string;
  /** When the node continues without an answer, in ms since the epoch. */
  readonly until?: number;
}

/** A wait that is not a question: for an event, for a time, or for an event with a timeout. */
export interface PendingWait {
  readonly node: string;
  /** The name of the awaited event, as passed to `signal`. */
  readonly event?: string;
  /** When the node continues, or polls its condition again, in ms since the epoch. */
  readonly until?: number;
  /** When the node stops polling its condition, in ms since the epoch. */
  readonly deadline?: number;
}

/** The waits for events and timers of a run and its active subgraphs. Questions are not included. */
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

/** The open questions of a run and its active subgraphs. */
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

/** The JSON Schemas of the answers to open questions, by interrupt id. Undefined if no question has a schema. */
export function answerSchemasOf(run: RunState): Record<string, unknown> | undefined {
  let schemas: Record<string, unknown> | undefined;
  for (const { id, task } of waitingTasks(run)) {
    if (task.state.is !== "waiting" || task.state.wait.kind !== "interrupt") continue;
    if (task.state.wait.takes !== undefined) (schemas ??= {})[id] = task.state.wait.takes;
  }
  return schemas;
}

/** The keys of the open questions that are meant for the caller, by interrupt id. */
export function callerQuestionsOf(run: RunState): Record<string, string> | undefined {
  let keys: Record<string, string> | undefined;
  for (const { id, task } of waitingTasks(run)) {
    if (task.state.is !== "waiting" || task.state.wait.kind !== "interrupt") continue;
    if (task.state.wait.forCaller) (keys ??= {})[id] = questionKey(run, id, task.state.wait);
  }
  return keys;
}

/** A key that identifies a question within its thread. The interrupt id is not enough, because a node's questions share it. */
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

/** The id of the open interrupt that an answer is for: the one that it names, or else the only one. Throws `NO_RUN` or `INVALID_INPUT`. */
export function answeredInterrupt(
  thread: string,
  ids: readonly string[],
  named: string | undefined,
): string {
  if (ids.length === 0)
    throw new MeshError("NO_RUN", `On thread ${thread} no run waits for an answer.`);
  const which = named ?? (ids.length === 1 ? ids[0] : undefined);
  if (which !== undefined && ids.includes(which)) return which;
  const text = `The run on thread ${thread} waits for ${ids.length} answers: say which one, by interrupt: ${ids.join(", ")}.`;
  throw new MeshError("INVALID_INPUT", text, { details: { interrupts: ids } });
}
