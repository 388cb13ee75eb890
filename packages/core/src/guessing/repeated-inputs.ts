import { MeshError, quote } from "../base/errors.ts";
import { fingerprint } from "../wire/fingerprint.ts";
import { isSameCode, type Active, type Tries } from "./execution/active-effect.ts";
import { areSiblings, awaitPositions } from "./execution/branch.ts";
import type { FinalFailures } from "./final-failures.ts";
import type { Replay } from "./prompt-matching.ts";
import type { Entry } from "./execution/records.ts";
import { adviceFor } from "./repeated-names.ts";
import { isStrict } from "./execution/strictness.ts";

/**
 * Classifies a call with the name and input of one that has failed. If the same code makes it next, it is a retry, and takes over the id
 * and key. Any other call of that branch may be a retry or other work, so it gets its own key and makes the failure final.
 *
 * The methods read the async stack trace, so call them from a function that the handler awaits.
 */
export class RepeatedInputs {
  readonly #replay: Replay;
  readonly #final: FinalFailures;
  /** The latest failed call of each `Active.work`. */
  readonly #latest = new Map<string | undefined, Tries>();

  constructor(replay: Replay, final: FinalFailures) {
    this.#replay = replay;
    this.#final = final;
  }

  get hasFailures(): boolean {
    return this.#latest.size > 0;
  }

  followsFailure({ work }: Active): boolean {
    return this.#latest.has(work) || this.#final.has(work);
  }

  /** Sets `tries` if the call is a retry, or `settles` if it makes a failure final. */
  arrive(active: Active): void {
    active.code = codeOf(active);
    if (!this.#latest.has(active.work)) return;
    this.#final.follow(active);
    const before = this.#replay.pools.latest(active.call.before, active.name);
    const isOwn =
      before?.work === active.work && before?.tries?.last === before && !before?.tries?.isSettled;
    const tries = isOwn ? before!.tries! : this.#latest.get(active.work)!;
    const { last } = tries;
    if (tries.isSettled || !last.endedMs || areSiblings(last.branch, active.branch)) return;
    const hasSameCode = isSameCode(tries.first.code!, active.code);
    if (tries.failures < tries.count)
      return hasSameCode ? this.#afterRetry(active, tries) : undefined;
    if (hasSameCode && (this.#final.isRetry(tries) ?? this.#isNext(active, tries))) {
      Object.assign(active, { tries, input: last.input, reserved: last.reserved });
      tries.last = active;
      tries.count++;
    } else if (!hasSameCode || isOwn || active.use === last.use + 1) settle(active, tries);
  }

  #isNext({ previous, call }: Active, { last, hasNested }: Tries): boolean {
    // The async context of a branch lacks a call that a helper has made after an `await`.
    const isHidden = this.#replay.calls.parallel && call.before === last.call.before;
    return !hasNested && (previous === last.call || isHidden);
  }

  /** A loop goes on after its retry has succeeded, so that retry may have been its next item. A poll would pause first. */
  #afterRetry(active: Active, tries: Tries): void {
    const isNext = active.previous === tries.last.call;
    if (isNext && (!active.call.loose || isStrict())) return settle(active, tries);
    tries.isSettled = true;
  }

  /** Stops a call without a record if the call before it may have got its result. */
  demandNew({ name, settles }: Active): void {
    if (settles?.failures === 0)
      throw this.#replay.stop(new MeshError("INVALID_CONTRACT", sharesInput(name)));
  }

  failed(active: Active, entry: Entry | undefined, error: unknown, hasNested: boolean): void {
    const tries = this.track(active, entry);
    Object.assign(tries, { error, hasNested, failures: tries.failures + 1 });
    this.#final.failed(tries);
  }

  /** Registers a call that has failed, or that has got the recorded result of its retry. */
  track(last: Active, entry: Entry | undefined): Tries {
    last.code ??= codeOf(last);
    last.tries ??= { first: last, last, entry, count: 1, failures: 0 };
    this.#latest.set(last.work, last.tries);
    return last.tries;
  }
}

const codeOf = ({ run }: Active): string => fingerprint(String(run)) + awaitPositions();

function settle(active: Active, tries: Tries): void {
  active.settles = tries;
  tries.isSettled = true;
}

function sharesInput(name: string): string {
  return `A loop calls the effect ${quote(name)} with one input, so the call after a failure counts as its retry, and a replay may give one round the result of another. ${adviceFor(name)}`;
}
