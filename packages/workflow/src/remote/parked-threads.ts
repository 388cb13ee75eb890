import { ignoring, mapConcurrently } from "@plexus/core";
import { barePlan } from "../model/recorded-graph.ts";
import type { RunState } from "../model/run.ts";
import { continuationOf } from "../storage/continuation.ts";
import { parkedName, parkedNameOfTask, type ParkedName } from "../waits/parked-runs.ts";
import { graphContract } from "./graph-contract.ts";
import type { GraphMesh } from "./graph-port.ts";

const AT_ONCE = 8;

/**
 * @internal Adds the runs of a graph that are parked to `found`. It needs no host, and only reads.
 * @param failed the threads whose runs a retry would continue
 */
export async function findParkedRuns(
  mesh: GraphMesh,
  graph: string,
  { failed, signal }: { readonly failed: readonly string[]; readonly signal: AbortSignal },
  found: (thread: string, parked: ParkedName) => void,
): Promise<void> {
  const store = mesh.threads(graphContract(graph));
  const open = await Array.fromAsync(store.underWay?.(signal) ?? store.list());
  await mapConcurrently([...new Set([...open, ...failed])], AT_ONCE, async (thread) => {
    signal.throwIfAborted();
    const stored = await store.read(thread).catch(ignoring("FORGOTTEN"));
    const run = stored && continuationOf(stored, barePlan(graph), []).run;
    const parked = run && (run.status === "failed" ? parkedRetry(run) : parkedName(run));
    if (parked) found(thread, parked);
  });
  signal.throwIfAborted(); // the list of open threads may have ended early
}

function parkedRetry({ tasks }: RunState): ParkedName | undefined {
  for (const task of tasks) {
    const name = task.state.is === "done" ? undefined : parkedNameOfTask(task);
    if (name !== undefined) return { node: task.node, name };
  }
  return undefined;
}
