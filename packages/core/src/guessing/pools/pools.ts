import { getOrInsert } from "../../base/objects.ts";
import { hasStatedInput, type Active } from "../execution/active-effect.ts";
import { hasAskedBeforePool, type AskingItems } from "./asking-items.ts";
import { areSiblings, indexesOf, isWhole } from "../execution/branch.ts";
import {
  JOINED,
  followsAnswer,
  isInItem,
  placeOf,
  predecessorOf,
  type Call,
  type Calls,
  type Place,
} from "../execution/calls.ts";
import { ItemNumbers, isOfSkippedItem } from "./item-numbers.ts";
import {
  hasPlaceOnly,
  nameKey,
  nameOf,
  type EffectOrigin,
  type Entry,
  type Records,
} from "../execution/records.ts";
import { completeOlderRecords } from "./older-records.ts";
import { Rivals } from "./rivals.ts";
import type { Rounds } from "./rounds.ts";
import { isStrict } from "../execution/strictness.ts";
import { usesOf, type Uses } from "./uses.ts";

/** Detects calls whose place does not identify their item, because a pool gives each item to the worker that is free first. */
export class Pools {
  /** True once an item of a pool has done plain I/O before its call, in any execution. */
  hasIo = false;
  /** True once another branch of `Promise.all` than the recorded one has called an effect with a name of its own. */
  hasMovedItems = false;
  readonly rivals: Rivals;
  readonly #calls: Calls;
  readonly #records: Records;
  readonly #effects = new Map<Call, Active>();
  readonly #uses = new Map<string, Uses>();
  readonly #ordered: {
    readonly name: string;
    readonly parent: Call | undefined;
    readonly rounds: Rounds;
  }[] = [];
  readonly #numbers = new ItemNumbers();

  constructor(calls: Calls, records: Records) {
    this.#calls = calls;
    this.#records = records;
    this.rivals = new Rivals(calls, records, {
      usesOf: (active) => this.#usesOf(active),
      latest: (call) => this.latest(call),
    });
  }

  /** Registers a call, and notes in it whether it begins another round of a loop. */
  arrive(active: Active): void {
    const { call, name } = active;
    const uses = this.#usesOf(active);
    if (!hasStatedInput(active)) uses.starts.arrive(active, this.latest(call.before));
    this.#numbers.arrive(active, uses.starts, this.latest(call.before));
    const previous = uses.last && this.#previousRound(active, uses);
    if (active.branch !== undefined) uses.lastOfBranch.set(indexesOf(active.branch)!, active);
    const branch = call.burst[0] === call ? indexesOf(call.branch) : undefined;
    uses.shared ||= uses.last !== undefined && (uses.last !== previous || !previous.endedMs);
    if (uses.last && !uses.last.endedMs) active.overlaps = uses.last.overlaps = true;
    // The handler's own code never follows a call that a parallel branch has made after an `await`.
    const isInBranch = previous?.overlaps === true && previous.call.burst.length === 1;
    // A bundled pool has the stack traces of sequential code. A prompt may be suspected sooner, since that only makes it wait.
    const isSuspect = isInBranch || uses.contested || (uses.hasGaps && !!active.timeless);
    active.detached ||= active.unmarked && call.branch === undefined && isSuspect;
    const hasFailed = previous?.endedMs !== undefined && previous.call.open;
    const hasCaught = typeof call.cause !== "string" && call.cause.caught;
    const pooled =
      call.library === "calls" && !hasCaught && !hasFailed && (active.detached || uses.oneTrace);
    const mayBeWorker =
      !call.loose ||
      branch !== undefined ||
      active.detached ||
      (!!call.branch && followsAnswer(placeOf(call)));
    if (uses.shared && mayBeWorker && this.#calls.parallel && previous?.endedMs) {
      const ms = Math.ceil(active.beganMs - previous.beganMs);
      active.repeats = true;
      if (!active.input)
        active.round = {
          number: uses.nextRound++,
          previous: previous.call.id!,
          ms,
          ...(pooled && { pooled }),
          ...(hasCaught && { caught: true }),
          ...(call.inHelper && { late: true }),
        };
    }
    const isAlone = (active.batch?.size ?? 1) === 1;
    if (branch !== undefined && isAlone && uses.branches.has(branch)) active.repeats = true;
    if (branch !== undefined) uses.branches.add(branch);
    // A call that directly follows an answered wait is not the first of its burst, but its branch has used the name too.
    else if (call.branch !== undefined && isStrict()) uses.branches.add(indexesOf(call.branch)!);
    uses.loose ||= active.repeats === true && call.loose;
    uses.pooled ||= active.repeats === true && pooled;
    if (call.cause === this.#calls.sharedPromise) active.sharesPromise = true;
    uses.promises.arrive(active);
    uses.last = active;
    if (call.answer && !hasAskedBeforePool(active))
      uses.asking.arrive(active, this.#records.ofUse(name, placeOf(call), active.use));
    this.#effects.set(call, active);
    this.rivals.arrive(active);
  }

  /** The branch's previous call of the name. */
  #previousRound({ call, name, branch }: Active, { lastOfBranch }: Uses): Active | undefined {
    const inContext = this.latest(call.before, name);
    // An item that awaits something first inherits the async context of the branch before it, and hides its calls from its loop's.
    if (inContext && !areSiblings(inContext.branch, call.branch)) return inContext;
    const last = lastOfBranch.get(indexesOf(branch) ?? "");
    const isTwin = last?.endedMs && this.latest(last.call.before) === this.latest(call.before);
    return isTwin && (isWhole(last.branch) || last.round) ? last : undefined;
  }

  /** Whether another item may have been at this call's place in an earlier execution. */
  mayHaveMoved({ call, repeats, detached }: Active): boolean {
    const isInStep = this.rivals.isInStep(call) && !this.#calls.moved;
    return (
      (detached && !isInStep) || (repeats === true && (this.#calls.unsteady || this.#calls.moved))
    );
  }

  /** Whether a call without an input may neither use `entry`, which was found by its place, nor run as a new effect. */
  isUnsafe(active: Active, entry: Entry | undefined): boolean {
    const { recorded, rounds, loose, pooled, branches, unmatched, asking, promises, starts } =
      this.#usesOf(active);
    if (asking.identifies(active, entry)) return false;
    if (entry && this.#isNextOfQueue(active, entry)) return false;
    if (entry && active.begins && this.#isOfSameItem(entry, active)) return false;
    const { item, parallel, batch, after } = entry?.origin ?? {};
    const isOtherItem = parallel && !batch && !after && item !== undefined && item !== active.item;
    if (isOtherItem && !asking.asksFirst && starts.isResized(active)) return true;
    const hasFreedSlot = this.#calls.moved || this.#calls.progress.isRetry;
    if (entry && promises.mayBeOfQueuedItem(active, entry, hasFreedSlot)) return true;
    // Once a wait or a failure has rejected `Promise.all`, the traces of its other branches have no index to show that they repeat.
    const hasLostIndex = active.detached && branches.size > 0 && isStrict();
    const hasShifted =
      hasLostIndex || this.rivals.isContested(active) || this.hasShifted(active, entry);
    if (this.#isUnjoined(active, entry)) active.jumps = true;
    if (!active.repeats && !hasShifted && !active.jumps) return false;
    const hasOwnAnswer = predecessorOf(active.call)?.isUnique;
    const isSettled = ({ taken, origin }: Entry) => taken || (hasOwnAnswer && origin!.postponed);
    if (entry === undefined && recorded.every(isSettled)) return false;
    if (hasShifted) return true;
    // A loop that had ended with an error goes on, and takes the turn of another loop's recorded round.
    if (!entry && this.#records.ofUse(active.name, placeOf(active.call), active.use))
      active.jumps = true;
    while (unmatched.at(-1)?.taken) unmatched.pop();
    if (entry?.origin?.round && !entry.origin.postponed && entry !== unmatched.at(-1)) {
      // The pool has given this worker the item of an earlier round. A round that an item has begun after its own I/O takes no item.
      const due = unmatched.findLast(
        ({ taken, origin }) =>
          !taken && (active.call.loose || origin!.resumed !== "first" || origin!.caught),
      );
      // Earlier releases let a round run on after the handler had thrown, and so ahead of an item that this release has started.
      const isAhead =
        hasPlaceOnly(due?.origin) && entry.origin.version && entry.origin.begins === active.begins;
      if (active.call.isStartedByLibrary && due !== entry && !isAhead) return true;
      active.jumps = true;
    }
    if (pooled || ((loose || active.jumps || this.#calls.moved) && isStrict())) return true;
    const isFirstRound = !active.repeats && entry !== undefined && !entry.origin?.round;
    return !isFirstRound && rounds?.next !== undefined && rounds.next !== entry;
  }

  /** Whether a queue has started as many items before this call as before the recorded one, and no item has asked or awaited first. */
  #isNextOfQueue(active: Active, entry: Entry): boolean {
    const { starts, asking, hasRetry, loose } = this.#usesOf(active);
    if (starts.growth !== 0 && (hasRetry || loose)) return false;
    return !asking.asksFirst && !isStrict() && starts.recordOfItem(active) === entry;
  }

  /** Whether a record is that of an item which is still queued, whereas the call's own item has begun. */
  isOfQueuedItem(entry: Entry, active: Active): boolean {
    const { call } = active;
    if (!isInItem(call)) return false;
    if (entry.origin?.cause && this.#usesOf(active).promises.isLoopOfCaller(call)) return true;
    const path = new Set<Entry | undefined>([entry]);
    for (const one of path) {
      if (!one?.origin || one.taken) break;
      if (one.origin.item !== undefined) return !!this.latest(call.before, nameOf(one));
      path.add(this.#records.get(one.origin.after ?? ""));
    }
    return false;
  }

  /** Whether only its order identifies a call, because no `Promise.all` awaits it, and an answer or a cache may have changed that order. */
  #isUnjoined(active: Active, entry: Entry | undefined): boolean {
    const { call, branch } = active;
    if (!entry?.origin?.batch || branch !== undefined || call.isStartedByLibrary || call.answer)
      return false;
    const { hasResumed, recorded } = this.#usesOf(active);
    const hasShrunk =
      !active.use &&
      call.burst.length < entry.origin.batch &&
      recorded.some(({ origin }) => origin!.use === 1 && origin!.woken === JOINED);
    // Items that resume from one shared effect are told apart only by their count, which an answered item changes.
    const hasGrown = this.#calls.moved && call.burst.length === 1;
    return hasGrown || hasResumed || hasShrunk;
  }

  /** Finds an unmatched round that may be the record of this call, whose item has moved to another worker because of plain I/O. */
  movedRound(active: Active): Entry | undefined {
    const { call, repeats } = active;
    const { unmatched, hasResumed, hasRetry } = this.#usesOf(active);
    if (this.#calls.lastFailure !== undefined || hasRetry) return undefined;
    if (!repeats || !(call.isStartedByLibrary ? hasResumed : call.library)) return undefined;
    return unmatched.findLast(({ taken, origin }) => !taken && !origin!.loose && !origin!.woken);
  }

  /** Whether another concurrency or a new question has brought the call to the place or the count of another item's record. */
  isOfOtherItem(entry: Entry, active: Active): boolean {
    const { name, call, begins } = active;
    const isShared = this.#records.isShared(name, placeOf(call));
    if (isShared && isOfSkippedItem(entry, active)) return true;
    return (isShared || !!begins) && this.#numbers.agrees(active, entry) === false;
  }

  /** Whether a record has the call's item although a higher concurrency has changed its timing. */
  #isOfSameItem(entry: Entry, active: Active): boolean {
    const { starts } = this.#usesOf(active);
    return starts.hasMoreWorkers && !isStrict() && this.#numbers.agrees(active, entry) === true;
  }

  /** Whether this execution has called an effect with the name. */
  hasUsed(name: string, place: Place): boolean {
    return this.#uses.has(nameKey(name, place));
  }

  askingItems(active: Active): AskingItems {
    return this.#usesOf(active).asking;
  }

  /** An item that asks or fails gives up its slot in a pool. When a replay lets it go on, the calls of later items change their places. */
  hasShifted(active: Active, entry: Entry | undefined): boolean {
    const { call, batch } = active;
    const { promises, starts, asking } = this.#usesOf(active);
    const isInOrder = entry?.origin && promises.keepsOrder(active, entry.origin);
    if (isInOrder && !asking.asksFirst && !starts.hasIo) return false;
    if (
      (asking.asksFirst || this.#calls.moved) &&
      !starts.isOfLibrary &&
      promises.keepsPlace(active, entry?.origin)
    )
      return false;
    const [now = Infinity, then = -1] = this.#records.ranksOf(call.cause, entry?.origin?.cause);
    if (now < then && batch?.isLater && (call.inPool || call.inBranch)) return true; // the recorded call had a later trigger
    if (!call.inPool || !batch?.isLater || call.answer) return false;
    const { recorded, loose, hasLateStart, hasRetry, lateStarts } = this.#usesOf(active);
    while (lateStarts.at(-1)?.taken) lateStarts.pop();
    // A queue starts its items in order, so this call is that of the earlier item, which had got the slot of an item that asked.
    if (
      call.isStartedByLibrary &&
      (lateStarts.at(-1)?.origin!.use ?? Infinity) < (entry?.origin?.use ?? 0)
    )
      return true;
    if (entry && asking.keepsPlace(active)) return false;
    if (
      hasPlaceOnly(entry?.origin) &&
      isInItem(call) &&
      call.before &&
      !call.loose &&
      !call.inQueue
    )
      return false;
    // A pool starts its items in the async context of its caller, whereas a branch continues after its own effects.
    const after = predecessorOf(call);
    const origin = after && this.#records.get(after.id!)?.origin;
    if (after && !call.isStartedByLibrary && (!origin || origin.parallel)) return false;
    // `use` counts the calls of all branches, so it differs whenever the I/O of independent loops ends in another order.
    const isOwnLoop = call.branch !== undefined && !call.isStartedByLibrary;
    const hasSameTrigger =
      call.cause === (entry?.origin?.cause ?? entry?.origin?.woken) &&
      (!asking.hasCutIn || !!entry?.origin?.round);
    // It also counts the calls that an item repeats after its own I/O.
    const hasInnerLoops =
      loose && !hasLateStart && !(hasRetry && after) && (!this.#calls.moved || hasSameTrigger);
    if (!isOwnLoop && !hasInnerLoops && entry?.origin && (entry.origin.use ?? 0) !== active.use)
      return true;
    if (!asking.hasCutIn) return false;
    if (entry) return !entry.origin?.round;
    // A new item cannot own a round that another item has begun after its own I/O.
    // Nor can it own one that had directly followed an item's first effect, if items have several.
    const isInside = (one: EffectOrigin) =>
      one.round && (one.resumed || (hasPlaceOnly(one) && call.woken && !one.woken));
    return !call.isStartedByLibrary || recorded.some((one) => !one.taken && !isInside(one.origin!));
  }

  /** If another loop has to begin its next round before this call returns, returns how many ms that took when it was recorded. */
  holdMs(call: Call): number | undefined {
    for (const { name, parent, rounds } of this.#ordered) {
      const round = parent === call.parent ? rounds.next?.origin!.round : undefined;
      const head = round && this.latest(call, name);
      if (head && head.call.id !== round.previous && rounds.endsRound(call.id!)) return round.ms;
    }
    return undefined;
  }

  /** The latest effect of a branch, or its latest with this name. */
  latest(from: Call | undefined, name?: string): Active | undefined {
    for (let call = from; call; call = call.before) {
      const active = this.#effects.get(call);
      if (active && (name ?? active.name) === active.name) return active;
    }
    return undefined;
  }

  #usesOf({ name, opensPool, call: { parent } }: Active): Uses {
    const place = { within: parent?.id };
    return getOrInsert(this.#uses, nameKey(name, place), () => {
      const recorded = this.#records.named(name, place);
      if (opensPool) completeOlderRecords(recorded, this.#records);
      const uses = usesOf(recorded, this.#records, () => (this.hasIo = true));
      if (uses.rounds) this.#ordered.push({ name, parent, rounds: uses.rounds });
      return uses;
    });
  }
}
