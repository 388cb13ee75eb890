import { getOrInsert } from "../base/objects.ts";
import type { Active } from "./execution/active-effect.ts";
import { indexesOf, isWhole } from "./execution/branch.ts";
import { JOINED, isAnswer, type Place } from "./execution/calls.ts";
import { afterMicrotasks } from "../effects/microtasks.ts";
import { nameKey, nameOf, type Entry } from "./execution/records.ts";
import type { Replay } from "./prompt-matching.ts";

const rankOf = (entry: Entry): number => entry.origin?.rank ?? Infinity;
const useOf = (entry: Entry): number => entry.origin?.use ?? 0;

/**
 * Matches the calls of parallel items after a deploy has added or removed the effect before them. Items reach a call in the order in which
 * that effect ends, so the call's count no longer names its item. The count of the added or removed effect still does.
 */
export class ChangedSteps {
  readonly #replay: Replay;
  readonly #firstRanks = new Map<string, number>();
  /** The results of parallel items that may be unmatched, by name. The lowest count is last. */
  readonly #unmatched = new Map<string, Entry[]>();
  /** The counts of each name's calls that have begun and left no record. The lowest is last. */
  readonly #unfinished = new Map<string, number[]>();
  /** The latest call of a parallel item whose name has no record. */
  #latestNew: Active | undefined;
  /** Counts the calls of each burst by name. Names without a record count together, under `undefined`. */
  readonly #inBursts = new Map<object, Map<string | undefined, number>>();
  readonly #inOrder = new Map<string, boolean>();

  constructor(replay: Replay) {
    this.#replay = replay;
  }

  arrive(active: Active, place: Place): void {
    const { call, name, branch } = active;
    const known = this.#replay.records.named(name, place).length > 0 ? name : undefined;
    const counts = getOrInsert(this.#inBursts, call.burst, () => new Map<typeof known, number>());
    counts.set(known, (counts.get(known) ?? 0) + 1);
    if (call.answer || (branch === undefined && !call.inPool)) return;
    if (call.before?.failed || isAnswer(call.before?.id)) return;
    if (known === undefined) this.#latestNew = active;
  }

  /** Finds the record of the call's item, if both the changed step's count and the item's index point to it. */
  ofItem(active: Active, place: Place): Entry | undefined {
    const { records } = this.#replay;
    const { name, use } = active;
    const counted = records.ofUse(name, place, use);
    const isCountedOwn =
      counted && this.#isSameItem(active, counted) && this.#isNext(active, counted);
    const isOwn = (one: Entry) =>
      (!isCountedOwn || useOf(one) <= use) &&
      !one.taken &&
      one.origin?.parallel &&
      this.#isSameItem(active, one) &&
      this.#isNext(active, one);
    const before = this.#before(active);
    const earlier = before && records.allOfUse(name, place, before.use).find(isOwn);
    if (earlier && this.#isAdded(before, earlier)) return earlier;
    const step = this.#recordedBefore(records.named(name, place)[0]);
    const removed = step && this.#isRemoved(step) && records.ofUse(nameOf(step), place, use);
    if (!removed) return undefined;
    return records.after(removed.id).find((one) => nameOf(one) === name && isOwn(one));
  }

  /** For a call without a record: an unmatched one that may be its own, because an added effect has changed the counts. */
  overtaken(active: Active, place: Place): Entry | undefined {
    const { records, pools } = this.#replay;
    const { call, name, use } = active;
    const [before, named] = [pools.latest(call.before), records.named(name, place)];
    if (!before) return undefined;
    const ofNumber = active.continues && records.ofItem(name, place, before);
    if (ofNumber && this.#isAdded(before, ofNumber)) return ofNumber;
    if (use >= named.length) return undefined;
    const left = getOrInsert(this.#unmatched, nameKey(name, place), () =>
      named
        .filter((one) => one.result && one.origin!.parallel)
        .toSorted((a, b) => useOf(b) - useOf(a)),
    );
    while (left.at(-1)?.taken) left.pop();
    const first = left.at(-1);
    return first && useOf(first) < use && this.#isAdded(before, first) ? first : undefined;
  }

  /** Call it for a call without a record, which gets its name's first free key. Returns whether another item has used that key. */
  takesOtherKey(active: Active, place: Place): boolean {
    const { records } = this.#replay;
    const named = records.named(active.name, place);
    const owner = getOrInsert(this.#unfinished, nameKey(active.name, place), () =>
      unfinishedUses(named),
    ).pop();
    const before = this.#before(active);
    if (owner === undefined || !before || before.call.answer || owner === before.use) return false;
    return records.named(before.name, place).length === 0 && continuesItem(active, before);
  }

  /** Whether a step that only the call or only the record follows has led the call to another item's record. */
  isOfOtherItem(active: Active, entry: Entry): boolean {
    const { records } = this.#replay;
    const { origin } = entry;
    if (!origin || origin.postponed) return false;
    const isSame = this.#isSameItem(active, entry);
    if (!origin.parallel) return isSame === false && records.hasSkippedItem;
    const isRepeated = active.use > 0 || active.overlaps || records.isShared(active.name, origin);
    if (isSame || !isRepeated || (active.branch === undefined && !active.call.inPool)) return false;
    const [now, then] = this.#stepsBefore(active, entry);
    if (now?.call.id === then?.id || (now && now.call.id === origin.after)) return false;
    if (now && continuesItem(active, now) && this.#isAdded(now, entry))
      return isSame === false || now.use !== useOf(entry);
    if (!then || !this.#isRemoved(then) || origin.batch || origin.begins) return false;
    return isSame === false || (useOf(then) !== active.use && !this.#wasInOrder(entry, then));
  }

  /** The steps before a call and a record. It skips an effect whose promise the items share, since whichever comes first calls that. */
  #stepsBefore(active: Active, entry: Entry): [Active | undefined, Entry | undefined] {
    const { records, calls } = this.#replay;
    const [now, then] = [this.#before(active), this.#recordedBefore(entry)];
    if (!then || now?.call.id !== then.id) return [now, then];
    const hasMoved =
      !now.input &&
      !now.use &&
      !now.overlaps &&
      !this.#isSameItem(now, then) &&
      this.#before(now)?.overlaps;
    const isShared = records.sharedPromises.has(then.id) || calls.sharedPromise === then.id;
    return isShared || hasMoved ? [this.#before(now), this.#recordedBefore(then)] : [now, then];
  }

  /** Resolves with whether an earlier item now begins with a new effect, so that the call has moved up to that item's record. */
  hasMovedUp(active: Active, entry: Entry): Promise<boolean> | undefined {
    const [{ batch }, size, added] = [active, entry.origin?.batch, this.#latestNew];
    if (!added || !batch || !size || this.#before(added) !== this.#before(active)) return undefined;
    const { inPool, burst } = active.call;
    if (!inPool && this.#isSameItem(active, entry)) return undefined;
    return new Promise<void>(afterMicrotasks).then(() => {
      if (batch.size >= size) return false;
      const counts = this.#inBursts.get(burst)!;
      const hasNewBranch = (counts.get(active.name) ?? 0) + (counts.get(undefined) ?? 0) > size;
      return inPool || !hasNewBranch;
    });
  }

  /** Compares the item numbers in a pool, or else the indexes in `Promise.all`. Undefined if neither is reliable. */
  #isSameItem({ branch, begins, continues, call }: Active, { origin = {} }: Entry) {
    const [now, then] = [begins ?? continues, origin.begins ?? origin.continues];
    if (now && then) {
      const { hasMixedStarts, sharedPromises } = this.#replay.records;
      const isMiscounted =
        hasMixedStarts || sharedPromises.size > 0 || call.afterAsking || origin.afterAsking;
      return isMiscounted ? undefined : now === then;
    }
    if (!isWhole(branch) || call.inPool) return undefined;
    if (indexesOf(branch) === indexesOf(origin.awaitedBy)) return true;
    return isWhole(origin.awaitedBy) ? false : undefined;
  }

  /** Whether a record is its branch's first unmatched one. Batches repeat their indexes. */
  #isNext({ name, branch, call }: Active, entry: Entry): boolean {
    if (branch === undefined || call.inPool) return true;
    return (
      this.#replay.records.awaitedBy(name, entry.origin!, branch).find(({ taken }) => !taken) ===
      entry
    );
  }

  /** Whether the items had reached the record's effect in the order of a removed step, so that its counts are the same without it. */
  #wasInOrder(entry: Entry, step: Entry): boolean {
    const { records } = this.#replay;
    const [name, place] = [nameOf(entry), entry.origin!];
    return getOrInsert(this.#inOrder, nameKey(name, place), () => {
      const ended = records.named(nameOf(step), place).filter(({ result }) => result);
      if (ended.some((one) => useOf(one) >= ended.length)) return false;
      const uses = ended
        .filter(({ id }) =>
          records
            .after(id)
            .some((one) => nameOf(one) === name || records.sharedPromises.has(one.id)),
        )
        .toSorted((a, b) => rankOf(a) - rankOf(b))
        .map(useOf);
      return uses.every((use, at) => use > (uses[at - 1] ?? -1));
    });
  }

  /** The latest effect that the call's branch has awaited. */
  #before({ call }: Active): Active | undefined {
    const before = this.#replay.pools.latest(call.burst[0]!.before);
    return before?.call.open ? undefined : before;
  }

  #recordedBefore(entry: Entry | undefined): Entry | undefined {
    const { after = "", woken } = entry?.origin ?? {};
    return woken === JOINED ? undefined : this.#replay.records.get(after);
  }

  /** Whether no effect with the step's name had a result when the record was stored. */
  #isAdded({ name }: Active, entry: Entry): boolean {
    const place = entry.origin!;
    const first = getOrInsert(this.#firstRanks, nameKey(name, place), () =>
      this.#replay.records
        .named(name, place)
        .reduce((min, one) => Math.min(min, rankOf(one)), Infinity),
    );
    return first >= rankOf(entry) && name !== nameOf(entry);
  }

  /** A fallback does not count, because a replay skips it whenever the failed effect succeeds. */
  #isRemoved(step: Entry): boolean {
    if (step.origin?.afterFailure || this.#recordedBefore(step)?.origin?.afterFailure) return false;
    return !!step.origin?.parallel && !this.#replay.pools.hasUsed(nameOf(step), step.origin);
  }
}

/** For the name with which the items of a list have begun: the counts that no record has, highest first. */
function unfinishedUses(named: readonly Entry[]): number[] {
  const size = named.find(({ origin }) => origin!.batch)?.origin!.batch;
  if (size === undefined) return [];
  const recorded = new Set(named.map(useOf));
  const length = named.reduce((most, one) => Math.max(most, useOf(one)), size);
  return Array.from({ length }, (_, at) => length - 1 - at).filter((use) => !recorded.has(use));
}

/** Whether a step is part of the call's item, and has not come before the whole list. */
function continuesItem({ call, batch, branch, begins }: Active, step: Active): boolean {
  if (begins || call.isResumedByLibrary || (batch?.size ?? 1) > 1 || step.afterFailure)
    return false;
  if (step.overlaps || step.opensPool) return true;
  return step.use > 0 && (step.call.inPool || (branch !== undefined && step.branch === branch));
}
