import { property } from "../base/error-cause.ts";
import { MeshError, quote } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { fingerprint } from "../wire/fingerprint.ts";
import { inputKey, type Active, type Tries } from "./active-effect.ts";
import { afterTicks, BRANCH_WAIT_MS } from "./delivery-order.ts";
import type { Replay } from "./prompt-matching.ts";
import { copyError, recordError } from "./recorded-error.ts";
import { FAILURE, type FailureRecord, type FinalFailure } from "./records.ts";
import { warnOnce, type WarningLog } from "./repeated-names.ts";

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
  /** The errors that this replay has thrown as inexact copies, by `Active.work`, until it makes the call that had followed them. */
  readonly #rethrown = new Map<string | undefined, Rethrown>();
  readonly #byError = new Map<unknown, Tries[]>();
  /** The errors that have ended the handler. */
  readonly #uncaught = new Set<unknown>();

  constructor(replay: Replay, store: Store) {
    this.#replay = replay;
    this.#store = store;
  }

  /** Stores the failure that a call makes final. The call must not start before, or a crash could let both take effect. */
  record(follower: Active): Promise<unknown> | undefined {
    const { first, count, failures, error } = follower.settles!;
    if (failures === 0 || this.#of(inputKey(first)) || this.#uncaught.has(error)) return undefined;
    const text = `The effect ${quote(first.name)} has failed, and is called again with the same input. That call has a new idempotency key, and a replay throws a copy of the error. Retry inside the effect, and give other work its own name or input.`;
    warnOnce(this.#store, first.name, text);
    return this.#write(first, {
      error: recordError(error),
      count,
      failures,
      source: fingerprint(first.source),
      next: { key: inputKey(follower), source: fingerprint(follower.source) },
      ms: Math.ceil(follower.beganMs - first.beganMs),
    });
  }

  /** Whether the call is the fallback of the failure at its count. A replay makes only that call while a circuit breaker is open. */
  isFallback(active: Active): boolean {
    for (let one = this.#of(inputKey(active)); one; one = this.#of(one.next.key)) {
      const source = fingerprint(active.source);
      if (source === one.source) break;
      if (source === one.next.source) return true;
    }
    return false;
  }

  /** Whether one more call by the same code belongs to a final failure. Returns undefined if the failure is not final. */
  isRetry({ first, count }: Tries): boolean | undefined {
    const final = this.#of(inputKey(first));
    return final && (count < final.count || final.source !== final.next.source);
  }

  /** If the call's failure is final, returns the function that throws it again. */
  rethrow(active: Active): (() => Promise<never>) | undefined {
    const final = active.work && this.#of(inputKey(active));
    if (!final) return undefined;
    const { error, failures, count, ms } = final;
    if (failures < count && active.tries?.count === count) return undefined; // this try had succeeded
    if (!error.isExact)
      this.#rethrown.set(active.work, { active, ms, followed: Promise.withResolvers() });
    return () => Promise.reject(copyError(error));
  }

  follow({ work }: Active): void {
    this.#rethrown.get(work)?.followed.resolve();
    this.#rethrown.delete(work);
  }

  /** Holds back a new effect that follows an inexact copy, until the replay has shown that it goes the recorded way. */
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

  /** Withdraws the failures that have ended the handler, and those whose fallbacks have, so that its retry runs them again. */
  threw(thrown: unknown): Promise<unknown> | undefined {
    if (this.#byError.size === 0) return undefined;
    const writes: Promise<unknown>[] = [];
    for (const error of this.#uncaught.add(thrown)) {
      const inner = [property(error as object, "cause"), property(error as object, "errors")];
      for (const one of inner.flat()) if (one !== undefined) this.#uncaught.add(one);
      for (const { first, last } of this.#byError.get(error) ?? []) {
        if (this.#rethrown.get(last.work)?.active === last) return void this.#stop(last);
        if (first.settles) this.#uncaught.add(first.settles.error);
        // If the write fails, the retry ends with a copy of the error, and withdraws it then.
        if (this.#of(inputKey(first))) writes.push(this.#write(first).catch(() => undefined));
      }
    }
    return Promise.all(writes);
  }

  #of(key: string): FinalFailure | undefined {
    return this.#replay.records.failures.get(key)?.final;
  }

  async #write(failed: Active, final?: FinalFailure): Promise<void> {
    const { failures } = this.#replay.records;
    const key = inputKey(failed);
    const version = (failures.get(key)?.version ?? 0) + 1;
    const record: FailureRecord = { postponed: true, key, version, ...(final && { final }) };
    failures.set(key, record);
    await this.#store.write(`${FAILURE}${failed.call.id} ${version}`, record);
  }

  #stop({ name }: Active): MeshError {
    const text = `The effect ${quote(name)} has failed and was called again with the same input. This replay has thrown a copy of the error, and has not made the second call. Let the catch block test the error's name, code or status, and not its class.`;
    return this.#replay.stop(new MeshError("INVALID_CONTRACT", text));
  }
}
