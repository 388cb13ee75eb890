import { getOrInsert } from "../base/objects.ts";
import type { Active } from "./execution/active-effect.ts";
import { indexesOf } from "./execution/branch.ts";
import { placeOf, type Place } from "./execution/calls.ts";
import { afterTicks, BRANCH_WAIT_MS } from "./execution/delivery-order.ts";
import { unknownOwner } from "./matching.ts";
import type { Replay } from "./prompt-matching.ts";
import { placeKey } from "./execution/records.ts";
import { isStrict } from "./execution/strictness.ts";

/** The calls of one name that differ only in their index in one `Promise.all`. */
interface Siblings {
  readonly recorded: Set<number>;
  readonly arrived: Set<number>;
  /** The recorded indexes that have made no call yet. */
  readonly missing: Set<number>;
  readonly scripts: Set<string | undefined>;
  held?: Promise<void>;
  release?: () => void;
}

/**
 * Detects a deploy that has added or removed a branch in front of branches that begin with plain I/O. Only the index in `Promise.all`
 * identifies their calls, so each would get its neighbour's record.
 */
export class ShiftedBranches {
  readonly #replay: Replay;
  readonly #siblings = new Map<string, Siblings>();
  readonly #read = new WeakSet<object>();
  /** A hold has timed out, as it does in each batch whose branches take turns at a lock. */
  #hasHeldInVain = false;

  constructor(replay: Replay) {
    this.#replay = replay;
  }

  /** After a deploy, holds a call until every recorded index has made its call. Stops the replay if the indexes have shifted. */
  check({ name, call }: Active): Promise<void> | undefined {
    if (call.branch === undefined || call.inPool) return undefined;
    const place = placeOf(call);
    this.#readRecords(name, place);
    const siblings = this.#siblings.get(keyOf(name, place));
    if (siblings === undefined || siblings.recorded.size < 2) return undefined;
    const { arrived, missing, scripts } = siblings;
    arrived.add(indexOf(place));
    missing.delete(indexOf(place));
    const isDeployed = call.script !== undefined && scripts.size > 0 && !scripts.has(call.script);
    if (missing.size === 0) siblings.release?.();
    else if ((isDeployed || isStrict()) && !this.#hasHeldInVain)
      siblings.held ??= this.#hold(name, siblings);
    return siblings.held;
  }

  async #hold(name: string, siblings: Siblings): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    siblings.release = resolve;
    await promise.then(afterTicks(BRANCH_WAIT_MS, resolve));
    if (siblings.missing.size === 0) return;
    if (haveShifted(siblings)) this.#replay.stop(unknownOwner(name));
    else this.#hasHeldInVain = true;
  }

  #readRecords(name: string, place: Place): void {
    const named = this.#replay.records.named(name, place);
    if (this.#read.has(named)) return;
    this.#read.add(named);
    for (const { origin } of named) {
      if (origin?.branch === undefined || origin.input) continue;
      const { recorded, missing, scripts } = getOrInsert(
        this.#siblings,
        keyOf(name, origin),
        () => ({
          recorded: new Set<number>(),
          arrived: new Set<number>(),
          missing: new Set<number>(),
          scripts: new Set<string>(),
        }),
      );
      recorded.add(indexOf(origin));
      missing.add(indexOf(origin));
      if (origin.script) scripts.add(origin.script);
    }
  }
}

const indexOf = ({ branch }: Place): number => Number.parseInt(branch!, 10);

function keyOf(name: string, { within, after, branch }: Place): string {
  return placeKey(name, { within, after, branch: indexesOf(branch)!.replace(/^\d+/, "") }, true);
}

/** A branch may also be missing because it is slow or skips an item that is done, so by default every index must have moved alike. */
function haveShifted({ recorded, arrived }: Siblings): boolean {
  if (isStrict()) return [...arrived].some((index) => !recorded.has(index));
  const [then, now] = [recorded, arrived].map((all) => [...all].toSorted((a, b) => a - b));
  return (
    now!.length === then!.length && new Set(now!.map((index, at) => index - then![at]!)).size === 1
  );
}
