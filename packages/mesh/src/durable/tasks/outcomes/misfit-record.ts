import type { Envelope, MeshError, ResolvedDurability } from "@plexus/core";
import { HISTORY, parseHistory } from "../message.ts";
import type { EndingRun } from "./ending-run.ts";
import { queueForPeer } from "./later-attempt.ts";

/** An execution whose handler has failed. */
export type FailedRun = EndingRun & {
  readonly envelope: Envelope;
  readonly durability: ResolvedDurability;
};

/** Each pass runs the handler up to its failure, and the task's headers list the passes. */
const MAX_PASSES = 20;

/**
 * Passes a task whose record does not fit this host's code to a host that has not tried it. Hosts
 * cannot be asked beforehand, as they are about an input, because only the handler knows the schema.
 * @returns false if no host is left
 */
export function passOnMisfit(run: FailedRun, misfit: MeshError): Promise<boolean> {
  const { owner, address, instance } = run;
  const { directory } = owner.services.runtime;
  const startedAt = directory.get(instance)?.info.startedAt ?? Date.now();
  // Hosts of one release start together, so the most distant start is the likeliest to differ.
  const peers = directory
    .candidates(owner.agent, address.capability)
    .map(({ id, info }) => ({ id, distance: Math.abs(info.startedAt - startedAt) }))
    .toSorted((a, b) => b.distance - a.distance)
    .map(({ id }) => id);
  return passToUntried(run, misfit, peers);
}

/**
 * Passes a task, without using an attempt, to the first of `peers` that has not failed it. A
 * tenant's task stays in its queue, so one host may get it several times.
 * @returns false if no peer is left, or if `maxHosts` different ones have failed the task
 */
export async function passToUntried(
  run: FailedRun,
  error: MeshError,
  peers: readonly string[],
  maxHosts = Infinity,
): Promise<boolean> {
  const { instance, ownership } = run;
  const before = parseHistory(run.delivered.header(HISTORY)).at(-1)?.unfit ?? [];
  const unfit = [...before, instance];
  const peer = peers.find((id) => !unfit.includes(id));
  const isExhausted = unfit.length > MAX_PASSES || new Set(unfit).size >= maxHosts;
  if (peer === undefined || isExhausted) return false;
  ownership.yieldToRetry();
  await queueForPeer(run, error, run.envelope, peer, run.durability, unfit).catch(() =>
    ownership.abandon(),
  );
  return true;
}
