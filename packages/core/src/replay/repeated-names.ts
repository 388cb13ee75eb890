import { quote } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import type { Active } from "./execution/active-effect.ts";
import { placeOf } from "./execution/calls.ts";
import { adviceFor } from "./matching.ts";
import type { Replay } from "./prompt-matching.ts";
import { hasPlaceOnly, nameKey, type EffectOrigin, type Entry } from "./execution/records.ts";

/** Where the warnings about a handler go. */
export interface WarningLog {
  /** The agent, graph or subscription. Each gets a warning once. */
  readonly owner: object;
  warn(text: string): void;
}

const warned = new WeakMap<object, Set<string>>();
/** Names may contain data, such as a customer's id. */
const MAX_WARNINGS = 100;

/** @param topic the same text for all warnings that have one cure */
export function warnOnce(log: WarningLog, text: string, topic = text): void {
  const topics = getOrInsert(warned, log.owner, () => new Set<string>());
  if (topics.has(topic) || topics.size >= MAX_WARNINGS) return;
  topics.add(topic);
  log.warn(text);
}

/**
 * Warns of each name that a handler repeats without an input, once a replay may make its calls in another order. The rule is wider than
 * those that stop a replay, so that it also covers the swaps which they cannot see.
 */
export class RepeatedNames {
  readonly #replay: Replay;
  readonly #log: WarningLog;
  /** The names whose calls may come in another order, by parent effect. */
  readonly #unordered = new Set<string>();

  /** The names that a replay has first used after plain I/O, which may have read another list than before. */
  readonly #afterIo = new Set<string>();
  #hasIo = false;

  constructor(replay: Replay, log: WarningLog) {
    this.#replay = replay;
    this.#log = log;
  }

  arrive(active: Active, entry: Entry | undefined): void {
    const { call, input, isUnique } = active;
    // The first call inside an effect or a pool is `loose` even without I/O.
    this.#hasIo ||= call.loose && !call.parent && !call.isStartedByLibrary;
    if (input || isUnique) return;
    const recorded = entry?.origin;
    // The call's place differs from the record's, as after a deploy, so the record may be another item's.
    if (entry?.taken === "assumed" && recorded?.parallel && (call.inPool || active.branch))
      this.#unordered.add(nameKey(active.name, recorded));
    this.#checkOrder(active, recorded);
    if (this.#hasIo && !call.parent) this.#checkList(active, recorded);
  }

  #checkList({ name, use }: Active, recorded: EffectOrigin | undefined): void {
    if (recorded && use === 0) this.#afterIo.add(name);
    if (!this.#afterIo.has(name) || !(use > 0 || this.#replay.records.isShared(name, {}))) return;
    const text = `The effect ${quote(name)} is repeated after the handler has awaited something outside an effect. A replay may give one item the result of another if that has changed the list of items. ${adviceFor(name)}`;
    warnOnce(this.#log, text, name);
  }

  #checkOrder(active: Active, recorded: EffectOrigin | undefined): void {
    const { call, name, use, afterFailure } = active;
    // A `catch` block that each execution runs once, but for another item, repeats its name only across executions.
    if (
      afterFailure &&
      recorded?.afterFailure &&
      !recorded.parallel &&
      recorded.afterFailure !== afterFailure
    )
      this.#warn(name);
    // An older record does not say whether its pool has changed, or its branch has caught a failure.
    const isUnknown = hasPlaceOnly(recorded)
      ? call.inPool || recorded!.loose || this.#replay.records.hasReservations
      : recorded && !recorded.parallel && call.inPool && active.overlaps && !recorded.begins;
    const isUnordered = active.caught || recorded?.caught || isUnknown || this.#mayMove(active);
    if (!isUnordered && this.#unordered.size === 0) return;
    const place = placeOf(call);
    if (isUnordered) this.#unordered.add(nameKey(name, place));
    else if (!this.#unordered.has(nameKey(name, place))) return;
    if (use > 0 || this.#replay.records.isShared(name, place)) this.#warn(name);
  }

  #mayMove(active: Active): boolean {
    const { calls, pools } = this.#replay;
    const { call } = active;
    if (
      active.ambiguous ||
      active.jumps ||
      active.sharesPromise ||
      pools.rivals.isContested(active)
    )
      return true;
    if (!call.answer && pools.isResized(active)) return true;
    const isInBranch =
      active.branch !== undefined || call.inPool || active.overlaps || active.repeats;
    const isOfOneBatch = call.branch === undefined && !call.detached && !active.repeats;
    return isInBranch === true && ((call.loose && !isOfOneBatch) || calls.moved);
  }

  #warn(name: string): void {
    warnOnce(
      this.#log,
      `The effect ${quote(name)} is repeated after a failure, in a pool or list that has changed, or in parallel branches that wait for something outside an effect. A replay may give one item the result of another. ${adviceFor(name)}`,
      name,
    );
  }
}
