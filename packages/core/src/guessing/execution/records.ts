import {
  RESERVATION,
  isReservation,
  type EffectRecord as StoredRecord,
  type RecordOrigin,
} from "../../effects/record.ts";
import { indexesOf, isWhole, mayBeOneBranch } from "./branch.ts";
import { isAnswer, JOINED, followsAnswer, type Place } from "./calls.ts";
import { Leads, type Lead } from "./leads.ts";
import type { RecordedError } from "./recorded-error.ts";

/** Describes a call whose branch has used the effect's name before, as other branches have. */
export interface Round {
  /** The order of the call among all such calls of the name. */
  readonly number: number;
  /** The id of the branch's previous effect with this name, and the milliseconds since its call. */
  readonly previous: string;
  readonly ms: number;
  /** A library has started the round, as a pool does when it hands out an item. */
  readonly pooled?: true;
  /** The round has awaited something inside its item's function, and so after the loop had taken the item. */
  readonly late?: true;
  /** The round before this one has ended with the failure of an effect. */
  readonly caught?: true;
}

/** Stored beside an effect's result, so that a replay gives the result to the same call, in the same order. */
export interface EffectOrigin extends Place, RecordOrigin {
  /** Set beside `parallel` since 0.5.0. Without it, a missing `round`, `item` or `batch` says nothing about the call. */
  readonly version?: 2 | undefined;
  /** The call had no input, although an earlier call of its name had one. */
  readonly dropsInput?: true | undefined;
  readonly round?: Round | undefined;
  /** The indexes in `Promise.all` of the branch that awaited the call, unless an input identifies the call. */
  readonly awaitedBy?: string | undefined;
  /** For a call after plain I/O: the hash of the file that awaits its `Promise.all`. */
  readonly script?: string | undefined;
  /** The id of the latest effect after whose failure the handler had gone on. */
  readonly caught?: string | undefined;
  /** The id of the previous effect of the call's branch, if that had failed. */
  readonly afterFailure?: string | undefined;
  /** The previous call of the name had failed. */
  readonly retry?: true | undefined;
  /** The call has taken over the id of a failed call with the same input. */
  readonly retried?: true | undefined;
  /** For a call without a recorded place: the id of the answered wait that it directly followed. */
  readonly answer?: string | undefined;
  /** The call followed plain I/O in a branch that `Promise.all` does not join. */
  readonly detached?: true | undefined;
  /** The call may have begun the first or a later item of a pool, after plain I/O of that item. */
  readonly resumed?: "first" | "later" | undefined;
  /** The id of the effect whose result triggered a parallel call that has no predecessor in its branch. */
  readonly cause?: string | undefined;
  /** How many calls of the name began together with this one, if they were the first at their position. */
  readonly batch?: number | undefined;
  /** A library has started this call, which is the first of its name. */
  readonly opensPool?: true | undefined;
  /** Counts the calls of the name that a queue has started. */
  readonly item?: number | undefined;
  /** The number of the pool's item whose first or later call this was. */
  readonly begins?: number | undefined;
  readonly continues?: number | undefined;
  /** For an item's first call: the id of the effect before its pool. */
  readonly pool?: string | undefined;
  /** An earlier item had begun with a wait, and so is missing from `begins`. */
  readonly afterAsking?: true | undefined;
  /** The call's pool had begun with another number of items than in an earlier execution. */
  readonly resized?: true | undefined;
  /** The id of an effect that another item had called, and whose promise this call's item had awaited. */
  readonly shared?: string | undefined;
  /** The milliseconds of plain I/O since the previous call of the same name and position ended. */
  readonly gapMs?: number | undefined;
  /** Numbers the calls of this effect name at the same position, from 0. */
  readonly nth?: number | undefined;
  /** Set if branches had run in parallel. A replay then identifies the call by its position in its branch, and not by call count. */
  readonly parallel?: true | undefined;
  /** Set if another branch may have been ahead. A replay then delivers this result only after all results recorded before it. */
  readonly ordered?: true | undefined;
  /** The call followed a timer or I/O outside any effect. */
  readonly loose?: true | undefined;
  /** Set if the call followed a timer, plain I/O or a failure while another effect was open. */
  readonly lead?: Lead | undefined;
  /** Set if a call in another branch had the same name and position, so that a replay cannot tell the two apart. */
  readonly ambiguous?: true | undefined;
  /** Set if the effect did not start because the node suspended. It may never be called again, so no call may match it by call count. */
  readonly postponed?: true | undefined;
}

export type EffectRecord = StoredRecord<EffectOrigin>;

/** The records that earlier executions left for one effect. */
export interface Entry {
  readonly id: string;
  origin: EffectOrigin | undefined;
  /** The ordering constraint for replay, from the first execution that recorded one for this effect. */
  lead?: Lead | undefined;
  /** The recorded result. Undefined if the effect has only reserved its id. */
  result?: EffectRecord;
  /** How a call of this execution claimed the entry: by an exact match (`recognised`) or a partial match (`assumed`). */
  taken?: "recognised" | "assumed";
}

export const nameOf = ({ id, origin }: Entry): string => origin?.name ?? id;

/** Whether a release before 0.5.0 has recorded a parallel call, and so has stored nothing about its pool. */
export const hasPlaceOnly = (origin: EffectOrigin | undefined): boolean =>
  origin?.parallel === true && origin.version === undefined;

/** Claims a record for the call that matches it exactly. */
export function take(entry: Entry): Entry {
  entry.taken = "recognised";
  return entry;
}

/** The name prefix of a {@link FailureRecord}. */
export const FAILURE = `${RESERVATION}#failed `;

/** A failure that another call with the same input has followed. For each key, the highest version counts. */
export interface FailureRecord {
  /** Makes 0.4.0, which reads this record as a reservation, match no call with it. */
  readonly postponed: true;
  /** The order of this record among all of its kind. */
  readonly version: number;
  /** The failed call's `work`, `inputKey` and `code`. */
  readonly work: string;
  readonly key: string;
  readonly code: string;
  readonly error: RecordedError;
  /** How many calls have shared the effect's id, and how many of them have failed. */
  readonly count: number;
  readonly failures: number;
  /** The call that has followed, `ms` after the failed call had begun. */
  readonly next: { readonly id: string; readonly key: string; readonly code: string };
  readonly ms: number;
  /** Why the failure is no longer final: the next call has failed too, or the handler has ended with this error. */
  readonly withdrawn?: "nextFailed" | "uncaught";
}

/**
 * A map key for the calls of one effect name at one position. Timing-dependent (`loose`) calls get their own key, as their order varies.
 */
export function placeKey(name: string, place: Place, loose: boolean | undefined): string {
  const { within, after, woken, branch } = place;
  return JSON.stringify([name, within, after, woken, indexesOf(branch), loose === true]);
}

function followerKey(name: string, { within, after, woken }: Place): string {
  return JSON.stringify([name, within, after, woken === JOINED]);
}

type ItemStart = Pick<EffectOrigin, "begins" | "pool">;

const itemKey = ({ begins, pool = "" }: ItemStart): string => `${begins} ${pool}`;

/** A map key for the calls of one name within one parent effect. */
export function nameKey(name: string, { within }: Place): string {
  return JSON.stringify([name, within]);
}

/** The records of earlier executions, indexed by everything that can identify a call. */
export class Records {
  /** The index, in delivery order, that the next new effect result gets. */
  readonly nextRank: number = 0;
  /** True if an earlier execution reserved an id, because the order of its calls could change. */
  hasReservations = false;
  /** True if branches have run in parallel in an earlier execution. */
  readonly hasParallel: boolean = false;
  /** True if a parallel branch has gone on after the failure of an effect. */
  readonly hasCaught: boolean = false;
  /** True if a name has been repeated without an input. */
  readonly hasRepeats: boolean = false;
  /** True if a queue with one worker has gone on to its next item after a failure. */
  readonly hasSkippedItem: boolean = false;
  /** True if the items of a pool have begun with different names. Each name numbers only its own items. */
  readonly hasMixedStarts: boolean;
  /** The names that a parallel branch has called again after a result. */
  readonly looped = new Set<string>();
  /** The names whose first call may have begun an item of a pool. */
  readonly inPools = new Set<string>();
  /** The effects whose promise several items have awaited. Whichever item comes first calls them. */
  readonly sharedPromises = new Set<string>();
  /** The keys of the names that one execution has used with an input, and then without one. */
  readonly mixedNames = new Set<string>();
  readonly leads = new Leads();
  readonly failures = new Map<string, FailureRecord>();
  readonly #byId = new Map<string, Entry>();
  readonly #byName = new Map<string, Entry[]>();
  readonly #byInput = new Map<string, Entry[]>();
  readonly #byPredecessor = new Map<string | undefined, Entry[]>();
  readonly #byPlace = new Map<string, Entry>();
  readonly #followers = new Map<string, Entry[]>();
  /** The records of timing-dependent calls whose `Promise.all` branch is known, by effect name. */
  readonly #inBranches = new Map<string, Entry[]>();
  readonly #byAwaiter = new Map<string, Entry[]>();
  readonly #byItem = new Map<string, Entry>();
  readonly #byUse = new Map<string, Entry[]>();
  readonly #uses = new Map<string, number>();
  readonly #ambiguous = new Set<string>();
  /** The recorded results that no call of this execution has matched yet, by parent effect, latest first. */
  readonly #untaken = new Map<string | undefined, Entry[]>();

  constructor(records: Iterable<EffectRecord>) {
    for (const record of records) this.#read(record);
    for (const entry of this.#byId.values()) {
      const { origin, id } = entry;
      if (origin === undefined) continue;
      const { name = id, use = 0, nth = 0, rank } = origin;
      const [named, placed] = [nameKey(name, origin), placeKey(name, origin, origin.loose)];
      add(this.#byName, named, entry);
      add(this.#byInput, named + (origin.input ?? ""), entry);
      if (origin.timeless) add(this.#byInput, `${named}~${origin.timeless}`, entry);
      if (origin.dropsInput) this.mixedNames.add(named);
      add(this.#byPredecessor, origin.after, entry);
      if (origin.round && !origin.retry) this.looped.add(name);
      if (use === 0 && (origin.opensPool || origin.resumed)) this.inPools.add(name);
      if (use > 0 && !origin.input) this.hasRepeats = true;
      if (origin.begins && origin.caught && !origin.parallel) this.hasSkippedItem = true;
      if (origin.answer) this.#byPlace.set(named + origin.answer, entry);
      if (origin.parallel) this.hasParallel = true;
      if (origin.parallel) this.#byPlace.set(placed + nth, entry);
      if (origin.parallel) add(this.#followers, followerKey(name, origin), entry);
      if (origin.ambiguous && (origin.branch || !origin.postponed)) this.#ambiguous.add(placed);
      if (origin.postponed) continue;
      const { lead } = entry;
      if (lead?.caught && origin.branch !== undefined) this.hasCaught = true;
      if (lead) this.leads.add(origin.within, { lead, isReached: () => !!entry.taken });
      if (origin.loose && origin.branch !== undefined) add(this.#inBranches, named, entry);
      if (origin.awaitedBy) add(this.#byAwaiter, named + indexesOf(origin.awaitedBy), entry);
      if (origin.begins) this.#byItem.set(named + itemKey(origin), entry);
      add(this.#byUse, named + use, entry);
      this.#uses.set(named, (this.#uses.get(named) ?? 0) + 1);
      if (rank === undefined) continue;
      add(this.#untaken, origin.within, entry);
      this.nextRank = Math.max(this.nextRank, rank + 1);
    }
    this.hasMixedStarts = haveMixedNames([...this.#byItem.values()]);
    for (const list of this.#untaken.values()) {
      list.sort((a, b) => b.origin!.rank! - a.origin!.rank!);
    }
  }

  #read(record: EffectRecord): void {
    if (record.name.startsWith(FAILURE)) {
      const failure = record.value() as FailureRecord;
      if (failure.version > (this.failures.get(failure.key)?.version ?? 0))
        this.failures.set(failure.key, failure);
      return;
    }
    const reserves = isReservation(record.name);
    const id = reserves ? record.name.slice(RESERVATION.length) : record.name;
    const entry = this.#byId.get(id) ?? { id, origin: undefined };
    this.#byId.set(id, entry);
    this.hasReservations ||= reserves;
    const origin = reserves ? (record.value() as EffectOrigin) : record.origin;
    if (origin?.shared) this.sharedPromises.add(origin.shared);
    entry.lead ??= origin?.lead;
    if (reserves) entry.origin ??= origin;
    else Object.assign(entry, { result: record, origin: origin ?? entry.origin });
  }

  get isEmpty(): boolean {
    return this.#byId.size === 0;
  }

  get(id: string): Entry | undefined {
    return this.#byId.get(id);
  }

  /** The ranks of the results that have triggered some calls. A timer or plain I/O has none. */
  ranksOf(...causes: (string | Lead | undefined)[]): (number | undefined)[] {
    return causes.map((id) => (typeof id === "string" ? this.get(id)?.origin?.rank : undefined));
  }

  /** The records of a name within one parent effect. */
  named(name: string, place: Place): readonly Entry[] {
    return this.#byName.get(nameKey(name, place)) ?? [];
  }

  /** The records of a name with this hash of an input, or without any. A `~` marks the hash of a prompt without its times. */
  ofInput(name: string, place: Place, input: string | undefined): readonly Entry[] {
    return this.#byInput.get(nameKey(name, place) + (input ?? "")) ?? [];
  }

  /** The records of a name whose calls this branch of `Promise.all` has awaited. */
  awaitedBy(name: string, place: Place, branch: string): readonly Entry[] {
    const own = this.#byAwaiter.get(nameKey(name, place) + indexesOf(branch));
    if (own !== undefined) return own;
    // A rejected `Promise.all` has cut the recorded stack trace short.
    const inner = indexesOf(branch)!.split(".").slice(0, -1).join(".");
    return inner
      ? this.awaitedBy(name, place, inner).filter(({ origin }) => !isWhole(origin!.awaitedBy))
      : [];
  }

  /** The records of the calls that directly followed an effect in its branch. */
  after(id: string): readonly Entry[] {
    return this.#byPredecessor.get(id) ?? [];
  }

  /** Whether a recorded call's branch had awaited the effect with this id. */
  follows(origin: EffectOrigin, id: string): boolean {
    const path = new Set<EffectOrigin | undefined>([origin]);
    for (const one of path) {
      if (one?.after === undefined || one.woken === JOINED) break;
      if (one.after === id) return true;
      path.add(this.get(one.after)?.origin);
    }
    return false;
  }

  /** Returns the effect record with this id if it has no call position, which means that an earlier release stored it. */
  withoutOrigin(id: string): Entry | undefined {
    const entry = this.#byId.get(id);
    return entry?.origin === undefined ? entry : undefined;
  }

  /** Returns the record of the nth call of an effect at one position. Tolerates stack traces of different depths for the same branch. */
  atPlace(name: string, place: Place, loose: boolean, nth: number): Entry | undefined {
    const exact = this.#byPlace.get(placeKey(name, place, loose) + nth);
    if (exact !== undefined || !loose) return exact;
    const near = this.#near(name, place).filter(
      ({ origin }) =>
        isAlike(origin!, place, true) &&
        origin!.woken === place.woken &&
        (origin!.nth ?? 0) === nth,
    );
    return near.length === 1 ? near[0] : undefined;
  }

  /** Finds an unmatched record at the same position whose call had another trigger: a `Promise.all` may end with I/O or with an effect. */
  ofOtherTiming(name: string, place: Place, loose: boolean): Entry | undefined {
    return this.#near(name, place).find(
      ({ origin, taken }) => !taken && !isAlike(origin!, place, loose),
    );
  }

  /** Finds an unmatched record of a timing-dependent call anywhere in the same branch, as an answered wait may have shifted the call. */
  ofBranch(name: string, place: Place): Entry | undefined {
    if (place.branch === undefined) return undefined;
    return this.#inBranches
      .get(nameKey(name, place))
      ?.find(({ origin, taken }) => !taken && mayBeOneBranch(origin!.branch, place.branch));
  }

  /** Finds an unmatched record after the same answered wait, if only one of the two calls has awaited something since, such as a cache. */
  ofSameAnswer(name: string, place: Place): Entry | undefined {
    if (!isAnswer(place.after)) return undefined;
    const other = { ...place, woken: place.woken === JOINED ? undefined : JOINED };
    return this.#near(name, other).find(({ origin, taken }) => !taken && !origin!.postponed);
  }

  /** The record without a place whose call directly followed the same answered wait. */
  ofAnswer(name: string, place: Place): Entry | undefined {
    return this.#byPlace.get(nameKey(name, place) + place.after);
  }

  #near(name: string, place: Place): Entry[] {
    const all = this.#followers.get(followerKey(name, place)) ?? [];
    return all.filter(({ origin }) => mayBeOneBranch(origin!.branch, place.branch));
  }

  /** Finds an unmatched record by effect name and call count, preferring a record that was made outside parallel branches. */
  ofUse(name: string, place: Place, use: number): Entry | undefined {
    const left = this.allOfUse(name, place, use).filter(({ taken }) => !taken);
    return left.find(({ origin }) => !origin!.parallel) ?? left[0];
  }

  /** The records with one count. Each execution may have stored another. */
  allOfUse(name: string, place: Place, use: number): readonly Entry[] {
    return this.#byUse.get(nameKey(name, place) + use) ?? [];
  }

  /** Finds the unmatched record with which the same item of a pool has begun. */
  ofItem(name: string, place: Place, item: ItemStart): Entry | undefined {
    const entry = this.#byItem.get(nameKey(name, place) + itemKey(item));
    return entry?.taken ? undefined : entry;
  }

  /** For a postponed effect: the name's only other record, if the same branch may have stored it later, from another place. */
  successorOf(
    name: string,
    entry: Entry | undefined,
    branch: string | undefined,
  ): Entry | undefined {
    const origin = entry?.origin;
    if (!origin?.postponed || this.isShared(name, origin)) return undefined;
    const later = this.ofUse(name, origin, origin.use ?? 0);
    // A name that no execution has repeated belongs to one item, which any worker may have taken.
    if (later && this.named(name, origin).every((one) => !one.origin!.use)) return later;
    const awaitedBy = later?.origin!.awaitedBy;
    return awaitedBy === branch || mayBeOneBranch(awaitedBy, origin.awaitedBy) ? later : undefined;
  }

  /** Whether several effects with this name were recorded within the same parent effect. */
  isShared(name: string, place: Place): boolean {
    return (this.#uses.get(nameKey(name, place)) ?? 0) > 1;
  }

  /** Whether two ids belong to different uses of one name without an input, such as `charge` and `charge#2`. */
  areTwins(one = "", other = ""): boolean {
    const [first, second] = [one, other].map((id) => id.replace(/#\d+$/, ""));
    return one !== other && first === second && this.get(one)?.origin?.input === undefined;
  }

  isAmbiguous(name: string, place: Place): boolean {
    return this.#ambiguous.has(placeKey(name, place, true));
  }

  /** Whether a result that was originally delivered before this one has not been matched to a call yet. */
  awaitsBefore({ within, rank = 0 }: EffectOrigin): boolean {
    const list = this.#untaken.get(within) ?? [];
    while (list.at(-1)?.taken) list.pop();
    return list.length > 0 && list.at(-1)!.origin!.rank! < rank;
  }
}

/** Whether a call has the same trigger as the recorded call. The trigger stays the same even if an answered wait shifts the call. */
export function hasSameCause(origin: EffectOrigin, place: Place, loose: boolean): boolean {
  if (!isAlike(origin, place, loose)) return false;
  if (origin.woken === JOINED || place.woken === JOINED)
    return [origin, place].every(followsAnswer);
  if (loose) return mayBeOneBranch(origin.branch, place.branch);
  return (origin.woken ?? origin.after ?? "") === (place.woken ?? place.after ?? "");
}

/** Whether a call and a recorded call agree in being timing-dependent (`loose`) or not, and in knowing their branch or not. */
function isAlike(origin: EffectOrigin, { branch }: Place, loose: boolean): boolean {
  return !origin.loose !== loose && (origin.branch === undefined) === (branch === undefined);
}

function add<K, V>(lists: Map<K, V[]>, key: K, value: V): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}

/** Whether a pool's items have begun with different effects. A lasting switch after several items is a deploy or a later pool instead. */
function haveMixedNames(starts: readonly Entry[]): boolean {
  const finished = starts
    .filter(({ origin }) => origin!.rank !== undefined)
    .toSorted((a, b) => a.origin!.rank! - b.origin!.rank!);
  const names = finished.map(nameOf);
  const runs = names.filter((name, at) => name !== names[at - 1]);
  if (runs.length < 2) return false;
  return (names[0] !== names[1] && !finished[0]!.origin!.batch) || new Set(runs).size < runs.length;
}
