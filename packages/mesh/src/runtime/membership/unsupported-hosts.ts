import { MeshError, isMeshError } from "@plexus/core";
import { ask } from "../control/control-request.ts";
import type { InstanceInfo } from "../directory.ts";
import type { Runtime } from "../runtime.ts";

const ANSWER_MS = 2_000;

/** Every release since 0.2.0 announces `obeysHalts`, and every one since 0.9.0 this feature. */
function isUnsupported({ obeysHalts, features }: InstanceInfo): boolean {
  return obeysHalts === true && !features?.includes("retry-steps");
}

/**
 * Throws `CONFLICT` if a host of a release before 0.9.0 is running. The record of a killed host
 * stays in the registry until it expires, so only a host that answers counts.
 */
export async function assertNoUnsupportedHost(runtime: Runtime): Promise<void> {
  const hosts = [...runtime.directory.peers()].map(({ info }) => info).filter(isUnsupported);
  const answers = await Promise.all(hosts.map(({ instance }) => isRunning(runtime, instance)));
  const running = hosts.find((_, at) => answers[at]);
  if (running === undefined) return;
  const { agent, instance, host, pid } = running;
  const text = `A host of ${agent} (process ${pid} on ${host}) runs a Plexus older than 0.9.0, which cannot share a mesh with this release. Stop all such processes, or upgrade them to 0.9.0 first.`;
  throw new MeshError("CONFLICT", text, { retryable: false, details: { agent, instance } });
}

async function isRunning(runtime: Runtime, instance: string): Promise<boolean> {
  try {
    // Hosts of entities and graphs answer no ping.
    await ask(runtime, instance, "describe", ANSWER_MS);
    return true;
  } catch (error) {
    if (isMeshError(error)) return false;
    throw error;
  }
}
