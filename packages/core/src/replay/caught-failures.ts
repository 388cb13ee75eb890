import type { Active } from "./active-effect.ts";
import { areSiblings } from "./branch.ts";
import { JOINED, type Place } from "./calls.ts";
import type { Entry, Records } from "./records.ts";

const nameOf = ({ id, origin }: Entry): string => origin?.name ?? id;

/**
 * Detects a sequential loop in which an item's effect had failed, and succeeds in the replay. The item then reaches effects that it had
 * skipped, and their count would give it the records of the next item.
 */
export class CaughtFailures {
  readonly #records: Records;
  /** For the latest effect that runs again: the records of its name's later uses. */
  #later: readonly Entry[] = [];
  /** The rank of that name's first record. */
  #firstRank = -1;

  constructor(records: Records) {
    this.#records = records;
  }

  /** Notes a call that has found no recorded result. */
  runsAgain({ name, use }: Active, place: Place): void {
    const isLater = ({ origin, result, taken }: Entry): boolean =>
      !!result && !taken && !origin!.parallel && (origin!.use ?? 0) > use;
    const named = this.#records.named(name, place);
    if (named.at(-1)?.taken) return;
    const later = named.filter(isLater);
    if (later.length > 0) [this.#later, this.#firstRank] = [later, named[0]!.origin!.rank ?? -1];
  }

  /** Finds an unmatched record of the name that a parallel branch has stored after catching the failure of the call's predecessor. */
  afterFallback(name: string, { after, woken }: Place): Entry | undefined {
    const failed =
      after === undefined || woken !== undefined ? undefined : this.#records.get(after);
    if (failed === undefined) return undefined;
    const followers = this.#records.after(failed.id);
    const path = new Set(followers.filter((one) => hasCaught(one, failed)));
    for (const one of path) {
      if (one.taken || nameOf(one) === nameOf(failed)) continue; // the next item of a loop begins here
      if (nameOf(one) === name && one.result) return one;
      for (const next of this.#records.after(one.id)) path.add(next);
      // The async context of a branch lacks the effects that a callback of `.catch()` has made.
      for (const next of followers) if (next.origin!.woken === one.id) path.add(next);
    }
    return undefined;
  }

  /** Whether the call continues after an effect that had failed, and `entry` is that of another item, in which that effect succeeded. */
  isOfOtherItem({ origin }: Entry, { branch }: Active, { after, woken }: Place): boolean {
    const failed = after && woken === undefined ? this.#records.get(after) : undefined;
    if (!failed || failed.result || !(origin?.awaitedBy || origin?.use)) return false;
    if (origin.after === after && origin.use && areSiblings(origin.awaitedBy, branch)) return true;
    return (
      !!origin.parallel && origin.woken === undefined && this.#records.areTwins(origin.after, after)
    );
  }

  /** Whether a later round of the loop has stored `entry`. The effect after a loop that only retries is not part of any round. */
  isOfLaterRound({ id, origin }: Entry): boolean {
    const [next, last] = [this.#later[0], this.#later.at(-1)];
    if (!next || next.taken || !origin || origin.parallel) return false;
    const { rank = -1, within } = origin;
    if (within !== next.origin!.within || rank <= next.origin!.rank!) return false;
    const before = origin.use && this.#records.named(origin.name ?? id, origin)[origin.use - 1];
    const isInEarlierRound =
      before && before.origin!.rank! > this.#firstRank && before.origin!.rank! < next.origin!.rank!;
    return rank < last!.origin!.rank! || isInEarlierRound === true;
  }
}

/** Whether a recorded call may have followed a failure of its predecessor, which may have succeeded in a later execution. */
function hasCaught({ origin, lead }: Entry, failed: Entry): boolean {
  const { loose, woken, rank = Infinity } = origin!;
  if (!loose || woken === JOINED) return false;
  return !failed.result || (lead ? lead.caught === true : rank < (failed.origin?.rank ?? -1));
}
