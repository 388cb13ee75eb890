// A run is parked if an earlier release has recorded calls of one of its nodes that cannot be
// matched exactly. This release leaves such a run as it is.
import {
  MeshError,
  ambiguousName,
  isMeshError,
  quote,
  writeName,
  type EffectRecord,
} from "@plexus/core";
import type { RunState, Task } from "../model/run.ts";
import { childOf, isKept, isOver } from "../model/task.ts";
import { ambiguousWait } from "./recorded-waits.ts";

/** The node that parks a run, and the name of its effect or the kind of its wait. */
export interface ParkedName {
  readonly node: string;
  readonly name: string;
}

/**
 * The name of the record that keeps a run parked if the doubt has shown only while its node ran.
 * It is a reservation, because every release ignores one that no call asks for.
 */
const PARKED = writeName({ kind: "reservation", id: "#parked" });

export function parkingRecord(name: string): { readonly name: string; readonly value: unknown } {
  return { name: PARKED, value: { parked: name } };
}

/** The records of a task's effects, without the answers to its named questions. */
export function effectRecords(task: Task, copy: (value: unknown) => unknown): EffectRecord[] {
  const { effects, voids = [], origins = {} } = task;
  return [...new Set([...Object.keys(effects), ...voids])].flatMap((name) => {
    const origin = Object.hasOwn(origins, name) ? origins[name] : undefined;
    const value = effects[name];
    if (origin === undefined && isKept(name, value)) return [];
    // A node cannot change a string or a number, so only objects are copied.
    return { name, origin, value: () => (typeof value === "object" ? copy(value) : value) };
  });
}

/** Returns the name for which a task must not be executed, if there is one. */
export function parkedNameOfTask(task: Task): string | undefined {
  const record = task.effects[PARKED] as { readonly parked: string } | undefined;
  if (record !== undefined) return record.parked;
  return ambiguousName(effectRecords(task, (value) => value)) ?? ambiguousWait(task);
}

/** Says why an open run is parked, if it is. A subgraph's node is named by its path. */
export function parkedName(run: RunState): ParkedName | undefined {
  if (isOver(run)) return undefined;
  for (const task of run.tasks) {
    if (task.state.is === "done" || task.state.is === "failed") continue;
    const child = childOf(task);
    const inner = child && parkedName(child);
    if (inner) return { ...inner, node: `${task.node}/${inner.node}` };
    const name = parkedNameOfTask(task);
    if (name !== undefined) return { node: task.node, name };
  }
  return undefined;
}

export function parkedProblem({ node, name }: ParkedName): string {
  return `node ${node} is parked, because its calls of ${quote(name)} began without keys and cannot be told apart`;
}

/** The error with which a parked run refuses answers and signals. */
export function parkedError(graph: string, found: ParkedName): MeshError {
  const problem = parkedProblem(found);
  const text = `A run of graph ${graph} cannot continue: ${problem}. Let a host of Plexus 0.9.0 finish the run, or cancel it.`;
  return new MeshError("GRAPH_CHANGED", text, { details: { problems: [problem], parked: found } });
}

/** Reads the refusal of a parked run, which may have come from another process. */
export function parkedIn(error: unknown): ParkedName | undefined {
  if (!isMeshError(error, "GRAPH_CHANGED") && !isMeshError(error, "OVERLOADED")) return undefined;
  return (error.details as { parked?: ParkedName } | undefined)?.parked;
}
