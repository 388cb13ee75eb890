import { getOrInsert } from "../../base/objects.ts";
import { hasStatedInput, type Active } from "../execution/active-effect.ts";
import { indexesOf, mayBeOneBranch } from "../execution/branch.ts";
import type { Call, Calls } from "../execution/calls.ts";
import { BRANCH_WAIT_MS } from "../execution/delivery-order.ts";
import { afterMicrotasks } from "../../effects/microtasks.ts";
import type { Entry, Records } from "../execution/records.ts";
import { isStrict } from "../execution/strictness.ts";
import { Holds } from "./holds.ts";
import type { Uses } from "./uses.ts";

interface Effects {
  usesOf(active: Active): Uses;
  /** The latest effect of a call's branch. */
  latest(call: Call | undefined): Active | undefined;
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

/** Watches for a second worker that makes the same call, and holds a record back until that worker has had time to arrive. */
export class Rivals {
  readonly #calls: Calls;
  readonly #records: Records;
  readonly #effects: Effects;
  readonly #siblings = new Map<Call | undefined, Map<string | undefined, Siblings>>();
  /** The turns of the event loop in which a pool has started several calls. No I/O lies between them, so their order is fixed. */
  readonly #inStep = new Set<number>();
  readonly #holds = new Holds();

  constructor(calls: Calls, records: Records, effects: Effects) {
    this.#calls = calls;
    this.#records = records;
    this.#effects = effects;
  }

  arrive(active: Active): void {
    if (active.unmarked) this.#joinSiblings(active, this.#effects.usesOf(active));
    this.#holds.arrive(active);
  }

  isInStep({ turn }: Call): boolean {
    return this.#inStep.has(turn);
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

  /** Whether two calls of this name and place, made after plain I/O, have been open at the same time. */
  isContested(active: Active): boolean {
    const { call, name, unmarked } = active;
    if (this.#effects.usesOf(active).starts.areUnordered) return true;
    return unmarked && this.#siblingsOf(call).contested.has(name);
  }

  /**
   * Holds back the record of a call after plain I/O, to see whether a second call of its name arrives meanwhile. Sequential code cannot make
   * that call, and a pool's other worker does. Returns undefined if there is nothing to wait for.
   */
  watch(active: Active, { origin }: Entry): Promise<unknown> | undefined {
    const afterIo = this.#watchAfterIo(active) ?? this.#watchLateStart(active, origin);
    const uses = this.#effects.usesOf(active);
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
    if (this.#effects.usesOf(active).asking.asksFirst && !isStrict()) return undefined; // an answered item changes the triggers too
    const [now = -1, then = Infinity] = this.#records.ranksOf(call.cause, origin?.cause);
    if (!origin?.batch && !origin?.opensPool && now <= then) return undefined;
    return this.#holds.briefly((other) => other.name === name && other.call.loose);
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
    if (
      !active.unmarked ||
      this.#inStep.has(call.turn) ||
      this.#effects.latest(call.before)?.detached
    )
      return undefined;
    const siblings = this.#siblingsOf(call);
    const { recorded, hasGaps, hasResumed } = this.#effects.usesOf(active);
    if (siblings.seen === "nothing" || !(hasGaps || active.detached || call.library))
      return undefined;
    const isHidden = !active.detached && call.library === undefined;
    const looksSequential = isHidden || call.library === "wraps";
    const vain = this.#holds.inVain;
    if (looksSequential && vain.length >= MAX_VAIN_HOLDS && vain.includes(name)) return undefined;
    const after = this.#effects.latest(call.before)?.call.id;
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

  #branchesOf({ before, parent }: Call): Map<string | undefined, Siblings> {
    const after = this.#effects.latest(before)?.call ?? parent;
    return getOrInsert(this.#siblings, after, () => new Map<string | undefined, Siblings>());
  }

  #siblingsOf(call: Call): Siblings {
    return getOrInsert(this.#branchesOf(call), indexesOf(call.branch), () => ({
      last: new Map(),
      contested: new Set(),
    }));
  }
}
