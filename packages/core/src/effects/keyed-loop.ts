import { isDeepStrictEqual } from "node:util";
import { quote } from "../base/errors.ts";
import { asInTask } from "./direct-effects.ts";
import { readKey, type EffectKey, type EffectOptions } from "./effect-key.ts";
import { EffectLocal } from "./effect-local.ts";

/** The context of a handler or a node. */
export interface KeyedContext {
  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T>;
}

/** These fields tell a tool loop from the other loops of its handler. */
interface LoopIdentity {
  /** The key that the user has given. */
  readonly key: EffectKey | undefined;
  /** The only part of the default key. */
  readonly name: string;
  /** Plain data that shows whether a loop without a key is another try of one that has thrown. */
  readonly prompt: unknown;
}

/** The loops that have thrown, by the id of their key. */
const failedLoops = new EffectLocal<KeyedLoop>();

/**
 * Gives each step of a tool loop a key: the step's name, which begins with the loop's, and the
 * loop's ids. As with an effect, a loop's key may be used again after the loop has thrown. The
 * second loop then takes over the steps of the first, whose keys are used up.
 */
export class KeyedLoop {
  /** The beginning of each step's name. */
  readonly name: string;
  readonly #context: KeyedContext;
  readonly #key: EffectKey | undefined;
  readonly #prompt: unknown;
  readonly #id: string;
  readonly #failed: Map<string, KeyedLoop>;
  readonly #steps = new Map<string, unknown>();

  /** Throws `INVALID_INPUT` for a bad key. */
  constructor(context: KeyedContext, { key, name, prompt }: LoopIdentity) {
    this.name = key?.[0] ?? name;
    this.#context = context;
    this.#key = key;
    this.#prompt = prompt;
    this.#id = key ? readKey(key).id : name;
    this.#failed = failedLoops.of(context);
    const failed = this.#failed.get(this.#id);
    if (failed === undefined) return;
    this.#failed.delete(this.#id);
    // Another prompt under the default key is a second loop, which must not get these answers.
    if (key || isDeepStrictEqual(prompt, failed.#prompt)) this.#steps = failed.#steps;
  }

  async effect<T>(step: string, run: (key: string) => T | Promise<T>): Promise<T> {
    try {
      return asInTask(
        await this.#steps.getOrInsertComputed(step, () => this.#start(step, run)),
      ) as T;
    } catch (error) {
      this.#steps.delete(step);
      throw error;
    }
  }

  /**
   * Returns the answer to one of the loop's questions.
   * @param ask asks with these options, and throws while the node waits
   */
  question<T>(step: string, ask: (options: { key: EffectKey } | { name: string }) => T): T {
    const key = this.#keyOf(step);
    return this.#steps.getOrInsertComputed(`#${step}`, () =>
      ask(key ? { key } : { name: step }),
    ) as T;
  }

  /** Call it when the loop has thrown. */
  threw(): void {
    this.#failed.set(this.#id, this);
  }

  #start<T>(step: string, run: (key: string) => T | Promise<T>): Promise<T> {
    const key = this.#keyOf(step);
    if (key) return this.#context.effect(key, run);
    // A string keeps the idempotency key that the step has in work which 0.9.0 has begun.
    const cure = `Two tool loops have the same key. Give each its own, as in { key: [${quote(this.name)}, item.id] }.`;
    return this.#context.effect(step, run, { cure });
  }

  #keyOf(step: string): EffectKey | undefined {
    return this.#key && [step, ...this.#key.slice(1)];
  }
}
