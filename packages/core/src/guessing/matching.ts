import { MeshError, quote } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { hasStatedInput, type Active } from "./execution/active-effect.ts";
import { areSiblings, indexesOf, isWhole } from "./execution/branch.ts";
import {
  JOINED,
  continuesAfter,
  followsAnswer,
  isAnswer,
  isInItem,
  placeOf,
  type Place,
} from "./execution/calls.ts";
import { CaughtFailures } from "./caught-failures.ts";
import { ChangedSteps } from "./changed-steps.ts";
import { afterTicks, BRANCH_WAIT_MS } from "./execution/delivery-order.ts";
import { describeMix, isMixUp } from "./mixed-inputs.ts";
import { hasAskedBeforePool } from "./pools/asking-items.ts";
import { hasNewQuestion } from "./pools/item-numbers.ts";
import { PromptMatching, type Replay } from "./prompt-matching.ts";
import {
  hasSameCause,
  nameKey,
  placeKey,
  take,
  type EffectOrigin,
  type Entry,
} from "./execution/records.ts";
import { isStrict } from "./execution/strictness.ts";
import { adviceFor } from "./repeated-names.ts";
import { hasOtherWinner, otherWinner } from "./winners.ts";

/** Finds the record that an earlier execution has stored for a call: by its input, by its prompt, or by its place in the handler. */
export class Matching {
  readonly #replay: Replay;
  /** The effect names for which some call found no record. */
  readonly #unrecorded = new Set<string>();
  /** The latest hold of a record of each name. */
  readonly #holds = new Map<string, Promise<unknown>>();
  /** For each position, the waits of calls for the owners of records that they match only in part. */
  readonly #doubts = new Map<string, Promise<unknown>>();
  /** Resolves when the items that have other answers have had time to claim their records. */
  #otherAnswers: Promise<void> | undefined;
  readonly #prompts: PromptMatching;
  readonly #failures: CaughtFailures;
  readonly #steps: ChangedSteps;
  readonly #atPlace = new Map<string, Active[]>();

  constructor(replay: Replay) {
    this.#replay = replay;
    this.#prompts = new PromptMatching(replay, {
      recognise: (active, place) => this.#recognise(active, place),
      byPlace: (active, place, fits) => this.#byPlace(active, place, fits),
      hasBareRecords: (active, place) => this.#hasBareRecords(active, place),
      stop: (name) => this.#stop(name),
    });
    this.#failures = new CaughtFailures(replay.records);
    this.#steps = new ChangedSteps(replay);
  }

  /** Claims the call's record, if it has one. Fails with `INVALID_CONTRACT` if a record may belong to this call or to another. */
  find(active: Active, place: Place): Entry | undefined | Promise<Entry | undefined> {
    const { records } = this.#replay;
    const { name, input } = active;
    this.#arrive(active, place);
    if (active.tries) return active.tries.entry;
    if (records.isEmpty) return undefined;
    this.#steps.arrive(active, place);
    if (input === undefined) return this.#byPlace(active, place);
    if (!hasStatedInput(active)) return this.#prompts.find(active, place);
    const [own] = records.ofInput(name, place, input);
    if (own !== undefined) return own.taken ? this.#stop(name) : take(own);
    if (!this.#hasBareRecords(active, place)) return undefined;
    return this.#byPlace(active, place, ({ origin }) => origin?.input === undefined);
  }

  /** Whether the call's name has any record without an input, claimed or not. */
  hasOldRecords(active: Active): boolean {
    const place = placeOf(active.call);
    return (
      this.#replay.records.ofInput(active.name, place, undefined).length > 0 ||
      this.#hasBareRecords(active, place)
    );
  }

  /** Whether records of the name are left that have no input, because an earlier release or an earlier deploy has stored them. */
  #hasBareRecords({ name, counted }: Active, place: Place): boolean {
    const { records } = this.#replay;
    const bare = records.ofInput(name, place, undefined);
    return records.withoutOrigin(counted) !== undefined || bare.some(({ taken }) => !taken);
  }

  async #byPlace(
    active: Active,
    place: Place,
    fits: (entry: Entry) => boolean = () => true,
  ): Promise<Entry | undefined> {
    const { records, calls, pools } = this.#replay;
    const { call, name } = active;
    this.#replay.demandOrder(active);
    if (call.loose && records.isAmbiguous(name, place)) this.#stop(name);
    let entry = this.#recognise(active, place);
    if (entry?.origin?.loose && records.isAmbiguous(name, entry.origin)) this.#stop(name); // its stack trace may have been cut short
    const answer = entry?.origin?.answer;
    if (answer && call.answer && answer !== call.answer.id && this.#mayBeItem(active)) {
      // If no other item claims the record, the question has changed. That must not cost the replay its recorded order.
      await (this.#otherAnswers ??= new Promise(
        (resolve) => void afterTicks(BRANCH_WAIT_MS, resolve),
      ));
      this.#replay.demandActive();
      entry = this.#recognise(active, place);
    }
    if (entry?.taken === "assumed") this.#stop(name);
    if (entry && (entry.taken || !fits(entry))) entry = undefined;
    let near = entry ? undefined : records.ofOtherTiming(name, place, call.loose);
    if (near && this.#failures.isOfNextBatch(near, active)) near = undefined;
    // A sequential call reserves no key. If it has failed, it must get the key of its count, and not that of a later item.
    if (near?.origin!.postponed && !calls.parallel && active.use < (near.origin.use ?? 0))
      near = undefined;
    const done = records.successorOf(name, entry ?? near, active.branch);
    if (done && fits(done) && (await this.#assume(active, place, done, false)))
      return this.#held(active, done);
    if (pools.isUnsafe(active, entry ?? near)) this.#stop(name);
    if (entry && this.#failures.isOfLaterRound(entry)) throw this.#replay.stop(skipped(name));
    if (!entry?.result) this.#failures.runsAgain(active, place);
    const ofAnswer = records.ofSameAnswer(name, place);
    if (entry?.origin?.postponed && ofAnswer && fits(ofAnswer))
      await this.#demandOwner(name, ofAnswer);
    if (entry !== undefined) return this.#held(active, take(entry));
    const moved = calls.moved ? records.ofBranch(name, place) : undefined;
    const ofFallback = call.loose ? undefined : this.#failures.afterFallback(active, place);
    const rejoined = ofFallback?.origin!.after === place.after ? ofFallback : undefined;
    const doubtful = near ?? moved ?? rejoined ?? this.#ofCount(active, place);
    if (ofAnswer && ofAnswer !== doubtful && fits(ofAnswer))
      await this.#demandOwner(name, ofAnswer);
    const dueNow = call.loose && near !== undefined && !near.origin!.loose;
    const position = placeKey(name, place, call.loose);
    if (doubtful && fits(doubtful)) {
      const assuming = this.#assume(active, place, doubtful, dueNow);
      if (calls.moved && !call.inPool)
        this.#doubts.set(position, Promise.allSettled([this.#doubts.get(position), assuming]));
      entry = await assuming;
    }
    if (entry !== undefined) return this.#held(active, entry);
    const ownerless =
      ofFallback ??
      pools.movedRound(active) ??
      records.ofItem(name, place, active) ??
      this.#steps.overtaken(active, place);
    if (ownerless && fits(ownerless)) await this.#demandOwner(name, ownerless);
    if (!active.input && this.#steps.takesOtherKey(active, place)) this.#stop(name);
    this.#unrecorded.add(nameKey(name, place));
    // A record that is held back, or that another call at this position waits for, may turn out to be this call's.
    const [hold, doubt] = [this.#holds.get(nameKey(name, place)), this.#doubts.get(position)];
    active.cleared = doubt ? Promise.all([hold, doubt]) : hold;
    return undefined;
  }

  /** The unmatched record with the call's count, unless it is known to be another item's. */
  #ofCount(active: Active, place: Place): Entry | undefined {
    const { records, pools } = this.#replay;
    const entry = records.ofUse(active.name, place, active.use);
    const own = this.#steps.ofItem(active, place);
    if (own && own !== entry) return own;
    if (!entry || this.#failures.isOfOtherItem(entry, active, place)) return undefined;
    if (pools.isOfQueuedItem(entry, active)) return undefined;
    return pools.askingItems(active).hadSlotOf(entry, active) ? undefined : entry;
  }

  /** Stops the replay unless another call claims a record that may be this call's. The effect would otherwise run under a second key. */
  async #demandOwner(name: string, entry: Entry): Promise<void> {
    await this.#replay.order.untilTaken(entry);
    this.#replay.demandActive();
    if (entry.taken !== "recognised") this.#stop(name);
  }

  /** Keeps a call from using its record until no other worker of a pool can be the record's owner. */
  #held(active: Active, entry: Entry): Entry {
    const { pools, records } = this.#replay;
    const { name, call, batch } = active;
    if (isMixUp(active, entry, records))
      throw this.#replay.stop(new MeshError("INVALID_CONTRACT", describeMix(name)));
    if (pools.isOfOtherItem(entry, active) || this.#steps.isOfOtherItem(active, entry))
      this.#stop(name);
    // The record of a retry is wrong for the next item, but right for the next poll, and a loop that skips an item records the same.
    if (
      entry.origin?.retry &&
      !active.mayRetry &&
      (isStrict() || this.#failures.hasOtherRole(entry, active))
    )
      throw this.#replay.stop(skipped(name));
    if (pools.askingItems(active).identifies(active, entry)) return entry;
    active.cleared = pools.rivals.watch(active, entry)?.then(() => {
      const hasLostIo =
        entry.origin?.resumed &&
        batch &&
        batch.size > 1 &&
        !isAnswer(placeOf(batch.last.call).after);
      return (
        (hasLostIo || pools.rivals.isContested(active)) && this.#replay.stop(unknownOwner(name))
      );
    });
    const moving = this.#steps.hasMovedUp(active, entry);
    if (moving)
      active.cleared = Promise.all([
        active.cleared,
        moving.then((has) => has && this.#replay.stop(unknownOwner(name))),
      ]);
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
    if (!dueNow && this.#isContested(entry, active, place)) {
      this.#replay.demandRunning(active);
      this.#stop(active.name);
    }
    if (this.#mayBeOfOtherItem(entry, active, place)) this.#stop(active.name);
    // A pool starts an item when any other has ended, which is a race whose winner does not matter.
    const isPooled = active.detached || entry.origin?.detached;
    if (!isPooled && hasOtherWinner(entry, active.call, place, calls.progress)) {
      if (!(await this.#isOfWorker(entry, active, place)))
        throw this.#replay.stop(otherWinner(active.name));
      if (entry.taken) return undefined;
    }
    entry.taken = "assumed";
    return entry;
  }

  /** Whether a call with a name of its own comes from hand-written workers. They show when an item moves to another branch. */
  async #isOfWorker({ origin }: Entry, { name, branch }: Active, place: Place): Promise<boolean> {
    const { records, pools } = this.#replay;
    if (branch === undefined || records.isShared(name, place)) return false;
    if (pools.hasMovedItems || areSiblings(origin!.awaitedBy, branch)) return true;
    // The item that came before this one may first wait for its own record.
    await new Promise<void>((resolve) => void afterTicks(2 * BRANCH_WAIT_MS, resolve));
    this.#replay.demandActive();
    return pools.hasMovedItems;
  }

  /** In a pool, a record that matches only in part may be that of an item which has started in the place of this one. */
  #mayBeOfOtherItem(entry: Entry, active: Active, place: Place): boolean {
    const { id, origin } = entry;
    const { call, batch, name, branch } = active;
    const { records } = this.#replay;
    if (!origin?.parallel) return false;
    if (records.sharedPromises.has(id) && !records.hasRepeats) return false;
    const hasOwnName = !records.isShared(name, place) && !records.hasRepeats;
    // An item's question would have come just before the recorded call, which has begun a `Promise.all` in the same branch.
    const beganBranches =
      !origin.woken &&
      isWhole(branch) &&
      origin.awaitedBy === branch &&
      records
        .after(id)
        .some(({ origin: next }) => next!.woken === JOINED && areSiblings(next!.awaitedBy, branch));
    const isNewQuestion =
      hasAskedBeforePool(active) || beganBranches || (hasOwnName && hasNewQuestion(active, entry));
    const hasAsked =
      !isNewQuestion &&
      (followsAnswer(place) || this.#isAnsweredItem(active, origin)) &&
      !followsAnswer(origin) &&
      (records.isShared(name, place) || !isAnswer(origin.after));
    const isOwn = isWhole(branch) && origin.awaitedBy === branch && !records.isShared(name, place);
    // A bundled pool calls its first item from the handler's own stack.
    if (!call.inPool) return hasAsked && !isOwn && records.named(name, place).length > 1;
    if (origin.after === place.after) return batch?.isLater === true && !origin.branch;
    const isOfOwnRetry =
      records.get(origin.after ?? "")?.origin?.resumed && records.follows(origin, place.after!);
    return hasAsked || (records.areTwins(origin.after, place.after) && !isOfOwnRetry);
  }

  /** Whether the only running item of a queue has done plain I/O after its answer, whereas the recorded item had got its slot. */
  #isAnsweredItem({ call }: Active, { opensPool, afterAsking }: EffectOrigin): boolean {
    const { calls, records } = this.#replay;
    const isAlone = !call.overtaken && calls.last === call && records.inPools.size === 1;
    return !!opensPool && !!afterAsking && isAlone && isAnswer(call.before?.id) && isInItem(call);
  }

  /** Whether a record that no call has matched exactly could equally belong to another call. */
  #isContested(entry: Entry, active: Active, place: Place): boolean {
    const { origin } = entry;
    const { name, call } = active;
    const { calls, records, open } = this.#replay;
    if (this.#unrecorded.has(nameKey(name, place))) return true;
    if (origin === undefined) return false;
    if (this.#followsOtherItem(origin, active, place)) return true;
    const isShared = records.isShared(name, place);
    // The branch that made the record may itself be waiting to claim a partly matching record.
    const rivals = [...open].filter(
      (one) => one.name === name && one.call !== call && one.call.id === undefined,
    );
    const hasMoved =
      calls.moved && origin.after !== place.after && !hasSameCause(origin, place, call.loose);
    if (hasMoved) return isShared || rivals.length > 0;
    if (!origin.loose || this.#steps.ofItem(active, place) === entry) return false;
    if (isShared) return true;
    if (indexesOf(origin.branch) === indexesOf(place.branch)) return false;
    return rivals.some((one) => one.call.burst !== call.burst);
  }

  /** Whether a record and a call follow two uses of one name that may be for different items. */
  #followsOtherItem(origin: EffectOrigin, active: Active, place: Place): boolean {
    const { name, call, branch } = active;
    const { records } = this.#replay;
    if (!records.areTwins(origin.after, place.after)) return false;
    if (origin.detached) return true;
    if (!origin.awaitedBy || !branch || (origin.woken && origin.woken === place.woken))
      return false;
    if (!records.follows(origin, place.after!)) return !continuesAfter(call, origin.after!);
    if (!this.#failures.failedBefore(place)) return false;
    if (areSiblings(origin.awaitedBy, records.get(place.after!)!.origin?.awaitedBy)) return true;
    // In a loop, going on to the next item after a failure makes the same calls as a retry by hand.
    if (records.awaitedBy(name, place, branch).length < 2) return false;
    active.jumps = true;
    return isStrict() || this.#failures.beginsNextItem(origin.after!, branch);
  }

  /** Returns the record that was made at this call's place, or in sequential code by the same use of its name. */
  #recognise(active: Active, place: Place): Entry | undefined {
    const { name, call, counted, use, nth } = active;
    const { records } = this.#replay;
    const old = records.withoutOrigin(counted);
    if (old !== undefined && !old.taken) return old;
    const inTurn = records.ofUse(name, place, use);
    const answered = this.#mayBeItem(active) ? records.ofAnswer(name, place) : undefined;
    const isByCount = inTurn && !inTurn.origin!.parallel && !inTurn.origin!.answer;
    if (answered && !answered.taken && !isByCount) return answered;
    if (inTurn !== undefined && !inTurn.origin!.parallel) return inTurn;
    return records.atPlace(name, place, call.loose, nth);
  }

  /** An item may have been recorded like sequential code, because the other items were waiting for their answers. */
  #mayBeItem({ call, branch }: Active): boolean {
    return call.inPool || call.loose || branch !== undefined;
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

export function unknownOwner(name: string): MeshError {
  const text = `Parallel branches use the effect name ${quote(name)}, and it is unknown which of them a recorded result belongs to. ${adviceFor(name)}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

export function lacksInput(name: string): MeshError {
  const text = `The effect name ${quote(name)} is repeated without an input, which PLEXUS_STRICT_REPLAY=inputs forbids. ${adviceFor(name)}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

function skipped(name: string): MeshError {
  const text = `An effect that had failed has now succeeded, so the recorded result of ${quote(name)} may belong to a retry or to a later round of the loop. ${adviceFor(name)}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}
