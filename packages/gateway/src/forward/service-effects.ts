import type { ServerResponse } from "node:http";
import { quote, readKey, type EffectKey } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import {
  ifUnanswered,
  usedTwice,
  type RecordedCalls,
  type RunningEffect,
} from "./recorded-calls.ts";
import type { Round } from "./round.ts";
import type { Steps } from "./steps.ts";

type Started =
  | { readonly done: true; readonly result: unknown }
  | { readonly done: false; readonly idempotencyKey: string };

/** The record of an effect. `calls` has the keys of the calls and effects inside it. */
interface Stored {
  readonly result: unknown;
  readonly calls?: readonly EffectKey[];
}

interface Effect {
  readonly started: Promise<Started>;
  /** The result or the error with which the service finishes the effect. */
  readonly outcome: PromiseWithResolvers<unknown>;
  readonly recorded: Promise<unknown>;
  /** True while a request has, or awaits, the response to its start. */
  isTaken: boolean;
}

/** The effects that the service runs itself in one round. Each takes two requests. */
export class ServiceEffects {
  readonly #round: Round;
  readonly #calls: RecordedCalls;
  readonly #steps: Steps;
  readonly #effects = new Map<string, Effect>();

  constructor(round: Round, calls: RecordedCalls, steps: Steps) {
    this.#steps = steps;
    this.#round = round;
    this.#calls = calls;
  }

  /** Returns the recorded result, or else the idempotency key with which to run the effect. */
  start(key: EffectKey, response: ServerResponse): Promise<Started> {
    const outer = this.#calls.enclosing(response);
    const effect = this.#effects.getOrInsertComputed(readKey(key).id, () => this.#open(key, outer));
    if (effect.isTaken) throw this.#round.fail(usedTwice(key));
    effect.isTaken = true;
    ifUnanswered(response, () => (effect.isTaken = false));
    return effect.started;
  }

  /** Resolves with the result once it is recorded. The first result counts. */
  finish(key: EffectKey, result: unknown): Promise<unknown> {
    const effect = this.#effects.get(readKey(key).id);
    if (!effect)
      throw new Refusal(400, "INVALID_INPUT", `The effect ${quote(key[0])} has not started.`);
    effect.outcome.resolve(result);
    return effect.recorded;
  }

  /** Ends an effect without a record, so that its key may start again. */
  async fail(key: EffectKey, reason: string): Promise<void> {
    const { id } = readKey(key);
    const effect = this.#effects.get(id);
    effect?.outcome.reject(new Error(reason));
    await effect?.recorded.catch(() => this.#effects.delete(id));
  }

  #open(key: EffectKey, outer: RunningEffect | undefined): Effect {
    const outcome = Promise.withResolvers<unknown>();
    const begun = Promise.withResolvers<Started>();
    outcome.promise.catch(() => undefined); // an effect that has a record never reads it
    void this.#round.over.then(() => outcome.reject(this.#round.refusal));
    const run = async (idempotencyKey: string): Promise<Stored> => {
      const { running } = this.#calls;
      const calls: EffectKey[] = [];
      const own = { id: readKey(key).id, idempotencyKey, calls };
      running.push(own);
      begun.resolve({ done: false, idempotencyKey });
      try {
        const result = await outcome.promise;
        return calls.length > 0 ? { result, calls } : { result };
      } finally {
        running.splice(running.lastIndexOf(own), 1);
      }
    };
    const recorded = this.#round
      .record(key, run, () => false)
      .then(async ({ result, calls = [] }) => {
        await this.#calls.skip(calls);
        outer?.calls.push(key, ...calls);
        // The host must see the start of an effect that has calls, to count those as used.
        if (calls.length === 0) this.#steps.addEffect(key);
        return result;
      });
    const found = recorded.then((result) => ({ done: true, result }) as const);
    return { started: Promise.race([begun.promise, found]), outcome, recorded, isTaken: false };
  }
}
