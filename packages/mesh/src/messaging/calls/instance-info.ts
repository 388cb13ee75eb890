import { MeshError, parseShare, quote, type Agent } from "@plexus/core";
import { fromEnvironment, wrongVariable } from "../../base/environment.ts";
import { isShare } from "../../runtime/canaries.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import { isolationInfo } from "../../runtime/isolation.ts";
import { labelFrom } from "../../base/locality.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { MESH_VERSION } from "../../base/mesh-version.ts";
import type { HostOptions } from "./host-options.ts";

/** The canary field of an instance's record. Throws `INVALID_CONTRACT` for a bad option, and `INVALID_INPUT` for a bad variable. */
export function canaryInfo({ canary }: HostOptions): Pick<InstanceInfo, "canary"> {
  if (canary !== undefined) {
    if (isShare(canary)) return { canary };
    const text = `canary must be a share from 0 to 1, such as 0.05, not ${quote(canary)}.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  const text = fromEnvironment("PLEXUS_CANARY");
  if (text === undefined) return {};
  const share = parseShare(text);
  if (share !== undefined) return { canary: share };
  throw wrongVariable("PLEXUS_CANARY", text, "a share from 0% to 100%, such as 5% or 0.05");
}

/** The canary fields of an owner of partitions. A canary's process may also host entities. */
export function ownerCanaryInfo(
  { log }: Runtime,
  agent: string,
  hasThreads: boolean,
): Pick<InstanceInfo, "canary" | "ignoresShare"> {
  if (hasThreads) return canaryInfo({});
  if (fromEnvironment("PLEXUS_CANARY") !== undefined)
    log.warn({ agent }, `PLEXUS_CANARY has no effect on ${agent}: entities have no canaries.`);
  return { ignoresShare: true };
}

/** Makes the registry record of a new instance. Throws `INVALID_CONTRACT` for options out of range. */
export function instanceInfo(
  runtime: Runtime,
  contract: Pick<Agent, "name" | "version"> & { readonly capabilities: object },
  options: Pick<HostOptions, "concurrency" | "weight">,
  place: { instance: string; host: string; http: string | undefined },
): InstanceInfo {
  const { concurrency = 128, weight = 1 } = options;
  if (!Number.isInteger(concurrency) || concurrency < 1) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `concurrency must be a whole number of 1 or more, not ${concurrency}.`,
    );
  }
  if (!(weight > 0 && weight <= 100)) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `weight must be above 0 and at most 100, not ${weight}.`,
    );
  }
  return {
    agent: contract.name,
    instance: place.instance,
    name: runtime.name,
    version: labelFrom("PLEXUS_AGENT_VERSION") ?? contract.version,
    capabilities: Object.keys(contract.capabilities),
    weight,
    concurrency,
    host: place.host,
    ...(runtime.places && { place: runtime.places.here }),
    pid: process.pid,
    startedAt: Date.now(),
    meshVersion: MESH_VERSION,
    obeysHalts: true,
    obeysPauses: true,
    takesParts: true,
    ...isolationInfo(runtime, contract.name),
    ...(place.http === undefined ? {} : { http: place.http }),
  };
}
