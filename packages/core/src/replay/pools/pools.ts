import { getOrInsert } from "../../base/objects.ts";
import { hasStatedInput, type Active } from "../execution/active-effect.ts";
import { AskingItems } from "./asking-items.ts";
import { areSiblings, indexesOf, isWhole, mayBeOneBranch } from "../execution/branch.ts";
import {
  JOINED,
  followsAnswer,
  isInItem,
  placeOf,
  predecessorOf,
  type Call,
  type Calls,
} from "../execution/calls.ts";
import { BRANCH_WAIT_MS } from "../execution/delivery-order.ts";
import { Holds } from "./holds.ts";
import { ItemStarts } from "./item-starts.ts";
import { afterMicrotasks } from "../execution/microtasks.ts";
import { nameKey, nameOf, type Entry, type Records } from "../execution/records.ts";
import { Rounds } from "./rounds.ts";
import { isStrict } from "../execution/strictness.ts";

/** The calls of one effect name within one parent effect. */
interface Uses {
  readonly recorded: readonly Entry[];
  readonly rounds: Rounds | undefined;
  /** The recorded rounds that no call has matched yet, latest first. */
  readonly unmatched: Entry[];
  readonly starts: ItemStarts;
  /** Resolves when the first calls of the name may use their records. */
  opened?: Promise<void>;
  /** Whether several recorded calls have followed plain I/O at one position. */
  readonly hasGaps: boolean;
  /** Whether two such calls, outside `Promise.all`, were open at the same time. */
  readonly contested: boolean;
  /** Whether a recorded call may have begun its item after plain I/O. */
  readonly hasResumed: boolean;
  /** Whether I/O or a failure, and not a result, has started one of the later recorded items. */
  readonly hasLateStart: boolean;
  /** Those of them that a library has started and that no call has matched yet, latest first. */
  readonly lateStarts: Entry[];
  /** Whether a call was a retry. A replay may skip it, which gives the next item to another worker. */
  readonly hasRetry: boolean;
  /** The `Promise.all` indexes of the calls that have followed plain I/O. */
  readonly branches: Set<string>;
  last?: Active;
  readonly lastOfBranch: Map<string, Active>;
  /** True once several branches have used the name. */
  shared: boolean;
  /** True once a branch has repeated the name after plain I/O. `pooled` is the same for a round that a library has started. */
  loose: boolean;
  pooled: boolean;
  /** True once parallel branches have had the same stack trace, so that its indexes do not name a branch. */
  oneTrace: boolean;
  readonly asking: AskingItems;
  nextRound: number;
}

/** The calls after plain I/O that follow one effect and have one stack trace. If they come from a pool, nothing but their names tells them apart. */
interface Siblings {
  readonly last: Map<string, Active>;
  /** The names that two calls have used at the same time. */
  readonly contested: Set<string>;
  /** The outcome of holding back a call: another call came meanwhile, or none did. */
  seen?: "company" | "nothing";
}

/** After this many holds in vain, a replay stops holding calls that look sequential. Otherwise each item of a loop would take 2 s. */
const MAX_VAIN_HOLDS = 2;
/** The recorded distance of two sequential calls may include hours of other effects, which take no time in a replay. */
const MAX_HOLD_MS = { sequential: 10_000, inLibrary: 60_000 };

/** Detects calls whose place does not identify their item, because a pool gives each item to the worker that is free first. */
export class Pools {
  /** True once an item of a pool has done plain I/O before its call, in any execution. */
  hasIo = false;
  /** True once another branch of `Promise.all` than the recorded one has called an effect with a name of its own. */
  hasMovedItems = false;
  readonly #calls: Calls;
  readonly #records: Records;
  readonly #effects = new Map<Call, Active>();
  readonly #uses = new Map<string, Uses>();
  readonly #ordered: {
    readonly name: string;
    readonly parent: Call | undefined;
    readonly rounds: Rounds;
  }[] = [];
  readonly #siblings = new Map<Call | undefined, Map<string | undefined, Siblings>>();
  /** The turns of the event loop in which a pool has started several calls. No I/O lies between them, so their order is fixed. */
  readonly #inStep = new Set<number>();
  readonly #holds = new Holds();

  constructor(calls: Calls, records: Records) {
    this.#calls = calls;
    this.#records = records;
  }

  /** Registers a call, and notes in it whether it begins another round of a loop. */
  arrive(active: Active): void {
    const { call, name } = active;
    const uses = this.#usesOf(active);
    if (!hasStatedInput(active)) uses.starts.arrive(active, this.latest(call.before));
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
    if (uses.last && sharesPromise(call, uses.last.call)) active.sharesPromise = true;
    uses.last = active;
    if (call.answer)
      uses.asking.arrive(active, this.#records.ofUse(name, placeOf(call), active.use));
    this.#effects.set(call, active);
    if (active.unmarked) this.#joinSiblings(active, uses);
    this.#holds.arrive(active);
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

  #joinSiblings(active: Active, uses: Uses): void {
    const { call, name, beganMs } = active;
    const { last, contested } = this.#siblingsOf(call);
    const rival = last.get(name);
    last.set(name, active);
    if (call.library && call.branch === undefined) this.#contestIndexed(active);
    if (rival === undefined) return;
    if (rival.call.turn === call.turn) {
      this.#inStep.add(call.turn);
      uses.oneTrace ||= rival.call.burst !== call.burst;
    } else if (rival.endedMs === undefined) contested.add(name);
    else if (!hasStatedInput(active)) active.gapMs = Math.ceil(beganMs - rival.endedMs);
  }

  /** Once a pool inside `Promise.all` has rejected, its remaining workers lose the index that their siblings' calls still had. */
  #contestIndexed({ call, name }: Active): void {
    for (const [index, { last, contested }] of this.#branchesOf(call)) {
      const rival = index === undefined ? undefined : last.get(name);
      if (!rival?.call.library || rival.endedMs !== undefined) continue;
      contested.add(name);
      this.#siblingsOf(call).contested.add(name);
    }
  }

  /** Whether another item may have been at this call's place in an earlier execution. */
  mayHaveMoved({ call, repeats, detached }: Active): boolean {
    const isInStep = this.#inStep.has(call.turn) && !this.#calls.moved;
    return (
      (detached && !isInStep) || (repeats === true && (this.#calls.unsteady || this.#calls.moved))
    );
  }

  /** Whether a call without an input may neither use `entry`, which was found by its place, nor run as a new effect. */
  isUnsafe(active: Active, entry: Entry | undefined): boolean {
    const { recorded, rounds, loose, pooled, branches, unmatched, asking } = this.#usesOf(active);
    if (asking.identifies(active, entry)) return false;
    if (entry && this.#isNextOfQueue(active, entry)) return false;
    const { item, parallel, batch, after } = entry?.origin ?? {};
    const isOtherItem = parallel && !batch && !after && item !== undefined && item !== active.item;
    if (isOtherItem && !asking.asksFirst && this.isResized(active)) return true;
    // Once a wait or a failure has rejected `Promise.all`, the traces of its other branches have no index to show that they repeat.
    const hasLostIndex = active.detached && branches.size > 0 && isStrict();
    const hasShifted = hasLostIndex || this.isContested(active) || this.hasShifted(active, entry);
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
      if (active.call.isStartedByLibrary && due !== entry) return true;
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
  isOfQueuedItem(entry: Entry, { call }: Active): boolean {
    if (!isInItem(call)) return false;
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

  /** Whether the call's pool has begun with another number of items than it did before. */
  isResized(active: Active): boolean {
    const { starts } = this.#usesOf(active);
    return starts.isOpening(active) ? starts.growth > 0 : starts.growth !== 0;
  }

  askingItems(active: Active): AskingItems {
    return this.#usesOf(active).asking;
  }

  /** An item that asks or fails gives up its slot in a pool. When a replay lets it go on, the calls of later items change their places. */
  hasShifted(active: Active, entry: Entry | undefined): boolean {
    const { call, batch } = active;
    const [now = Infinity, then = -1] = this.#ranksOf(call.cause, entry?.origin?.cause);
    if (now < then && batch?.isLater && (call.inPool || call.inBranch)) return true; // the recorded call had a later trigger
    if (!call.inPool || !batch?.isLater || call.answer) return false;
    const { asking, recorded, loose, hasLateStart, hasRetry, lateStarts } = this.#usesOf(active);
    while (lateStarts.at(-1)?.taken) lateStarts.pop();
    // A queue starts its items in order, so this call is that of the earlier item, which had got the slot of an item that asked.
    if (
      call.isStartedByLibrary &&
      (lateStarts.at(-1)?.origin!.use ?? Infinity) < (entry?.origin?.use ?? 0)
    )
      return true;
    if (entry && asking.keepsPlace(active)) return false;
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
    return (
      !call.isStartedByLibrary ||
      recorded.some(({ taken, origin: one }) => !taken && !(one!.round && one!.resumed))
    );
  }

  /** Whether two calls of this name and place, made after plain I/O, have been open at the same time. */
  isContested(active: Active): boolean {
    const { call, name, unmarked } = active;
    if (this.#usesOf(active).starts.areUnordered) return true;
    return unmarked && this.#siblingsOf(call).contested.has(name);
  }

  /**
   * Holds back the record of a call after plain I/O, to see whether a second call of its name arrives meanwhile. Sequential code cannot make
   * that call, and a pool's other worker does. Returns undefined if there is nothing to wait for.
   */
  watch(active: Active, { origin }: Entry): Promise<unknown> | undefined {
    const afterIo = this.#watchAfterIo(active) ?? this.#watchLateStart(active, origin);
    const uses = this.#usesOf(active);
    if (!active.call.inPool && !origin?.resumed && !uses.starts.hasIo) return afterIo;
    if (uses.starts.isOpening(active) && !afterIo) uses.opened ??= this.#watchOpening(active, uses);
    return Promise.resolve(afterIo)
      .then(() => uses.opened)
      .then(() => new Promise<void>(afterMicrotasks));
  }

  /** Holds back a record whose call had an earlier trigger. The item that this trigger has started may be busy with plain I/O. */
  #watchLateStart(active: Active, origin: Entry["origin"]): Promise<unknown> | undefined {
    const { name, call, batch } = active;
    if (!call.isStartedByLibrary || !batch?.isLater || call.answer) return undefined;
    if (this.askingItems(active).asksFirst && !isStrict()) return undefined; // an answered item changes the triggers too
    const [now = -1, then = Infinity] = this.#ranksOf(call.cause, origin?.cause);
    if (!origin?.batch && !origin?.opensPool && now <= then) return undefined;
    return this.#holds.briefly((other) => other.name === name && other.call.loose);
  }

  #ranksOf(...causes: unknown[]): (number | undefined)[] {
    return causes.map((id) =>
      typeof id === "string" ? this.#records.get(id)?.origin?.rank : undefined,
    );
  }

  get isWatching(): boolean {
    return this.#holds.isHolding;
  }

  /** Holds back the calls that a pool has started at once, if another of its workers may have begun with plain I/O. */
  async #watchOpening({ name, call }: Active, { starts }: Uses): Promise<void> {
    await new Promise<void>(afterMicrotasks);
    if (starts.areUnordered || this.#holds.inVain.length >= MAX_VAIN_HOLDS) return;
    const isAwaited = (other: Active) => other.name === name;
    if (starts.mayLackWorker || isStrict())
      await this.#holds.until(name, BRANCH_WAIT_MS, isAwaited);
    else if (starts.wasBrief && !call.answer) await this.#holds.briefly(isAwaited);
  }

  #watchAfterIo(active: Active): Promise<unknown> | undefined {
    const { call, name } = active;
    if (!active.unmarked || this.#inStep.has(call.turn) || this.latest(call.before)?.detached)
      return undefined;
    const siblings = this.#siblingsOf(call);
    const { recorded, hasGaps, hasResumed } = this.#usesOf(active);
    if (siblings.seen === "nothing" || !(hasGaps || active.detached || call.library))
      return undefined;
    const isHidden = !active.detached && call.library === undefined;
    const looksSequential = isHidden || call.library === "wraps";
    const vain = this.#holds.inVain;
    if (looksSequential && vain.length >= MAX_VAIN_HOLDS && vain.includes(name)) return undefined;
    const after = this.latest(call.before)?.call.id;
    const alike = recorded
      .map(({ origin }) => origin!)
      .filter(
        (one) => !one.parallel || (one.after === after && mayBeOneBranch(one.branch, call.branch)),
      );
    const isAlone = alike.length < 2;
    // A library starts its items in their order, so records made one at a time have that order unless an item has awaited something.
    const isInOrder = !hasResumed && (recorded.length === 1 || !this.#records.hasParallel);
    if (isInOrder && call.isStartedByLibrary && !isStrict()) return undefined;
    // A pool that is bundled with the handler looks like sequential code. Its workers are about as far apart as they were before.
    const gapMs = alike.reduce((most, one) => Math.max(most, one.gapMs ?? 0), 0);
    if (isHidden && gapMs === 0) return undefined;
    const longestMs = looksSequential ? MAX_HOLD_MS.sequential : MAX_HOLD_MS.inLibrary;
    const holdMs = Math.max(
      Math.min(3 * gapMs, longestMs),
      isHidden && !isStrict() ? 0 : BRANCH_WAIT_MS,
    );
    if (isAlone && this.#holds.isHolding) siblings.seen ??= "company";
    if (siblings.seen && isAlone) return undefined;
    if (
      vain.length >= MAX_VAIN_HOLDS &&
      (isAlone || (vain.includes(name) && !this.#calls.parallel))
    )
      return undefined;
    const isCompany = (other: Active): boolean =>
      isAlone || this.isContested(active) || (other.name === name && !call.branch);
    return this.#holds
      .until(name, holdMs, isCompany)
      .then(
        (hasArrived) => (siblings.seen = hasArrived ? (siblings.seen ?? "company") : "nothing"),
      );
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

  #branchesOf({ before, parent }: Call): Map<string | undefined, Siblings> {
    const after = this.latest(before)?.call ?? parent;
    return getOrInsert(this.#siblings, after, () => new Map<string | undefined, Siblings>());
  }

  #siblingsOf(call: Call): Siblings {
    return getOrInsert(this.#branchesOf(call), indexesOf(call.branch), () => ({
      last: new Map(),
      contested: new Set(),
    }));
  }

  #usesOf({ name, call: { parent } }: Active): Uses {
    const place = { within: parent?.id };
    return getOrInsert(this.#uses, nameKey(name, place), () => {
      const recorded = this.#records.named(name, place);
      const rounds = Rounds.of(recorded, this.#records);
      if (rounds) this.#ordered.push({ name, parent, rounds });
      const late = recorded.filter(
        ({ origin: { loose, use, round, batch } = {} }) => loose && use && !round && !batch,
      );
      const isOwnName = recorded.length === 1 && this.#records.inPools.size > 1 && !isStrict();
      const repeats = recorded.flatMap(({ origin }) => (origin!.round ? origin! : []));
      return {
        recorded,
        rounds,
        unmatched: recorded
          .filter(({ origin }) => origin!.round && !origin!.postponed)
          .toSorted((a, b) => b.origin!.round!.number - a.origin!.round!.number),
        hasResumed: recorded.some(({ origin }) => origin!.resumed),
        hasLateStart: late.length > 0,
        lateStarts: late
          .filter(({ origin }) => !origin!.resumed && !origin!.postponed)
          .toSorted((a, b) => b.origin!.use! - a.origin!.use!),
        hasRetry: recorded.some(({ origin }) => origin!.retry),
        starts: new ItemStarts(recorded, isOwnName, () => (this.hasIo = true)),
        hasGaps: recorded.some(({ origin }) => origin!.gapMs),
        contested: recorded.some(({ origin }) => origin!.ambiguous && !origin!.branch),
        oneTrace: false,
        asking: new AskingItems(recorded),
        branches: new Set(),
        lastOfBranch: new Map(),
        shared: repeats.length > 0,
        loose: repeats.some(({ loose }) => loose),
        pooled: repeats.some(({ round }) => round!.pooled),
        nextRound: repeats.reduce((next, { round }) => Math.max(next, round!.number + 1), 0),
      };
    });
  }
}

/** Whether one result has resumed two items, of which only one has called that effect. */
function sharesPromise(call: Call, other: Call): boolean {
  const isOfOther = other.before !== call.before && other.before?.id === call.cause;
  return isOfOther && other.cause === call.cause && other.burst !== call.burst && isInItem(call);
}
