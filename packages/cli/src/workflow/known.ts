import { MeshError, closest, failureFacts, isMeshError, withFacts } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { graphContract, hostedGraphs, knownGraphs } from "@plexus/workflow";
import { isOfRun } from "../terminal/failure.ts";

/** Says that no process hosts a graph, or ever has, and which graphs there are. */
export async function unhostedGraph(mesh: Mesh, graph: string): Promise<MeshError> {
  const known = await knownGraphs(mesh);
  const hosted = hostedGraphs(mesh);
  const meant = known.includes(graph) ? undefined : closest(graph, known);
  const others = known.filter((name) => name !== graph && !hosted.includes(name));
  const text = [
    known.includes(graph)
      ? `No process hosts graph ${graph} in mesh ${mesh.mesh}.`
      : `No process has ever hosted graph ${graph} in mesh ${mesh.mesh}.`,
    ...(meant === undefined ? [] : [`Did you mean ${meant}?`]),
    ...(hosted.length === 0 ? [] : [`Hosted are: ${hosted.join(", ")}.`]),
    ...(others.length === 0 ? [] : [`Without a host: ${others.join(", ")}.`]),
  ];
  return new MeshError("NO_AGENT", text.join(" "));
}

/** Runs an operation on a graph's thread, and rewords its errors in terms of the graph. */
export async function aboutGraph<T>(mesh: Mesh, graph: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    const unknown = isMeshError(error, "NO_RUN") && !(await knownGraphs(mesh)).includes(graph);
    throw unknown ? await unhostedGraph(mesh, graph) : inTermsOfGraphs(error, graph);
  }
}

/** Rewords an error that names a graph's hosting agent, so that it names the graph. */
function inTermsOfGraphs(error: unknown, graph: string): unknown {
  if (!isMeshError(error) || isOfRun(error)) return error;
  const { name } = graphContract(graph);
  if (!error.message.includes(name)) return error;
  const text =
    error.code === "NO_AGENT"
      ? `No process hosts graph ${graph}, or no host has taken the thread over.`
      : error.message.replaceAll(name, graph);
  const { code, retryable, details } = error;
  const same = new MeshError(code, text, { cause: error, retryable, details });
  return withFacts(same, { hints: failureFacts(error).hints });
}
