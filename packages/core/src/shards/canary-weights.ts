import type { Canary } from "../placement/canary.ts";
import type { RingMember } from "../placement/ring.ts";
import { apportion } from "./apportion.ts";

/** The largest weight that a ring accepts. It keeps each quota far above the least weight, which stands for no partition. */
const TOTAL_WEIGHT = 100;

/**
 * Reweighs members so that the canary's version owns its share of the partitions. A side with any share gets at least one partition.
 * A side without a share stays a member, and so takes over if the other side is gone.
 */
export function canaryWeights(
  members: readonly (RingMember & { readonly version: string })[],
  { version, share }: Pick<Canary, "version" | "share">,
  partitions: number,
): readonly RingMember[] {
  const sides = Map.groupBy(members, (member) => member.version === version);
  if (sides.size < 2) return members;
  const [least, most] = [Math.ceil(share), partitions - Math.ceil(1 - share)];
  const due = Math.min(most, Math.max(least, Math.round(share * partitions)));
  return [...sides]
    .flatMap(([isCanary, side]) =>
      Array.from(apportion(side, isCanary ? due : partitions - due, 1)),
    )
    .map(([id, quota]) => ({ id, weight: (TOTAL_WEIGHT * quota) / partitions }));
}
