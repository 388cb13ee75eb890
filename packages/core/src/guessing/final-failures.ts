import { property } from "../base/error-cause.ts";
import { MeshError, quote, toMeshError } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { inputKey, isSameCode, type Active, type Tries } from "./execution/active-effect.ts";
import { afterTicks, BRANCH_WAIT_MS } from "./execution/delivery-order.ts";
import type { Replay } from "./prompt-matching.ts";
import { copyError, recordError } from "./execution/recorded-error.ts";
import { FAILURE, type FailureRecord } from "./execution/records.ts";
import type { WarningLog } from "../effects/warn-once.ts";

type Store = WarningLog & { write(name: string, value: unknown): Promise<unknown> };

interface Rethrown {
  readonly active: Active;
  readonly ms: number;
  readonly followed: PromiseWithResolvers<void>;
}

/** The recorded distance of two calls may include hours of other effects, which take no time in a replay. */
const MAX_BACK_OFF_MS = 120_000;

/** Records a failure that the handler has made up for with another call. A replay throws it again, and so makes both calls as before. */
export class FinalFailures {
  readonly #replay: Replay;
  readonly #store: Store;
  /** The errors that this replay has thrown again, by `Active.work`, until it makes the call that had followed them. */
  readonly #rethrown = new Map<string | undefined, Rethrown>();
  readonly #byError = new Map<unknown, Tries[]>();
  /** The errors that have ended the handler. */
  readonly #uncaught = new Set<unknown>();
  readonly #works = new Set<string | undefined>();
  readonly #byNext = new Map<string, FailureRecord>();
  #version = 0;

  constructor(replay: Replay, store: Store) {
    this.#replay = replay;
    this.#store = store;
    for (const one of replay.records.failures.values()) {
      this.#works.add(one.work);
      this.#byNext.set(one.next.key, one);
      this.#version = Math.max(this.#version, one.version);
    }
  }

  /** Whether an earlier execution has recorded a failure of this `Active.work`. */
  has(work: string | undefined): boolean {
    return this.#works.has(work);
  }

  /** Stores the failure that a call makes final. The call must not start before, or a crash could let both take effect. */
  record(follower: Active): Promise<unknown> | undefined {
    const { settles } = follower.tries?.first ?? follower;
    if (!settles?.failures) return undefined;
    const { first, count, failures, error } = settles;
    if (this.#final(inputKey(first)) || this.#uncaught.has(error)) return undefined;
    return this.#write({
      work: first.work!,
      key: inputKey(first),
      code: first.code!,
      error: recordError(error),
      count,
      failures,
      next: { id: follower.call.id!, key: inputKey(follower), code: follower.code! },
      ms: Math.ceil(follower.beganMs - first.beganMs),
    });
  }

  /** Call it when an effect's function has thrown. Nothing has then made up for the failure before it. */
  followerFailed(follower: Active): Promise<unknown> | undefined {
    const { settles } = follower.tries?.first ?? follower;
    if (!settles || settles.failures < settles.count) return undefined;
    return this.#withdraw(settles, "nextFailed");
  }

  /** Whether the record at the call's count is that of a call which this replay does not make. */
  isOfOtherCall(active: Active): boolean {
    const { code, settles } = active;
    if (code === undefined) return false;
    const key = inputKey(active);
    // The call of a `catch` block is missing once the effect before it has succeeded.
    const before = this.#byNext.get(key);
    if (before && !settles && !this.#final(before.key)) return !isSameCode(code, before.next.code);
    // The failed call is missing while a circuit breaker is open.
    for (const one of this.#chain(key)) {
      if (isSameCode(code, one.code)) break;
      if (isSameCode(code, one.next.code)) return true;
    }
    return false;
  }

  /** Whether one more call by the same code belongs to a final failure. Returns undefined if the failure is not final. */
  isRetry({ first, count }: Tries): boolean | undefined {
    const final = this.#final(inputKey(first));
    return final && (count < final.count || !isSameCode(final.code, final.next.code));
  }

  /** If the call's failure is final, returns the function that throws it again. */
  rethrow(active: Active): (() => Promise<never>) | undefined {
    const final = active.work && this.#final(inputKey(active));
    if (!final) return undefined;
    const { error, failures, count, ms } = final;
    if (failures < count && active.tries?.count === count) return undefined; // this try had succeeded
    this.#rethrown.set(active.work, { active, ms, followed: Promise.withResolvers() });
    return () => Promise.reject(copyError(error));
  }

  follow({ work }: Active): void {
    this.#rethrown.get(work)?.followed.resolve();
    this.#rethrown.delete(work);
  }

  /** Holds back a new effect that follows a copy of an error, until the replay has shown that it goes the recorded way. */
  hold({ previous }: Active): Promise<void> | undefined {
    const rethrown = this.#rethrown.get(previous?.failed?.work);
    return rethrown && this.#demandFollower(rethrown);
  }

  async #demandFollower({ active, ms, followed }: Rethrown): Promise<void> {
    const waitMs = BRANCH_WAIT_MS + Math.min(3 * ms, MAX_BACK_OFF_MS);
    await followed.promise.then(afterTicks(waitMs, followed.resolve));
    if (this.#rethrown.get(active.work)?.active !== active) return;
    this.#replay.demandUnfinished();
    throw this.#stop(active);
  }

  failed(tries: Tries): void {
    getOrInsert(this.#byError, tries.error, () => []).push(tries);
  }

  /** Stops the replay if the handler has returned without the call that had followed a failure. */
  returned(): void {
    for (const { active } of this.#rethrown.values()) this.#stop(active);
  }

  /** Withdraws the failures that have ended the handler, so that its retry runs them again. */
  threw(thrown: unknown): Promise<unknown> | undefined {
    if (this.#byError.size === 0) return undefined;
    const writes: Promise<unknown>[] = [];
    for (const error of this.#uncaught.add(thrown)) {
      const inner = [property(error as object, "cause"), property(error as object, "errors")];
      for (const one of inner.flat()) if (one !== undefined) this.#uncaught.add(one);
      const all = this.#byError.get(error) ?? [];
      // Items may fail with one error object. It has then come from the item that no other call has followed.
      if (!all.every(({ first }) => this.#final(inputKey(first)))) continue;
      for (const tries of new Set(all)) {
        if (this.#rethrown.get(tries.last.work)?.active === tries.last) this.#stop(tries.last);
        else writes.push(this.#withdraw(tries, "uncaught"));
      }
    }
    return Promise.all(writes);
  }

  /** The records of a failure and of the failed calls that have followed it. */
  *#chain(key: string): Generator<FailureRecord> {
    const { failures } = this.#replay.records;
    for (let one = failures.get(key); one; one = failures.get(one.next.key)) yield one;
  }

  /** A failure is final while the latest call that has followed it has a result, or may still take effect. */
  #final(key: string): FailureRecord | undefined {
    const chain = [...this.#chain(key)];
    if (chain.length === 0) return undefined;
    const { withdrawn, next } = chain.reduce((a, b) => (a.version > b.version ? a : b));
    const hasRecovered = withdrawn === "nextFailed" && this.#replay.records.get(next.id)?.result;
    return !withdrawn || hasRecovered ? chain[0] : undefined;
  }

  async #withdraw(
    { first }: Tries,
    withdrawn: NonNullable<FailureRecord["withdrawn"]>,
  ): Promise<void> {
    const final = this.#final(inputKey(first));
    // If the write fails, the next execution ends in the same way, and repeats it.
    if (final)
      await this.#write({ ...final, withdrawn }).catch((error: unknown) =>
        this.#store.warn(
          `Could not store that the effect ${quote(first.name)} may run again: ${toMeshError(error).message}`,
        ),
      );
  }

  async #write(failure: Omit<FailureRecord, "version" | "postponed">): Promise<void> {
    const record: FailureRecord = { ...failure, postponed: true, version: ++this.#version };
    this.#replay.records.failures.set(record.key, record);
    await this.#store.write(`${FAILURE}${record.next.id} ${record.version}`, record);
  }

  #stop({ name }: Active): MeshError {
    const text = `The effect ${quote(name)} has failed and was called again with the same input. This replay has thrown a copy of the error, and has not made the second call. Let the catch block test the error's name, code or status, and not its class, and let its decision not depend on the time or on other changing state.`;
    return this.#replay.stop(new MeshError("INVALID_CONTRACT", text));
  }
}
