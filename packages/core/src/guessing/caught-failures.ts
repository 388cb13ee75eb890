import type { Active } from "./execution/active-effect.ts";
import { areSiblings, indexesOf } from "./execution/branch.ts";
import { JOINED, isInItem, type Call, type Place } from "./execution/calls.ts";
import { nameOf, type Entry, type Records } from "./execution/records.ts";
import { isStrict } from "./execution/strictness.ts";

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
  afterFallback({ name, call }: Active, { after, woken }: Place): Entry | undefined {
    const failed =
      after === undefined || woken !== undefined ? undefined : this.#records.get(after);
    if (failed === undefined) return undefined;
    const followers = this.#records.after(failed.id);
    const path = new Set(followers.filter((one) => hasCaught(one, failed)));
    const isLoop = name === nameOf(failed) || this.#records.looped.has(nameOf(failed));
    for (const one of path) {
      // A library would have started the next item, whereas this call has come from inside an item's function.
      const isOwn = isInItem(call) && one.origin!.resumed && name !== nameOf(failed);
      const isRetry = one.origin!.retry && (!isLoop || isOwn || isStrict());
      const isNextItem = nameOf(one) === nameOf(failed) && !isRetry;
      if (one.taken || isNextItem) continue;
      if (nameOf(one) === name && one.result) return one;
      for (const next of this.#records.after(one.id)) path.add(next);
      // The async context of a branch lacks the effects that a callback of `.catch()` has made.
      for (const next of followers) if (next.origin!.woken === one.id) path.add(next);
    }
    return undefined;
  }

  /** Whether a call directly follows an effect that had begun in an earlier execution, and had no result. */
  failedBefore({ after, woken }: Place): boolean {
    const before = after && woken === undefined ? this.#records.get(after) : undefined;
    return before !== undefined && !before.result;
  }

  /** Whether the call continues after an effect that had failed, and `entry` is that of another item. */
  isOfOtherItem(entry: Entry, active: Active, place: Place): boolean {
    if (this.isOfNextBatch(entry, active)) return true;
    const { branch, call, mayRetry } = active;
    const { parallel, awaitedBy, use, after, woken, cause } = entry.origin!;
    // The call is a retry inside an item's function, whereas the recorded call has begun an item of the queue.
    if (mayRetry && cause && call.library === "awaits") return true;
    if (
      !parallel ||
      !(awaitedBy || use) ||
      !this.failedBefore(place) ||
      this.#mayFollowFailure(entry)
    )
      return false;
    if (after === place.after) return !!use && areSiblings(awaitedBy, branch);
    return woken === undefined && this.#records.areTwins(after, place.after);
  }

  /** In a pool with one worker: whether a record that has followed a failure begins an item and the call does not, or the reverse. */
  hasOtherRole(entry: Entry, { name, call }: Active): boolean {
    const origin = entry.origin!;
    if (origin.parallel) return false;
    if (beginsItem(entry))
      return (
        isInItem(call) &&
        (!call.loose || (!origin.afterFailure && call.before?.id === origin.caught))
      );
    if (!call.isStartedByLibrary || !origin.resumed || !origin.afterFailure) return false;
    // If other items have begun with plain I/O, this one may have done so too.
    return this.#records
      .named(name, origin)
      .every(({ origin: one }) => !one!.resumed || one!.retry);
  }

  /** The next batch begins in the async context of a failed last item, so its record looks like that item's next effect. */
  isOfNextBatch({ origin }: Entry, { branch, call }: Active): boolean {
    const { afterFailure, awaitedBy, batch } = origin!;
    if (!batch || afterFailure === undefined || afterFailure !== call.before?.id) return false;
    return (
      this.#records.get(afterFailure)?.origin?.awaitedBy === branch &&
      areSiblings(awaitedBy, branch)
    );
  }

  /** Whether a branch's loop, and not the function of an item, has called the effect with this id after catching a failure. */
  beginsNextItem(id: string, branch: string): boolean {
    const entry = this.#records.get(id);
    if (!entry?.origin?.round?.caught || entry.origin.round.late) return false;
    const own = this.#records.awaitedBy(nameOf(entry), entry.origin, branch);
    const ids = new Set<string | undefined>(own.map((one) => one.id));
    return own.filter(({ origin }) => ids.has(origin!.round?.previous)).length > 1;
  }

  /** Whether a caught failure may have led to a record, as in a retry by hand. */
  #mayFollowFailure(entry: Entry): boolean {
    const causes = new Set([entry]);
    for (const { origin: { loose, after, woken } = {}, lead } of causes) {
      if (loose && (after || lead?.caught)) return true;
      const cause = this.#records.get(woken ?? "") ?? this.#records.get(after ?? "");
      if (cause) causes.add(cause);
    }
    return false;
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

/**
 * Whether the branch's previous call of the name has failed.
 * @param alone the latest call of the name if no effect is open. The async context lacks a call that a helper has made after an `await`.
 */
export function repeatsFailure(name: string, call: Call, alone: Call | undefined): boolean {
  return [call.before, alone].some(
    (one) => one?.failed?.name === name && indexesOf(one.failed.branch) === indexesOf(call.branch),
  );
}

/** Whether a library has started a recorded call that followed a failure or plain I/O. */
const beginsItem = ({ origin }: Entry): boolean => origin!.detached === true && !origin!.resumed;

/** Whether a recorded call may have followed a failure of its predecessor, which may have succeeded in a later execution. */
function hasCaught({ origin, lead }: Entry, failed: Entry): boolean {
  const { loose, woken, rank = Infinity } = origin!;
  if (!loose || woken === JOINED) return false;
  return (
    !failed.result ||
    origin!.retry ||
    (lead ? lead.caught === true : rank < (failed.origin?.rank ?? -1))
  );
}
