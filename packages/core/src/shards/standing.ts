import type { KeyFaults } from "./key-faults.ts";
import { effectiveWeight, type RingMember } from "../placement/ring.ts";

const FIRST_PAUSE_MS = 1_000; // the shortest time that a failing owner stays without partitions before it gets some back
const LEAVING_MS = 10_000; // how long to wait for other members to take the partitions; after that, none will
const MAX_PAUSE_MS = 60_000;
const TRIAL_PARTITIONS = 2; // given back to a failing owner as a test, at most half its share; one alone might have faulty keys
const STEP_MS = 2_500; // the length of one test period: enough for partitions to move and to receive some commands
const QUIET_MS = 10_000;
const PART = 10; // an owner stays without partitions for its failing time divided by this, so a short fault costs little
const FORGIVEN = 10; // after this many times its pause without a failure, an owner's next failure counts as a new fault
const HEAR_MS = 750; // the time that other failing members need to report their failures
const HERD_MS = 1_500; // extra delay before giving up partitions, per other failing member (two at most), in case all fail
const NEXT_TO_NOTHING = 0.001; // the ring weight of an owner that should get no partitions, since a weight must be above 0

/**
 * Limits the partitions of an owner that fails commands which other members do not fail: first to none, then to a few as a trial, and then
 * back to its full share. Pure: the caller passes the time, in ms.
 *
 * Each owner judges itself, and tells the others through its weight. All members therefore see the same
 * weights and agree on the assignment. If the others fail too, each keeps its share, because moving it would gain nothing.
 */
export class Standing {
  #limit = Infinity;
  #pauseMs = FIRST_PAUSE_MS;
  /** When this owner began to fail commands. Short recoveries, and tests with a few partitions, do not reset this time. */
  #failingMs = -Infinity;
  /** When the owner may next get a few partitions back as a test. If it has its full share: when it may give that share up again. */
  #nextMs = -Infinity;
  #sinceMs = -Infinity;
  /** Since when this owner has been failing a command that another member does not fail. */
  #worseMs: number | undefined;

  /** The most partitions that the owner may have. Infinity means its full share. */
  get limit(): number {
    return this.#limit;
  }

  /**
   * @param failed the commands that this owner fails
   * @param worse the subset of `failed` that another member does not fail
   * @param failing how many other members fail some command
   * @param share the number of partitions that the owner gets with its full weight
   * @param owned the number of partitions that it has now
   * @returns true if the limit has changed
   */
  look(
    failed: readonly KeyFaults[],
    worse: readonly KeyFaults[],
    failing: number,
    share: number,
    owned: number,
    nowMs: number,
  ): boolean {
    const before = this.#limit;
    this.#worseMs = worse.length === 0 ? undefined : (this.#worseMs ?? nowMs);
    if (worse.length === 0) {
      if (before === Infinity) return false;
      this.#restore(nowMs);
      // Giving up the partitions did not help, as others fail too. Wait longer before doing it again.
      if (failed.length > 0) this.#nextMs = nowMs + this.#pauseMs;
    } else if (before === Infinity) {
      const heardMs = this.#worseMs! + HEAR_MS + Math.min(2, failing) * HERD_MS;
      const dueMs = Math.max(this.#nextMs, heardMs);
      if (!worse.some(({ isOwn }) => isOwn)) clearStaleFaults(worse, nowMs);
      else if (nowMs >= dueMs) this.#leave(nowMs);
    } else if (before === 0) {
      if (owned > 0 && nowMs - this.#sinceMs < LEAVING_MS) this.#nextMs = nowMs + this.#pauseMs;
      if (nowMs < this.#nextMs) return false;
      for (const faults of worse) faults.try(nowMs);
      this.#limit = Math.max(1, Math.min(TRIAL_PARTITIONS, Math.floor(share / 2)));
      this.#sinceMs = nowMs;
    } else if (worse.some(({ failsAgain }) => failsAgain)) {
      this.#leave(nowMs);
    } else if (nowMs - this.#sinceMs >= STEP_MS) {
      // The owner's test partitions got too few commands to show whether it has recovered, so double their number.
      this.#limit *= 2;
      this.#sinceMs = nowMs;
      if (this.#limit >= share) {
        for (const faults of worse) faults.close(nowMs);
        this.#restore(nowMs);
      }
    }
    return this.#limit !== before;
  }

  /** True if the owner has less than its full share, or is about to give up its share because of this command. */
  leaves(faults: KeyFaults, nowMs: number): boolean {
    return this.#limit < Infinity || (faults.isOwn && nowMs >= this.#nextMs);
  }

  #restore(nowMs: number): void {
    this.#limit = Infinity;
    this.#sinceMs = nowMs;
    this.#nextMs = nowMs;
  }

  #leave(nowMs: number): void {
    const forgiven = nowMs - this.#sinceMs > FORGIVEN * this.#pauseMs;
    if (this.#limit === Infinity && forgiven) this.#failingMs = nowMs;
    const failedMs = nowMs - this.#failingMs;
    this.#pauseMs = Math.min(MAX_PAUSE_MS, Math.max(FIRST_PAUSE_MS, failedMs / PART));
    this.#limit = 0;
    this.#sinceMs = nowMs;
    this.#nextMs = nowMs + this.#pauseMs;
  }
}

/** Clears the failures of commands that the owner has not received for a while, perhaps because it has no partitions. */
function clearStaleFaults(worse: readonly KeyFaults[], nowMs: number): void {
  for (const faults of worse) if (nowMs - faults.heardMs > QUIET_MS) faults.close(nowMs);
}

/** Returns the weight with which a member gets at most `limit` partitions, given the other members' weights. */
export function standingWeight(
  { weight }: Pick<RingMember, "weight">,
  limit: number,
  others: readonly RingMember[],
  partitions: number,
): number {
  if (limit >= partitions) return weight;
  const total = others.reduce((sum, other) => sum + effectiveWeight(other), 0);
  const due = (limit * total) / (partitions - limit);
  return Math.min(weight, Math.max(NEXT_TO_NOTHING, Number(due.toPrecision(3))));
}
