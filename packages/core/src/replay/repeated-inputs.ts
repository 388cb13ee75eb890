import { MeshError, quote } from "../base/errors.ts";
import type { Active, Tries } from "./active-effect.ts";
import { areSiblings } from "./branch.ts";
import type { Call } from "./calls.ts";
import { afterTicks, BRANCH_WAIT_MS } from "./delivery-order.ts";
import type { Replay } from "./prompt-matching.ts";
import { copyError, mayDiffer, recordError } from "./recorded-error.ts";
import { FAILURE, type Entry, type RecordedFailure } from "./records.ts";
import { warnOnce, type WarningLog } from "./repeated-names.ts";

type Store = WarningLog & { write(name: string, value: unknown): Promise<unknown> };

interface Rethrown {
  readonly active: Active;
  readonly ms: number;
  readonly followed: PromiseWithResolvers<void>;
}

/** The recorded distance of two calls may include hours of other effects, which take no time in a replay. */
const MAX_BACK_OFF_MS = 120_000;

/**
 * Handles a call with the name and input of one that has failed. If the same code makes it next, it is a retry, and takes over the id and
 * key. Any other call may be a retry or other work. It gets its own key and makes the failure final: a replay throws it again, and so makes
 * both calls as before.
 */
export class RepeatedInputs {
  readonly #replay: Replay;
  readonly #store: Store;
  /** The failed calls of each `Active.work` that no other call has followed yet. */
  readonly #failed = new Map<string, Tries[]>();
  /** The errors that this replay has thrown as inexact copies, until it makes the call that had followed them. */
  readonly #rethrown = new Map<string, Rethrown>();

  constructor(replay: Replay, store: Store) {
    this.#replay = replay;
    this.#store = store;
  }

  get hasFailures(): boolean {
    return this.#failed.size > 0;
  }

  followsFailure({ work }: Active): boolean {
    return work !== undefined && this.#failed.has(work);
  }

  /**
   * Sets either `tries` or `settles` of a call that follows a failure.
   * @param hasThrown the handler has thrown, maybe this very failure, and only its other branches go on
   */
  arrive(active: Active, code: string, hasThrown: boolean): void {
    const work = active.work!;
    this.#rethrown.get(work)?.followed.resolve();
    this.#rethrown.delete(work);
    const all = this.#failed.get(work) ?? [];
    // A rejected `Promise.all` cuts a stack trace short.
    const hasCode = (one: Tries) => one.code.startsWith(code) || code.startsWith(one.code);
    const retried = all.find((one) => hasCode(one) && this.#isRetry(active, one));
    if (retried) {
      active.tries = retried;
      active.input = retried.last.input;
      active.reserved = retried.last.reserved;
      retried.last = active;
      retried.count++;
      return;
    }
    // If a loop goes on after its retry has succeeded, that retry may have been its next item.
    const isSettled = (one: Tries): boolean =>
      one.failures < one.count ? hasCode(one) : !hasThrown || isInBranchOf(active, one.last);
    active.settles = all.filter(isSettled);
    if (active.settles.length === all.length) this.#failed.delete(work);
    else
      this.#failed.set(
        work,
        all.filter((one) => !isSettled(one)),
      );
  }

  #isRetry(active: Active, { id, last, count, failures, hasNested }: Tries): boolean {
    if (failures < count) return false;
    const recorded = this.#replay.records.failures.get(id);
    if (recorded) return count < recorded.count;
    return !hasNested && active.previous === last.call && !areSiblings(last.branch, active.branch);
  }

  failed(active: Active, entry: Entry | undefined, code: string, error: unknown): Tries {
    const tries = active.tries ?? this.add(active, entry, code);
    tries.failures++;
    tries.error = error;
    return tries;
  }

  add(last: Active, entry: Entry | undefined, code: string): Tries {
    const tries = {
      id: last.call.id!,
      last,
      entry,
      code,
      beganMs: last.beganMs,
      count: 1,
      failures: 0,
    };
    this.#failed.set(last.work!, [...(this.#failed.get(last.work!) ?? []), tries]);
    return tries;
  }

  /** Stores the failures that a call makes final. It must not start before, or a crash could let both calls take effect. */
  record({ settles = [] }: Active): Promise<unknown> {
    const writes = settles.map(async ({ id, count, failures, error, beganMs }) => {
      if (failures === 0 || this.#replay.records.failures.has(id)) return;
      const ms = Math.ceil(performance.now() - beganMs);
      const failure = { postponed: true, error: recordError(error), count, failures, ms } as const;
      await this.#store.write(FAILURE + id, failure satisfies RecordedFailure);
    });
    return Promise.all(writes);
  }

  /** If the call's failure is final, returns the function that throws it again. */
  rethrow(active: Active): (() => Promise<never>) | undefined {
    const { call, name, work, tries } = active;
    const recorded = work && this.#replay.records.failures.get(call.id!);
    if (!recorded || (tries?.count ?? 1) > recorded.failures) return undefined;
    if (mayDiffer(recorded.error))
      this.#rethrown.set(work, { active, ms: recorded.ms, followed: Promise.withResolvers() });
    warnOnce(this.#store, name, `${isFinal(name)}. ${ADVICE}`);
    return () => Promise.reject(copyError(recorded.error));
  }

  /** Holds a call without a record back until it is known that the replay has gone the recorded way. */
  check(active: Active): Promise<void> | undefined {
    const { name, settles, previous } = active;
    const skipped = settles?.find(({ failures }) => failures === 0);
    if (skipped) {
      const text = `A loop calls the effect ${quote(name)} with one input, so the call after a failure counts as its retry, and may have got another round's result. Add the round or the item to the input.`;
      if (previous === skipped.last.call) throw this.#replay.stop(refusal(text));
      warnOnce(this.#store, name, text);
    }
    const rethrown = this.#rethrown.get(previous?.failed?.work ?? "");
    return rethrown && this.#demandFollower(rethrown);
  }

  /** The held call may be that of another branch, which has only inherited the async context of the failed one. */
  async #demandFollower({ active, ms, followed }: Rethrown): Promise<void> {
    const waitMs = BRANCH_WAIT_MS + Math.min(3 * ms, MAX_BACK_OFF_MS);
    await followed.promise.then(afterTicks(waitMs, followed.resolve));
    if (this.#rethrown.get(active.work!)?.active !== active) return;
    this.#replay.demandUnfinished();
    throw this.#replay.stop(otherWay(active.name));
  }

  /** The error for a handler that has returned without the call that had followed a failure. */
  get unfollowed(): MeshError | undefined {
    const [first] = this.#rethrown.values();
    return first && otherWay(first.active.name);
  }
}

function isInBranchOf({ call, branch }: Active, failed: Active): boolean {
  if (areSiblings(branch, failed.branch)) return false;
  let at: Call | undefined = call;
  while (at && at !== failed.call) at = at.before;
  return at !== undefined || (branch !== undefined && branch === failed.branch);
}

const ADVICE = "Retry inside the effect, and give other work its own name or input.";

const isFinal = (name: string): string =>
  `The effect ${quote(name)} has failed and was called again with the same input, so a replay throws a copy of its error`;

const refusal = (text: string) => new MeshError("INVALID_CONTRACT", text, { retryable: false });

function otherWay(name: string): MeshError {
  return refusal(
    `${isFinal(name)}. This replay has not made the second call. Let the catch block test the error's name, code or status, and not its class.`,
  );
}
