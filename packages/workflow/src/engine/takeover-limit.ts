import { MAX_DEATHS, MeshError, type WireError } from "@plexus/core";
import type { StepTasks } from "./step-tasks.ts";
import type { RunState } from "../model/run.ts";
import { childOf } from "../model/task.ts";

/**
 * Counts a takeover from a process that ended while executing the run. At the limit, fails the open tasks and returns their error, so that
 * a node that crashes one process after another is not executed forever.
 */
export function countTakeover(run: RunState, tasks: StepTasks): WireError | undefined {
  if (++run.takeovers < MAX_DEATHS) return undefined;
  run.takeovers = 0;
  const open = run.tasks.filter(
    ({ state: { is } }) => is === "running" || is === "leaving" || is === "inside",
  );
  const nodes = open.map(({ node }) => node).join(", ");
  const text = `${MAX_DEATHS} processes have ended, one after the other, while they executed ${nodes}.`;
  const error = new MeshError("AGENT_LOST", text, { retryable: false }).toJSON();
  for (const task of open) {
    const child = childOf(task);
    if (task.state.is === "inside") tasks.busy++;
    tasks.end(task, { is: "failed", error, ...(child ? { child } : {}) });
  }
  return error;
}
