import type { Active } from "../execution/active-effect.ts";
import { JOINED, isAnswer, placeOf, predecessorOf } from "../execution/calls.ts";
import type { Entry } from "../execution/records.ts";
import type { ItemStarts } from "./item-starts.ts";

interface Item {
  /** The id of the effect that has come before the item's pool. */
  readonly pool: string | undefined;
  readonly number: number;
  readonly starts: ItemStarts;
}

/** Whether an item has begun with a question, whereas none had when the record was stored. */
export function hasNewQuestion({ call }: Active, { origin }: Entry): boolean {
  return call.afterAsking && !!origin?.begins && !origin.afterAsking && !origin.postponed;
}

/** Whether a record is that of an item which now waits for an answer, and has just left its slot to the call's item. */
export function isOfSkippedItem(entry: Entry, active: Active): boolean {
  const { call, begins } = active;
  const wait = call.askingItem;
  if (!begins || !wait || wait.id !== undefined || !hasNewQuestion(active, entry)) return false;
  return predecessorOf(wait) === predecessorOf(call) && entry.origin!.begins! <= begins;
}

/**
 * Numbers the items of a pool in the order in which its library starts them. Another concurrency changes the places and counts of their
 * calls, but not that order. A number only confirms or refutes a match, because a cache or a nested pool can shift it too.
 */
export class ItemNumbers {
  readonly #items = new Map<Active | undefined, Item>();
  /** The names whose later calls get no number, because an item may have been miscounted. */
  readonly #uncounted = new Set<ItemStarts>();

  /** @param latest the latest effect of the call's branch */
  arrive(active: Active, starts: ItemStarts, latest: Active | undefined): void {
    const { call, branch = "0" } = active;
    let item = this.#items.get(latest);
    const isInnerBranch = call.woken === JOINED && !call.answer && !branch.startsWith("0");
    const isStart =
      starts.isOfLibrary && !isInnerBranch && (call.isResumedByLibrary || starts.isOpening(active));
    // A wrapper that awaits hides an answer from the call, and a second queue starts its first items on the handler's stack.
    const isUncounted = isStart
      ? !call.answer && isAnswer(placeOf(call).after)
      : call.seenLibrary === "wraps" && !isInnerBranch;
    if (isUncounted) this.#uncounted.add(starts);
    if (this.#uncounted.has(starts)) return;
    if (isStart) {
      // An item may inherit the async context of an earlier item of its pool.
      const pool = item?.starts === starts ? item.pool : latest?.call.id;
      // An item that asks first makes its call only once it has the answer, so it must not count.
      item = { pool, number: call.answer ? 0 : starts.count(pool), starts };
      active.pool = pool;
    }
    if (item === undefined || !(isStart || call.inPool)) return;
    this.#items.set(active, item);
    if (item.number > 0) active[isStart ? "begins" : "continues"] = item.number;
    if (isStart && starts.isResized(active)) active.resized = true;
  }

  /** In a pool whose concurrency has changed, whether a record has the call's item. Undefined if that is not known. */
  agrees(active: Active, { origin }: Entry): boolean | undefined {
    const item = this.#items.get(active);
    if (!item || !origin || origin.postponed || !item.starts.isResized(active)) return undefined;
    if (item.number === 0) return origin.continues && !origin.parallel ? false : undefined;
    if (origin.begins === undefined && origin.continues === undefined) return undefined;
    return origin.begins === active.begins && origin.continues === active.continues;
  }
}
