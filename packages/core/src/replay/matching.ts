import { MeshError, quote } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { hasStatedInput, type Active } from "./active-effect.ts";
import { indexesOf } from "./branch.ts";
import { followsAnswer, placeOf, type Calls, type Place } from "./calls.ts";
import { CaughtFailures } from "./caught-failures.ts";
import type { DeliveryOrder } from "./delivery-order.ts";
import type { Pools } from "./pools.ts";
import { hasSameCause, nameKey, placeKey, type Entry, type Records } from "./records.ts";
import { hasOtherWinner, otherWinner } from "./winners.ts";

/** The parts of a replay that {@link Matching} uses. */
interface Replay {
  readonly calls: Calls;
  readonly records: Records;
  readonly order: DeliveryOrder;
  readonly pools: Pools;
  /** The effects whose results the handler has not received yet. */
  readonly open: ReadonlySet<Active>;
  /** Throws if the execution has been stopped. */
  demandActive(): void;
  /** Marks the execution as failed, and returns its first error. */
  stop(error: MeshError): MeshError;
}

/** The advice for branches that share an effect's name. */
export function adviceFor(name: string): string {
  return `Give each branch its own name, or state what the effect works on: effect(${quote(name)}, run, { input: item.id }).`;
}

/** Finds the record that an earlier execution has stored for a call: by its input, by its prompt, or by its place in the handler. */
export class Matching {
  readonly #replay: Replay;
  /** The effect names for which some call found no record. */
  readonly #unrecorded = new Set<string>();
  /** For the names of parallel model calls: whether their prompts have turned out to be the same as in the earlier execution. */
  readonly #prompts = new Map<string, "same" | "changed">();
  /** The prompts that have found their own record, or have begun as new work. In a pool, they take no record of another prompt. */
  readonly #settled = new Set<string>();
  #hasSamePrompts = false;
  /** The records that a call with the same prompt has come for. */
  readonly #wanted = new Set<Entry>();
  /** For the prompt of a tool loop that has failed before: the effect that failed, and the prompts of the loops that came after it. */
  readonly #failed = new Map<string, { name: string; later: Set<string | undefined> }>();
  /** The latest hold of a record of each name. */
  readonly #holds = new Map<string, Promise<unknown>>();
  readonly #failures: CaughtFailures;
  readonly #atPlace = new Map<string, Active[]>();

  constructor(replay: Replay) {
    this.#replay = replay;
    this.#failures = new CaughtFailures(replay.records);
  }

  /** Claims the call's record, if it has one. Fails with `INVALID_CONTRACT` if a record may belong to this call or to another. */
  find(active: Active, place: Place): Entry | undefined | Promise<Entry | undefined> {
    const { records } = this.#replay;
    const { name, input } = active;
    this.#arrive(active, place);
    if (records.isEmpty) return undefined;
    if (input === undefined) return this.#byPlace(active, place);
    if (!hasStatedInput(active)) return this.#byPrompt(active, place);
    const [own] = records.ofInput(name, place, input);
    if (own !== undefined) return own.taken ? this.#stop(name) : take(own);
    if (!this.#hasBareRecords(active, place)) return undefined;
    return this.#byPlace(active, place, ({ origin }) => origin?.input === undefined);
  }

  /** Whether records of the name are left that have no input, because an earlier release or an earlier deploy has stored them. */
  #hasBareRecords({ name, counted }: Active, place: Place): boolean {
    const { records } = this.#replay;
    const bare = records.ofInput(name, place, undefined);
    return records.withoutOrigin(counted) !== undefined || bare.some(({ taken }) => !taken);
  }

  async #byPrompt(active: Active, place: Place): Promise<Entry | undefined> {
    const found = this.#recognise(active, place);
    const placed = found?.taken ? undefined : found;
    this.#noteFailure(active, place);
    const entry =
      (await this.#ofSamePrompt(active, place, placed)) ??
      (await this.#ofOtherPrompt(active, place, placed));
    if (entry === undefined || hasSamePrompt(entry, active)) this.#settled.add(promptOf(active)!);
    return entry;
  }

  /** In sequential code, a use of a name has failed if it has no result although later uses have records. Those belong to other loops. */
  #noteFailure(active: Active, place: Place): void {
    const { records, calls } = this.#replay;
    const { name, use } = active;
    const prompt = promptOf(active)!;
    if (this.#failed.get(prompt)?.name === name) this.#failed.delete(prompt); // another loop has the same prompt
    const own = records.ofUse(name, place, use);
    if (calls.parallel || active.detached || own?.result) return;
    const named = records.named(name, place);
    const later = new Set<string | undefined>();
    for (const { origin, taken } of named) {
      const { use: other = 0, parallel } = origin!;
      if (other === use && taken) return;
      if (other > use && !taken && !parallel) later.add(promptOf(origin));
    }
    later.delete(promptOf(own?.origin));
    if (later.size > 0) this.#failed.set(prompt, { name, later });
  }

  #isOfLaterLoop({ origin }: Entry, active: Active): boolean {
    return this.#failed.get(promptOf(active)!)?.later.has(promptOf(origin)) === true;
  }

  /** Claims the record of the same prompt, or else the only one whose prompt differs just in dates and times. */
  async #ofSamePrompt(active: Active, place: Place, placed?: Entry): Promise<Entry | undefined> {
    const { records, order, pools, calls } = this.#replay;
    const { name, input, timeless } = active;
    const exact =
      placed && hasSamePrompt(placed, active) ? placed : records.ofInput(name, place, input)[0];
    if (exact?.taken && !this.#wanted.has(exact)) this.#stop(name); // a call with another prompt has used the record
    const alike = records.ofInput(name, place, `~${timeless}`);
    const own = exact ?? (alike.length === 1 ? alike[0] : undefined);
    if (own === undefined || own.taken) return undefined;
    this.#hasSamePrompts = true;
    if (exact) this.#wanted.add(own);
    else if (this.#isOfLaterLoop(own, active)) return undefined;
    if (calls.parallel || active.detached || own.origin!.parallel) {
      getOrInsert(this.#prompts, nameKey(name, place), () => "same" as const);
      // Another branch may have the same prompt, or be about another date, so that branch gets time to claim the record.
      const mayHaveMoved = pools.mayHaveMoved(active);
      if (own !== placed || (!exact && (mayHaveMoved || calls.moved)))
        await (exact && mayHaveMoved ? order.untilIdle() : order.untilTaken(own));
      this.#replay.demandActive();
    }
    return own.taken || (!exact && this.#wanted.has(own)) ? undefined : take(own);
  }

  /** A prompt that matches no record is either that of a new item, or has changed since it was recorded. */
  async #ofOtherPrompt(active: Active, place: Place, placed?: Entry): Promise<Entry | undefined> {
    const { records, order, pools, calls } = this.#replay;
    const key = nameKey(active.name, place);
    if (this.#hasBareRecords(active, place))
      return this.#byPlace(active, place, ({ origin }) => origin?.input === undefined);
    const isFree = (entry: Entry): boolean =>
      !entry.taken && !this.#wanted.has(entry) && !this.#isOfLaterLoop(entry, active);
    const other = placed ?? records.named(active.name, place).find(isFree);
    const isSettled = this.#settled.has(promptOf(active)!);
    if (other && active.call.inPool && (await this.#isOtherItem(active, other))) return undefined;
    if (other === undefined || (isSettled && !placed)) return undefined;
    const mayBePooled = active.detached || placed?.origin?.detached;
    if (placed && mayBePooled && !calls.parallel && this.#prompts.get(key) === "same") {
      // No calls have overlapped yet. In a pool, another worker's call arrives during the wait. Otherwise the prompt has changed.
      if (isSettled || records.named(active.name, place).some(({ origin }) => origin!.parallel))
        return undefined;
      await order.untilTaken(placed);
      this.#replay.demandActive();
      return !this.#replay.calls.parallel && isFree(placed) ? take(placed) : undefined;
    }
    const isNewItem = (): boolean => isSettled || this.#prompts.get(key) === "same";
    if (other.origin?.parallel) await order.untilIdle();
    const mayHaveMoved = pools.mayHaveMoved(active);
    if (mayHaveMoved && isNewItem()) return undefined;
    if ((mayHaveMoved || active.call.stray || calls.moved) && this.#prompts.get(key) !== "changed")
      await order.untilTaken(other);
    this.#replay.demandActive();
    if (placed && isFree(placed) && !mayHaveMoved && !pools.hasShifted(active, placed)) {
      if (calls.parallel) this.#prompts.set(key, "changed");
      return take(placed);
    }
    return isNewItem() ? undefined : this.#byPlace(active, place, isFree);
  }

  /** In a pool whose items do plain I/O, a prompt without a record is a new item as soon as any prompt has found its own record. */
  async #isOtherItem(active: Active, other: Entry): Promise<boolean> {
    const { order, pools } = this.#replay;
    const isNew = () => this.#hasSamePrompts || this.#settled.has(promptOf(active)!);
    if (!isNew() || !pools.hasRivals) await order.untilTaken(other);
    await order.untilIdle();
    this.#replay.demandActive();
    return isNew() && pools.hasRivals;
  }

  async #byPlace(
    active: Active,
    place: Place,
    fits: (entry: Entry) => boolean = () => true,
  ): Promise<Entry | undefined> {
    const { records, calls, pools } = this.#replay;
    const { call, name } = active;
    if (call.loose && records.isAmbiguous(name, place)) this.#stop(name);
    let entry = this.#recognise(active, place);
    if (entry?.taken === "assumed") this.#stop(name);
    if (entry && (entry.taken || !fits(entry))) entry = undefined;
    const near = entry ? undefined : records.ofOtherTiming(name, place, call.loose);
    if (pools.isUnsafe(active, entry ?? near)) this.#stop(name);
    if (entry && this.#failures.isOfLaterRound(entry)) throw this.#replay.stop(skipped(name));
    if (!entry?.result) this.#failures.runsAgain(active, place);
    if (entry !== undefined) return this.#held(active, take(entry));
    const moved = calls.moved ? records.ofBranch(name, place) : undefined;
    const doubtful = near ?? moved ?? records.ofUse(name, place, active.use);
    const dueNow = call.loose && near !== undefined && !near.origin!.loose;
    if (doubtful && fits(doubtful)) entry = await this.#assume(active, place, doubtful, dueNow);
    if (entry !== undefined) return this.#held(active, entry);
    this.#unrecorded.add(nameKey(name, place));
    active.cleared = this.#holds.get(nameKey(name, place)); // a record that is held back may turn out to be this call's
    return undefined;
  }

  /** Keeps a call from using its record until no other worker of a pool can be the record's owner. */
  #held(active: Active, entry: Entry): Entry {
    const { pools } = this.#replay;
    const { name, call, batch } = active;
    active.cleared = pools.watch(active, entry)?.then(() => {
      const hasLostIo = entry.origin?.resumed && batch && batch.size > 1;
      if (hasLostIo || pools.isContested(active)) this.#replay.stop(unknownOwner(name));
    });
    if (active.cleared) this.#holds.set(nameKey(name, placeOf(call)), active.cleared);
    return entry;
  }

  /**
   * Claims a record that matches only in part. Unless the code or the timing of plain I/O has changed, the record belongs to another
   * branch, so that branch first gets time to claim it.
   * @param dueNow the other branch would make its call without waiting for any I/O
   */
  async #assume(
    active: Active,
    place: Place,
    entry: Entry,
    dueNow: boolean,
  ): Promise<Entry | undefined> {
    const { calls, order } = this.#replay;
    calls.unsteady = true;
    await (dueNow ? order.untilIdle() : order.untilTaken(entry));
    this.#replay.demandActive(); // if the execution was stopped, the record's own call may never have been made
    if (entry.taken) return undefined;
    if (!dueNow && this.#isContested(entry, active, place)) this.#stop(active.name);
    if (this.#mayBeOfOtherItem(entry, active, place)) this.#stop(active.name);
    // A pool starts an item when any other has ended, which is a race whose winner does not matter.
    const isPooled = active.detached || entry.origin?.detached;
    if (!isPooled && hasOtherWinner(entry, active.call, place, calls.progress))
      throw this.#replay.stop(otherWinner(active.name));
    entry.taken = "assumed";
    return entry;
  }

  /** In a pool, a record that matches only in part may be that of an item which has started in the place of this one. */
  #mayBeOfOtherItem({ origin }: Entry, { call, batch }: Active, place: Place): boolean {
    const { records } = this.#replay;
    if (!call.inPool || !origin?.parallel) return false;
    if (origin.after === place.after) return batch?.isLater === true && !origin.branch;
    return (
      (followsAnswer(place) && !followsAnswer(origin)) ||
      records.areTwins(origin.after, place.after)
    );
  }

  /** Whether a record that no call has matched exactly could equally belong to another call. */
  #isContested({ origin }: Entry, { name, call }: Active, place: Place): boolean {
    const { calls, records, open } = this.#replay;
    if (this.#unrecorded.has(nameKey(name, place))) return true;
    if (origin === undefined) return false;
    if (origin.detached && records.areTwins(origin.after, place.after)) return true;
    const isShared = records.isShared(name, place);
    // The branch that made the record may itself be waiting to claim a partly matching record.
    const rivals = [...open].filter(
      (one) => one.name === name && one.call !== call && one.call.id === undefined,
    );
    const hasMoved =
      calls.moved && origin.after !== place.after && !hasSameCause(origin, place, call.loose);
    if (hasMoved) return isShared || rivals.length > 0;
    if (!origin.loose) return false;
    if (isShared) return true;
    if (indexesOf(origin.branch) === indexesOf(place.branch)) return false;
    return rivals.some((one) => one.call.burst !== call.burst);
  }

  /** Returns the record that was made at this call's place, or in sequential code by the same use of its name. */
  #recognise({ name, call, counted, use, nth }: Active, place: Place): Entry | undefined {
    const { records } = this.#replay;
    const old = records.withoutOrigin(counted);
    if (old !== undefined && !old.taken) return old;
    const inTurn = records.ofUse(name, place, use);
    if (inTurn !== undefined && !inTurn.origin!.parallel) return inTurn;
    return records.atPlace(name, place, call.loose, nth);
  }

  /** Registers an effect's call at its position in the handler. */
  #arrive(active: Active, place: Place): void {
    const { name, call } = active;
    const here = getOrInsert(this.#atPlace, placeKey(name, place, call.loose), () => []);
    const rival = here.at(-1);
    active.nth = here.push(active) - 1;
    if (rival && !rival.endedMs && call.loose && rival.call.turn !== call.turn)
      active.ambiguous = true;
    this.#replay.pools.arrive(active);
  }

  #stop(name: string): never {
    throw this.#replay.stop(unknownOwner(name));
  }
}

function unknownOwner(name: string): MeshError {
  const text = `Parallel branches use the effect name ${quote(name)}, and it is unknown which of them a recorded result belongs to. ${adviceFor(name)}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

function skipped(name: string): MeshError {
  const text = `An effect that had failed has now succeeded, so the recorded result of ${quote(name)} may belong to a later round of the loop. ${adviceFor(name)}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

/** The hash of a prompt, without the count of its uses. */
function promptOf({ input }: { readonly input?: string | undefined } = {}): string | undefined {
  return input?.split("#")[0];
}

function hasSamePrompt({ origin }: Entry, active: Active): boolean {
  return promptOf(origin) === promptOf(active);
}

function take(entry: Entry): Entry {
  entry.taken = "recognised";
  return entry;
}
