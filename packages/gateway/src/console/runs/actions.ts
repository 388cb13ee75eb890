import { MeshError, isMeshError, quote } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { hostedGraphs, remoteGraph, type RemoteGraph } from "@plexus/workflow";
import { z } from "zod";
import { write } from "../frame/route.ts";

const name = z.string().min(1).max(1_024);

/** The input that names a thread. */
export const thread = z.object({ graph: name, id: name });
/** The input that names a thread at a checkpoint, as given in a URL. */
export const threadAt = thread.extend({ checkpoint: z.coerce.number().int().min(0).optional() });

/** How long an action waits for its run, in ms. A longer run continues, and its page shows the progress. */
const timeout = 1_000;
const target = ({ graph, id }: z.output<typeof thread>) => `${graph}/${id}`;

/** The routes that change a run. A run's questions are answered in the inbox. */
export const runActions = (mesh: Mesh) => ({
  "runs/resume": write(thread, target, ({ graph, id }) =>
    statusOrRunning(hosted(mesh, graph).invoke(null, { thread: id, timeout })),
  ),
  "runs/signal": write(thread.extend({ event: name, value: z.unknown() }), target, (input) =>
    statusOrRunning(
      hosted(mesh, input.graph).signal(input.id, input.event, input.value, { timeout }),
    ),
  ),
  "runs/cancel": write(thread, target, async ({ graph, id }, { viewer }) => {
    if (await hosted(mesh, graph).cancel(id, `Canceled by ${viewer.name}.`)) return {};
    throw new MeshError("NO_RUN", `On thread ${quote(id)} no run is under way.`);
  }),
  "runs/fork": write(threadAt.extend({ to: name.optional() }), target, async (input) => {
    const { graph, id, checkpoint, to } = input;
    const options = { ...(checkpoint !== undefined && { checkpoint }), ...(to && { to }) };
    return { id: await hosted(mesh, graph).fork(id, options) };
  }),
});

function hosted(mesh: Mesh, graph: string): RemoteGraph {
  if (hostedGraphs(mesh).includes(graph)) return remoteGraph(mesh, graph);
  const text = `No process hosts graph ${quote(graph)}. Start one: plexus workflow serve <file>.`;
  throw new MeshError("NO_AGENT", text);
}

async function statusOrRunning(
  result: Promise<{ readonly status: string }>,
): Promise<{ status: string }> {
  try {
    return { status: (await result).status };
  } catch (error) {
    // Only a bare `TIMEOUT` means that the run is still going. An unresponsive owner's timeout has a `cause`, and a node's has `details`.
    if (isMeshError(error, "TIMEOUT") && !error.cause && !error.details)
      return { status: "running" };
    throw error;
  }
}
