import { apportion } from "./apportion.ts";
import { MeshError } from "../base/errors.ts";
import { buildRing, type Ring, type RingMember } from "../placement/ring.ts";

/** The owner of each partition, indexed by partition. An owner is undefined only if there are no members. */
export type Assignment = readonly (string | undefined)[];

/** The default bound: a member owns at most this many times its fair share, rounded up. */
export const DEFAULT_CAPACITY_FACTOR = 1.25;

/**
 * Assigns partitions to members by consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, SODA 2018, on the ring of Karger
 * et al. 1997): a partition goes to the first member clockwise that still has room.
 *
 * Returns a function for one set of members, which can be called again as `previous` changes.
 * `previous` names the current owner of each partition. An owner keeps its partitions up to its quota, so a join or leave moves only that
 * one member's quota. Without this rule, 64 partitions on 16 members would move up to three times a member's share, because a partition
 * that finds a member full displaces others. `previous` is read from the leases, which every member watches, so all processes that see the
 * same members and leases agree.
 *
 * The result is stable while it is carried out: it stays the same when any subset of its moves is done.
 * @param capacityFactor bound of a member's load relative to its fair share by weight, rounded up; 1 or more
 * @param ringOf builds the members' ring; called only when a partition has to move
 */
export function createAssigner(
  members: readonly RingMember[],
  partitions: number,
  capacityFactor: number = DEFAULT_CAPACITY_FACTOR,
  ringOf: (members: readonly RingMember[]) => Ring<RingMember> = buildRing,
): (previous: Assignment) => Assignment {
  if (!(capacityFactor >= 1)) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `capacityFactor must be 1 or more, not ${capacityFactor}.`,
    );
  }
  const quotas = apportion(members, partitions, capacityFactor);
  let ring: Ring<RingMember> | undefined;
  /** Lists the members in ring order from this partition, up to the first member that `suits` accepts. */
  const offered = (partition: number, suits: (id: string) => boolean): string[] => {
    ring ??= ringOf(members);
    const ids: string[] = [];
    for (const { id } of ring.successors(String(partition))) {
      ids.push(id);
      if (suits(id)) break;
    }
    return ids;
  };
  /** Chooses the partitions that a member above its quota keeps: those for which it comes earliest on the ring. */
  const kept = (id: string, held: readonly number[], quota: number): readonly number[] =>
    held
      .map((partition) => ({
        partition,
        rank: offered(partition, (member) => member === id).length,
      }))
      .toSorted((a, b) => a.rank - b.rank || a.partition - b.partition)
      .slice(0, quota)
      .map(({ partition }) => partition);

  return (previous) => {
    const owners: (string | undefined)[] = Array.from({ length: partitions });
    if (members.length === 0) return owners;
    const room = new Map(quotas);
    for (const [id, held] of Map.groupBy(owners.keys(), (partition) => previous[partition])) {
      if (id === undefined || !quotas.has(id)) continue;
      const quota = quotas.get(id)!;
      const keeps = held.length > quota ? kept(id, held, quota) : held;
      for (const partition of keeps) owners[partition] = id;
      room.set(id, quota - keeps.length);
    }
    for (let partition = 0; partition < partitions; partition++) {
      if (owners[partition] !== undefined) continue;
      const id = offered(partition, (member) => room.get(member)! > 0).at(-1)!;
      owners[partition] = id;
      room.set(id, room.get(id)! - 1);
    }
    return owners;
  };
}
