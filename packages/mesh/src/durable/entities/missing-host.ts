import { MeshError, didYouMean } from "@plexus/core";
import { allStopped, whyGone } from "../../runtime/control/stopped-hosts.ts";
import type { EntityRoute } from "./command-route.ts";

/** The error of a command that no host has received. */
export function noHost({ runtime, entity, name }: EntityRoute, key: string, ms: number): MeshError {
  const remedy = runtime.directory.has(entity)
    ? ` The logs of the processes that host ${entity} say why.`
    : ` Host ${entity}.${didYouMean(entity, runtime.directory.agents())}`;
  const text = `${entity}.${name}: no process served the partition of ${JSON.stringify(key)} for ${ms} ms.${runtime.quorum.reason || remedy}`;
  return new MeshError("NO_AGENT", text);
}

/** The error of a command that may have run, and that its id makes safe to repeat. */
export function hostLost({ entity, name }: EntityRoute): MeshError {
  const text = `${entity}.${name}: its host vanished before it answered, and no other has taken over.`;
  return new MeshError("TIMEOUT", text, { retryable: true, details: { hostLost: true } });
}

/** Logs once that commands wait for an entity without a host. */
export function warnOfNoHost({ runtime, entity }: EntityRoute): void {
  const { directory, subjects, log, link } = runtime;
  if (!link.connected || !directory.newlyMissed(entity)) return;
  const text = `no process hosts ${entity} in mesh ${subjects.mesh}; commands wait.`;
  log.warn({ entity }, text + didYouMean(entity, directory.agents()));
}

/** Finds the error with which the broker blocks every host of the entity, if it does. */
export function findObstacle({ runtime, entity, name }: EntityRoute) {
  const hosts = runtime.directory.candidates(entity, name).map(({ info }) => info);
  return runtime.directory.has(entity) ? allStopped(hosts, "commands") : whyGone(runtime, entity);
}
