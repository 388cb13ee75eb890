import type { Checkpointer, Entity, ThreadKeeper } from "@plexus/core";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import { graphContract } from "./graph-contract.ts";
import { GraphOwner } from "./graph-owner.ts";
import type { GraphHostOptions, GraphMesh, HostedGraph } from "./graph-port.ts";
import { checkRuns, describeStuck } from "./stuck-runs.ts";
import { stopCheckOf } from "./task-thread.ts";

/** The startup check for stuck runs reads one thread at a time, so that it does not slow the host's real work. */
const AT_START = { forMs: 30_000, atOnce: 1 };

/**
 * Runs a share of a graph's threads in this process. Each thread has one owner among the processes that host the graph. When
 * the owner dies or drains, another host continues from what was recorded. Any process starts and answers runs with {@link
 * remoteGraph}.
 *
 * After its start, the host logs a warning about waiting runs that this version of the graph cannot continue.
 *
 * @example
 * ```ts
 * import { connect, shutdownSignal } from "plexus";
 * import { END, START, StateGraph, hostGraph } from "plexus/workflow";
 * import { z } from "zod";
 *
 * const graph = new StateGraph({ text: z.string() }, { name: "shout" })
 *   .addNode("shout", ({ text }) => ({ text: text.toUpperCase() }))
 *   .addEdge(START, "shout")
 *   .addEdge("shout", END)
 *   .compile();
 *
 * await using mesh = await connect();
 * await using hosted = await hostGraph(mesh, graph);
 * await shutdownSignal();
 * ```
 */
export async function hostGraph(
  mesh: GraphMesh,
  graph: CompiledGraph,
  options: GraphHostOptions = {},
): Promise<HostedGraph> {
  const { lease, ...rest } = options;
  const { log } = mesh;
  const stopCheck = stopCheckOf(mesh);
  const keep = (store: Checkpointer): ThreadKeeper =>
    new GraphOwner(
      mesh,
      graph.with({ checkpointer: store, stopCheck, ...(log && { log }) }),
      store,
    );
  const contract = graphContract(graph.plan.name, lease, graph.plan.forgettable);
  const hosted = await mesh.hostThreads(contract, keep, rest);
  // The check fails only if the broker or a permission is missing, which the host reports anyway.
  if (log) warnOfStuckRuns(mesh, graph, contract).catch(() => undefined);
  return hosted;
}

async function warnOfStuckRuns(
  mesh: GraphMesh,
  { plan, migrations }: CompiledGraph,
  contract: Entity,
): Promise<void> {
  const check = await checkRuns(plan, migrations, mesh.threads(contract), AT_START);
  const found = describeStuck(check);
  if (found !== undefined) mesh.log?.warn(check, `${found} Register a migration, or cancel them.`);
}
