import { toMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Check } from "./check.ts";
import { isGraphHost } from "../terminal/graph-hosts.ts";

const check = "waiting runs";
const WITHIN_MS = 3_000;

/** Checks for waiting workflow runs that the deployed graphs can no longer continue. Only the hosts have the code, so they are asked. */
export async function runChecks(mesh: Mesh): Promise<Check[]> {
  if (!mesh.agents().some(isGraphHost)) return [];
  const { describeStuck, hostedGraphs, remoteGraph } = await import("@plexus/workflow");
  const ofGraph = async (graph: string): Promise<Check[]> => {
    const found = await remoteGraph(mesh, graph).checkRuns({ within: WITHIN_MS });
    if (found.length === 0) return [unknown(graph, "No host has answered.")];
    return found.map((one): Check => {
      const stuck = describeStuck(one);
      if (stuck !== undefined) {
        const remedy = `Deploy a migration or the earlier version, or end each: plexus workflow cancel ${graph} <thread>`;
        return { check, status: "warn", detail: stuck, remedy };
      }
      const lead = `version ${one.version} of graph ${graph} can continue`;
      return one.complete
        ? { check, status: "ok", detail: `${lead} all of them (${one.checked})` }
        : {
            check,
            status: "unknown",
            detail: `${lead} the ${one.checked} that it has read in time`,
          };
    });
  };
  const all = hostedGraphs(mesh).map((graph) =>
    ofGraph(graph).catch((error: unknown) => [unknown(graph, toMeshError(error).message)]),
  );
  return (await Promise.all(all)).flat();
}

function unknown(graph: string, why: string): Check {
  return { check, status: "unknown", detail: `Those of graph ${graph} were not checked. ${why}` };
}
