import { MeshError, isMeshError, type StoredThread } from "@plexus/core";
import type { NodePlan, Plan } from "../model/plan.ts";
import { barePlan, planOf, type RecordedGraph } from "../model/recorded-graph.ts";
import type { RunState } from "../model/run.ts";
import { childOf, isOver } from "../model/task.ts";

import { hasOtherFields } from "./changed-channels.ts";
import { adapt, migrationFor, renamedBy, type Migration } from "./migration.ts";
import { readThread, type ThreadReader } from "./thread.ts";
import { COLLECTING, unmergedChannels } from "./unmerged.ts";

/** Whether a graph can continue a thread, which another version may have recorded: unchanged, after adapting it, or not at all. */
export type Continuation =
  | { readonly is: "same"; readonly run: RunState }
  | { readonly is: "adapted"; readonly run: RunState; readonly recorded: RecordedGraph }
  | Stuck;

/** The result for a thread that the graph cannot continue. */
export interface Stuck {
  readonly is: "stuck";
  /** The state as recorded, without adaptation. */
  readonly run: RunState;
  readonly recorded: RecordedGraph;
  readonly problems: readonly string[];
  /** The part of the state that fits the current graph. Only a new run can start from it. */
  readonly remains: RunState;
  /** True if a reducer that this graph lacks may have failed the run. */
  readonly mayHaveFailed: boolean;
}

/**
 * Reads a thread, even if its reducers have changed or are missing, and adapts its state to the graph.
 * @param continues the run is known not to have ended, or is to be retried if it has failed
 */
export function continuationOf(
  stored: StoredThread,
  plan: Plan,
  migrations: readonly Migration[],
  continues = false,
): Continuation {
  const { run, graph: recorded, plan: readWith } = readAnyhow(stored, plan);
  if (recorded === undefined) return { is: "same", run };
  if (readWith === plan) {
    // Pass no migrations: a migration from this version must not apply to this version's own runs.
    const filled = hasOtherFields(run, plan) ? adapt(run, recorded, plan, []) : undefined;
    return filled?.problems.length === 0
      ? { is: "adapted", run: filled.run, recorded }
      : { is: "same", run };
  }
  const adapted = adapt(run, recorded, plan, migrations);
  // A reducer's error is not recorded, so without the reducer, a run that it has failed appears to be running, even while it compensates.
  const isInDoubt = run.status === "running" && (!continues || hasCompensations(run));
  const lost = isInDoubt
    ? unmergedChannels(run).filter(([, { updates }]) => updates.length > 0)
    : [];
  const problems = [
    ...lost.map(([key]) => `channel ${key} has lost its reducer, which may have failed the run`),
    ...adapted.problems,
  ];
  if (problems.length === 0) return { is: "adapted", run: adapted.run, recorded };
  return {
    is: "stuck",
    run,
    recorded,
    problems,
    remains: adapted.run,
    mayHaveFailed: lost.length > 0,
  };
}

function hasCompensations({ undo, tasks }: RunState): boolean {
  return undo.length > 0 || tasks.flatMap((task) => childOf(task) ?? []).some(hasCompensations);
}

function readAnyhow(stored: StoredThread, plan: Plan): ThreadReader {
  try {
    return readThread(plan, stored, COLLECTING);
  } catch (error) {
    // A reducer now throws on updates that it accepted when the thread was recorded. Read again without reducers.
    if (!isMeshError(error, "GRAPH_CHANGED")) throw error;
    return readThread(barePlan(plan.name), stored, COLLECTING);
  }
}

/** The `GRAPH_CHANGED` error that explains why a thread cannot continue and how to fix that. */
export function stuckError({ run, recorded, problems }: Stuck, plan: Plan): MeshError {
  const otherwise = isOver(run) ? "" : ", or cancel the run";
  return new MeshError(
    "GRAPH_CHANGED",
    `A run of graph ${recorded.name} ${recorded.version} cannot continue under version ${plan.version}: ${problems.join("; ")}. Register a migration from ${recorded.version}${otherwise}.`,
    { details: { recorded: recorded.hash, current: plan.hash, problems } },
  );
}

/**
 * Builds a plan from the recorded graph, with the compensations that the current graph still has. This plan can cancel and compensate a run
 * that the current graph cannot continue. The thread stays under its old graph, so no value changes.
 */
export function undoingPlan(
  recorded: RecordedGraph,
  current: Plan,
  migrations: readonly Migration[],
): Plan {
  const plan = planOf(recorded, undefined, COLLECTING);
  lendCompensations(plan, current, renamedBy(migrationFor(recorded, migrations)));
  return plan;
}

function lendCompensations(plan: Plan, from: Plan, renamed: (name: string) => string): void {
  for (const node of plan.nodes.values()) {
    const now = from.nodes.get(renamed(node.name));
    if (now === undefined) continue;
    const { compensate, compensateStopped, retry, timeoutMs } = now;
    const lent: Partial<NodePlan> = { compensate, compensateStopped, retry, timeoutMs };
    Object.assign(node, lent);
    if (node.nested && now.nested)
      lendCompensations(node.nested.plan, now.nested.plan, (same) => same);
  }
}
