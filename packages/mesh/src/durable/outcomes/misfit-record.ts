import type { Envelope, MeshError, ResolvedDurability } from "@plexus/core";
import { HISTORY, parseHistory } from "../tasks/message.ts";
import type { EndingRun } from "./ending-run.ts";
import { queueForPeer } from "./later-attempt.ts";

/** Each pass runs the handler up to the record, and the task's headers list the passes. */
const MAX_PASSES = 20;

/**
 * Passes a task whose record does not fit this host's code to a host that has not tried it. Hosts
 * cannot be asked beforehand, as they are about an input, because only the handler knows the schema.
 * @returns false if no host is left
 */
export async function passOnMisfit(
  run: EndingRun & { readonly envelope: Envelope; readonly durability: ResolvedDurability },
  misfit: MeshError,
): Promise<boolean> {
  const { owner, address, instance, ownership } = run;
  const before = parseHistory(run.delivered.header(HISTORY)).at(-1)?.unfit ?? [];
  const unfit = [...before, instance];
  const { directory } = owner.services.runtime;
  const startedAt = directory.get(instance)?.info.startedAt ?? Date.now();
  // Hosts of one release start together, so the most distant start is the likeliest to differ.
  const [peer] = directory
    .candidates(owner.agent, address.capability)
    .filter(({ id }) => !unfit.includes(id))
    .map(({ id, info }) => ({ id, distance: Math.abs(info.startedAt - startedAt) }))
    .toSorted((a, b) => b.distance - a.distance);
  if (peer === undefined || unfit.length > MAX_PASSES) return false;
  ownership.yieldToRetry();
  await queueForPeer(run, misfit, run.envelope, peer.id, run.durability, unfit).catch(() =>
    ownership.abandon(),
  );
  return true;
}
