import { MeshError, isMeshError } from "@plexus/core";
import { MESH_VERSION } from "../../base/mesh-version.ts";
import { ask } from "../control/control-request.ts";
import type { InstanceInfo } from "../directory.ts";
import type { Runtime } from "../runtime.ts";

const ANSWER_MS = 2_000;

/** Every release since 0.2.0 announces `obeysHalts`, which a host without Plexus does not. */
function isOlder({ obeysHalts, meshVersion = 1 }: InstanceInfo): boolean {
  return obeysHalts === true && meshVersion < MESH_VERSION;
}

/** Throws `CONFLICT` if a host of a release before 0.11.0 is running. */
export async function assertNoOlderHost(runtime: Runtime): Promise<void> {
  const hosts = [...runtime.directory.peers()].map(({ info }) => info).filter(isOlder);
  const gone = await Promise.all(hosts.map(({ instance }) => isGone(runtime, instance)));
  const running = hosts.find((_, at) => !gone[at]);
  if (running === undefined) return;
  const { agent, instance, host, pid } = running;
  const text = `A host of ${agent} (process ${pid} on ${host}) runs Plexus 0.10.0 or older, which cannot share a mesh with this release. Drain and stop all such hosts, and then start the new ones. Events and tasks wait at the broker meanwhile.`;
  throw new MeshError("CONFLICT", text, { retryable: false, details: { agent, instance } });
}

/**
 * The record of a killed host stays in the registry until it expires, but nothing listens on its
 * subject. A host that is only silent may be busy, so it counts as running.
 */
async function isGone(runtime: Runtime, instance: string): Promise<boolean> {
  try {
    // Hosts of entities and graphs answer no ping.
    await ask(runtime, instance, "describe", ANSWER_MS);
    return false;
  } catch (error) {
    if (!isMeshError(error)) throw error;
    // A user who may not ask cannot tell, and the mesh's version then decides.
    return error.code === "NO_AGENT" || error.code === "UNAUTHORIZED";
  }
}
