import type { Active } from "./execution/active-effect.ts";
import { indexesOf, isWhole, mayBeOneBranch } from "./execution/branch.ts";
import { placeOf, predecessorOf, type Call, type Place } from "./execution/calls.ts";
import { afterTicks, BRANCH_WAIT_MS } from "./execution/delivery-order.ts";
import { unknownOwner } from "./matching.ts";
import { afterMicrotasks } from "../effects/microtasks.ts";
import type { Replay } from "./prompt-matching.ts";
import { nameOf, type Entry } from "./execution/records.ts";

interface Traced {
  readonly branch: string | undefined;
  /** The branch that awaited the call when it was recorded. */
  readonly recorded: string | undefined;
  /** An input or a name identifies the call or an earlier one of its branch, so a pool may give its item to another worker. */
  readonly mayMove: boolean;
}

/**
 * Checks a match by place against the branch of `Promise.all` that awaits the call. The place of a branch's first effect depends on the
 * branches that have started before it, and so shifts when an answer or a cache changes what those do first.
 */
export class BranchCheck {
  readonly #replay: Replay;
  readonly #traced = new Map<Call["id"], Traced>();
  /** The records that a call of another branch has taken. That is harmless after a deploy, when no call misses them. */
  readonly #misplaced = new Map<Entry, Active>();
  /** Resolves when the misplaced records may be used. */
  #verdict: Promise<void> | undefined;
  /** A deploy has added or removed an effect, so the branches may have other indexes. */
  #isRenumbered = false;

  constructor(replay: Replay) {
    this.#replay = replay;
  }

  /** Stops the replay if the call has missed a record of its own branch. Returns a promise if that is not known yet. */
  check(active: Active, entry: Entry | undefined): Promise<void> | undefined {
    const { calls, records } = this.#replay;
    const { call, name, input, branch, isUnique } = active;
    const previous = this.#previous(call);
    // A helper such as `llm.run` awaits before its effects, so its caller's async context does not have them.
    const waker = typeof call.cause === "string" ? this.#traced.get(call.cause) : undefined;
    const mayMove =
      isUnique ||
      input !== undefined ||
      [previous, waker].some((one) => one?.mayMove && shareRoot(one.branch, branch));
    const { awaitedBy, loose, postponed, cause, round } = entry?.origin ?? {};
    const place = placeOf(call);
    const hasMovedByName = !mayBeOneBranch(awaitedBy, branch) && !records.isShared(name, place);
    this.#replay.pools.hasMovedItems ||= hasMovedByName;
    this.#traced.set(call.id, { branch, recorded: awaitedBy, mayMove: mayMove || hasMovedByName });
    if (mayMove) return undefined;
    this.#isRenumbered ||=
      !this.#verdict && entry?.taken === "assumed" && !calls.moved && !call.loose && !loose;
    if (branch === undefined) return undefined;
    active.awaitedBy = branch;
    if (this.#isRenumbered || (postponed && !this.#verdict)) return undefined;
    const own = records.awaitedBy(name, place, branch);
    const isFirst = !previous?.branch || !isWithin(previous.branch, branch);
    if (entry === undefined || postponed) {
      if (this.#verdict === undefined) return this.#demandOwners(active, own);
      if (call.answer) return this.#verdict;
      if (!isFirst) {
        const alike = records
          .after(place.after ?? "")
          .filter((one) => one.result && nameOf(one) === name);
        const ofOldIndex = records.awaitedBy(name, place, previous.recorded ?? "");
        return this.#verdict.then(() =>
          this.#demandOwners(active, alike.length > 0 ? alike : ofOldIndex),
        );
      }
      return this.#verdict.then(() => this.#demandOwnRecords(active));
    }
    if (round && cause && call.cause === "") this.#stop(name); // a cache has put a loop's first call at the place of a later one
    if (!isFirst || mayBeOneBranch(awaitedBy, branch)) return this.#verdict;
    if (!hasMovedByName && cause !== undefined && cause !== call.cause) this.#stop(name); // a new index does not change the trigger
    this.#misplaced.set(entry, active);
    this.#verdict ??= this.#demandDeploy();
    return this.#verdict;
  }

  /** Returns the call's place. If a deploy has changed its branch's index since the call was recorded, the place has the old index. */
  recordedPlace({ call, name }: Active): Place {
    const place = placeOf(call);
    const previous = this.#verdict && call.branch ? this.#previous(call) : undefined;
    if (!previous?.recorded || !mayBeOneBranch(previous.branch, call.branch)) return place;
    const old = { ...place, branch: previous.recorded };
    return this.#replay.records.atPlace(name, old, true, 0) ? old : place;
  }

  /** Holds misplaced records back while their owners may arrive. If none does, a deploy has only changed the branches' indexes. */
  async #demandDeploy(): Promise<void> {
    const { calls, records, open } = this.#replay;
    await new Promise<void>(afterMicrotasks);
    if (calls.moved || !this.#hasMovedAsWhole())
      await new Promise<void>((resolve) => void afterTicks(BRANCH_WAIT_MS, resolve));
    for (const one of open) {
      const isMatched = records.get(one.call.id ?? "")?.taken === "recognised";
      if (!isMatched && !one.input && (!one.call.answer || this.#hasStayed(one)))
        this.#demandOwnRecords(one);
    }
    for (const { name, call, branch } of this.#misplaced.values()) {
      const [first] = records.awaitedBy(name, placeOf(call), branch!);
      const isMissed = first?.taken
        ? first.origin!.loose && this.#misplaced.has(first)
        : first && !first.origin!.retry && (first.origin!.loose || (calls.moved && call.answer));
      if (isMissed) this.#stop(name);
    }
  }

  /** Whether the oldest result of the call's name is that of a later branch which has kept its index. A deploy would have moved it too. */
  #hasStayed({ name, call, branch = "" }: Active): boolean {
    const oldest = this.#replay.records.named(name, placeOf(call)).find(({ result }) => result);
    if (!oldest?.taken || this.#misplaced.has(oldest)) return false;
    return outermostIndex(oldest.origin!.awaitedBy) > outermostIndex(branch);
  }

  /** Whether several branches with names of their own, or all calls of a batch, have other indexes. A cache rarely does that. */
  #hasMovedAsWhole(): boolean {
    const { size } = this.#misplaced;
    return (
      size > 1 &&
      [...this.#misplaced].every(
        ([{ origin }, { name, batch }]) =>
          !this.#replay.records.isShared(name, origin!) ||
          (origin!.batch === size && batch?.size === size),
      )
    );
  }

  /** Stops the replay if another branch has taken the record that a call lacks. A batch of the recorded size only lacks a result. */
  #demandOwnRecords({ name, call, branch = "", batch }: Active): void {
    for (const own of this.#replay.records.awaitedBy(name, placeOf(call), branch)) {
      const taker = this.#misplaced.get(own);
      if (taker && (taker.batch !== batch || own.origin!.batch !== batch?.size)) this.#stop(name);
    }
  }

  /** Holds a new effect until other calls have claimed the records of its branch. They can, because a race adds no index. */
  #demandOwners({ name, awaitedBy }: Active, own: readonly Entry[]): Promise<void> | undefined {
    const { calls, order } = this.#replay;
    if (own.at(-1)?.taken) return undefined;
    const open = own.find(
      ({ taken, origin }) => !taken && [awaitedBy, origin!.awaitedBy].some(isWhole),
    );
    if (open === undefined || !calls.parallel) return undefined;
    return order.untilTaken(open).then(() => {
      this.#replay.demandActive();
      return this.#isRenumbered || open.taken ? this.#verdict : this.#stop(name);
    });
  }

  #previous(call: Call): Traced | undefined {
    let before = predecessorOf(call);
    while (before && !before.identified) before = predecessorOf(before);
    return before && this.#traced.get(before.id);
  }

  #stop(name: string): never {
    throw this.#replay.stop(unknownOwner(name));
  }
}

/** Whether two calls may be in one branch of the outermost `Promise.all`. */
function shareRoot(one: string | undefined, other: string | undefined): boolean {
  if (!isWhole(one) || !isWhole(other)) return one !== undefined;
  return one!.split(".").at(-2) === other!.split(".").at(-2);
}

/** Whether `inner` may be the branch `outer`, or a branch of a `Promise.all` inside it. */
function isWithin(inner: string, outer: string): boolean {
  return mayBeOneBranch(inner, outer) || indexesOf(inner)!.endsWith(`.${indexesOf(outer)}`);
}

function outermostIndex(branch: string | undefined): number {
  return Number(indexesOf(branch)?.split(".").at(-1));
}
