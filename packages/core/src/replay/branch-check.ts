import { getOrInsert } from "../base/objects.ts";
import type { Active } from "./active-effect.ts";
import { currentBranch, indexesOf, isWhole, mayBeOneBranch } from "./branch.ts";
import { placeOf, predecessorOf, type Call } from "./calls.ts";
import { unknownOwner } from "./matching.ts";
import { afterMicrotasks } from "./microtasks.ts";
import type { Replay } from "./prompt-matching.ts";
import type { Entry } from "./records.ts";

interface Traced {
  readonly branch: string | undefined;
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
  readonly #misplaced = new Set<Entry>();
  readonly #shifts = new Map<readonly Entry[], Promise<void>>();
  /** A deploy has added or removed an effect, so the branches may have other indexes. */
  #isRenumbered = false;

  constructor(replay: Replay) {
    this.#replay = replay;
  }

  /**
   * Stops the replay if the call has missed a record of its own branch. Returns a promise if that is not known yet. It reads the stack
   * trace, so call it from the function whose promise the handler awaits.
   */
  check(active: Active, entry: Entry | undefined, isUnique: boolean): Promise<void> | undefined {
    const { calls, records } = this.#replay;
    const { call, name, input } = active;
    const branch = currentBranch();
    const previous = this.#previous(call);
    // A helper such as `llm.run` awaits before its effects, so its caller's async context does not have them.
    const waker = typeof call.cause === "string" ? this.#traced.get(call.cause) : undefined;
    const mayMove =
      isUnique ||
      input !== undefined ||
      [previous, waker].some((one) => one?.mayMove && shareRoot(one.branch, branch));
    const { awaitedBy, loose, postponed } = entry?.origin ?? {};
    const place = placeOf(call);
    const hasMovedByName = !mayBeOneBranch(awaitedBy, branch) && !records.isShared(name, place);
    this.#traced.set(call.id, { branch, mayMove: mayMove || hasMovedByName });
    if (mayMove) return undefined;
    this.#isRenumbered ||= entry?.taken === "assumed" && !calls.moved && !call.loose && !loose;
    if (branch === undefined) return undefined;
    active.awaitedBy = branch;
    if (this.#isRenumbered || postponed) return undefined;
    const own = records.awaitedBy(name, place, branch);
    if (!entry && this.#misplaced.size > 0 && own.some((one) => this.#misplaced.has(one)))
      this.#stop(name);
    if (entry === undefined) return this.#demandOwners(active, own);
    // The branch's previous effect identifies the call.
    if (previous?.branch && mayBeOneBranch(previous.branch, branch)) return undefined;
    if (mayBeOneBranch(awaitedBy, branch)) return undefined;
    this.#misplaced.add(entry);
    // After an answer, the record's owner may arrive only when its result has been delivered.
    if (calls.moved && records.isShared(name, place)) this.#stop(name);
    if (own.some((one) => this.#isMissed(one))) {
      const all = records.named(name, place);
      const shift = getOrInsert(this.#shifts, all, () => this.#demandEvenShift(name, all));
      active.cleared = Promise.all([active.cleared, shift]);
    }
    return undefined;
  }

  /** Stops the replay if a branch has fallen behind the others. A deploy that only changes their indexes leaves none behind. */
  async #demandEvenShift(name: string, all: readonly Entry[]): Promise<void> {
    await new Promise<void>(afterMicrotasks);
    this.#shifts.delete(all);
    const branches = Map.groupBy(all, ({ origin }) => indexesOf(origin!.awaitedBy));
    branches.delete(undefined);
    const claims = Array.from(branches.values(), (own) => own.filter(({ taken }) => taken).length);
    if (
      new Set(claims).size > 1 ||
      all.some((one) => one.origin!.loose && this.#misplaced.has(one))
    )
      this.#replay.stop(unknownOwner(name));
  }

  /** Holds a new effect until other calls have claimed the records of its branch. They can, because a race adds no index. */
  #demandOwners({ name, awaitedBy }: Active, own: readonly Entry[]): Promise<void> | undefined {
    const { calls, order } = this.#replay;
    if (own.at(-1)?.taken) return undefined;
    const open = own.find(
      ({ taken, result, origin }) =>
        !taken && result && [awaitedBy, origin!.awaitedBy].some(isWhole),
    );
    if (open === undefined || !calls.parallel) return undefined;
    return order.untilTaken(open).then(() => {
      this.#replay.demandActive();
      return !this.#isRenumbered && this.#isMissed(open) ? this.#stop(name) : undefined;
    });
  }

  #isMissed(own: Entry): boolean {
    return !own.taken || this.#misplaced.has(own);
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
