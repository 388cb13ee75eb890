import { quote } from "../base/errors.ts";
import { warnOnce, type WarningLog } from "../effects/warn-once.ts";
import { hasStatedInput, type Active } from "./execution/active-effect.ts";
import { areSiblings } from "./execution/branch.ts";
import { placeOf, type Call } from "./execution/calls.ts";
import { adviceFor } from "./matching.ts";
import { describeMix, dropsInput } from "./mixed-inputs.ts";
import type { Replay } from "./prompt-matching.ts";
import { hasPlaceOnly, nameKey, type EffectOrigin, type Entry } from "./execution/records.ts";

/**
 * Warns of each name that a handler repeats without an input, unless its calls come from a plain loop or `Promise.all` and the replay
 * has followed its records. The rule is wider than those that stop a replay, but misses an item that the handler skips.
 */
export class RepeatedNames {
  readonly #replay: Replay;
  readonly #log: WarningLog;
  /** The names whose calls may come in another order, by parent effect. */
  readonly #unordered = new Set<string>();
  /** The names that a replay has first used after plain I/O, which may have read another list than before. */
  readonly #afterIo = new Set<string>();
  #hasIo = false;
  #hasPool = false;
  /** The parents of the calls that have no recorded result. */
  readonly #withNewCall = new Set<Call | undefined>();
  /** The calls since the last moment at which no effect was running, as between two batches. */
  readonly #sinceJoin = new Set<Call>();

  constructor(replay: Replay, log: WarningLog) {
    this.#replay = replay;
    this.#log = log;
  }

  arrive(active: Active, entry: Entry | undefined): void {
    const { call, input, isUnique } = active;
    // The first call inside an effect or a pool is `loose` even without I/O.
    this.#hasIo ||= call.loose && !call.parent && !call.isStartedByLibrary;
    this.#hasPool ||= active.opensPool === true || call.isStartedByLibrary;
    if (call.burst[0] === call && this.#replay.open.size <= call.burst.length)
      this.#sinceJoin.clear();
    this.#sinceJoin.add(call);
    if (hasStatedInput(active)) this.#checkAddedInput(active, entry);
    if (!input && !isUnique) {
      if (dropsInput(active) || entry?.origin?.input) warnOnce(this.#log, describeMix(active.name));
      this.#checkOrder(active, entry);
      if (this.#isFallbackOfItem(active, entry?.origin)) this.#warn(active.name);
      if (this.#hasIo && !call.parent) this.#checkList(active, entry?.origin);
    }
    if (!entry?.result) this.#withNewCall.add(call.parent);
  }

  #checkAddedInput({ name, call }: Active, entry: Entry | undefined): void {
    const { records } = this.#replay;
    if (records.isEmpty || entry?.origin?.input) return;
    if (!entry && records.ofInput(name, placeOf(call), undefined).length === 0) return;
    const text = `The effect ${quote(name)} has an input, but this work has records of it without one. If a deploy has added the input, those are still matched by their order, and a call that had no result may run again with a new idempotency key.`;
    warnOnce(this.#log, text, "#added input");
  }

  #checkList({ name, use }: Active, recorded: EffectOrigin | undefined): void {
    if (recorded && use === 0) this.#afterIo.add(name);
    if (!this.#afterIo.has(name) || !(use > 0 || this.#replay.records.isShared(name, {}))) return;
    const text = `The effect ${quote(name)} is repeated after the handler has awaited something outside an effect. A replay may give one item the result of another if that has changed the list of items. ${adviceFor(name)}`;
    warnOnce(this.#log, text, name);
  }

  #checkOrder(active: Active, entry: Entry | undefined): void {
    const { call, name, use } = active;
    const isUnordered = this.#mayMove(active) || this.#hasOtherPath(active, entry);
    if (!isUnordered && this.#unordered.size === 0) return;
    const place = placeOf(call);
    if (isUnordered) this.#unordered.add(nameKey(name, place));
    else if (!this.#unordered.has(nameKey(name, place))) return;
    if (use > 0 || this.#replay.records.isShared(name, place)) this.#warn(name);
  }

  /** A `catch` block that each execution runs once, but for another item, repeats its name only across executions. */
  #isFallbackOfItem({ call, afterFailure }: Active, recorded: EffectOrigin | undefined): boolean {
    if (!afterFailure) return false;
    const failed = this.#replay.pools.latest(call.before)!;
    if (failed.use > 0 && !failed.input && !failed.isUnique) return true;
    return !!recorded?.afterFailure && !recorded.parallel && recorded.afterFailure !== afterFailure;
  }

  /** Whether a later execution may make another item's call at this call's place. */
  #mayMove(active: Active): boolean {
    const { calls, pools } = this.#replay;
    const { call } = active;
    if (this.#mayBeInPool(active) || active.sharesPromise) return true;
    if (active.repeats && (call.loose || calls.moved)) return true;
    if (active.caught || active.ambiguous || active.jumps) return true;
    if (pools.rivals.isContested(active)) return true;
    const isInBranch = active.branch !== undefined || call.inPool || active.overlaps === true;
    const isOfOneBatch = call.branch === undefined && !call.detached;
    return isInBranch && ((call.loose && !isOfOneBatch) || calls.moved);
  }

  /** Another concurrency changes the order of any pool, and parallel loops may be the workers of one. */
  #mayBeInPool({ call, name, opensPool, repeats }: Active): boolean {
    const { calls, pools } = this.#replay;
    if (opensPool || (call.inPool && calls.parallel && (this.#hasPool || call.inQueue)))
      return true;
    if (!repeats || this.#sinceJoin.size === 1) return false;
    return this.#sinceJoin.has(pools.latest(call.before, name)?.call ?? call);
  }

  /** Whether the replay may have reached a call in another way than the execution that it repeats, as after a deploy. */
  #hasOtherPath({ name, call, use, branch }: Active, entry: Entry | undefined): boolean {
    const { order, records } = this.#replay;
    if (order.hasGivenUp) return true;
    const recorded = entry?.origin;
    if (!recorded) return !records.isEmpty && records.allOfUse(name, placeOf(call), use).length > 0;
    if (recorded.caught || areSiblings(recorded.awaitedBy, branch)) return true;
    if (!recorded.parallel) return this.#withNewCall.has(call.parent);
    // An older record does not say whether its branch has caught a failure.
    if (hasPlaceOnly(recorded) && (recorded.loose || records.hasReservations)) return true;
    return entry.taken === "assumed" && (call.inPool || branch !== undefined);
  }

  #warn(name: string): void {
    const text = `The effect ${quote(name)} has no input, and its calls can change their order, as in a pool or after a failure or a deploy. A replay may give one item the result of another. ${adviceFor(name)}`;
    warnOnce(this.#log, text, name);
  }
}
