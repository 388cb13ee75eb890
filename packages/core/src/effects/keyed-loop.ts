import { getOrInsert } from "../base/objects.ts";
import { asInTask } from "./direct-effects.ts";
import { readKey, type EffectKey } from "./effect-key.ts";
import { enclosingEffects } from "./enclosing-effect.ts";

/** The context of a handler or a node. */
export interface KeyedContext {
  effect<T>(key: EffectKey, run: (key: string) => T | Promise<T>): Promise<T>;
}

/** The steps of the loops that have thrown, by the id of their key. */
type FailedLoops = Map<string, Map<string, unknown>>;

/** By context, and then by the enclosing effect, to which a key belongs. */
const scopes = new WeakMap<object, WeakMap<object, FailedLoops>>();

/**
 * Gives each step of a tool loop a key: the step's name, which begins with the loop's, and the loop's ids. As with an effect, a loop's key
 * may be used again after the loop has thrown. The second loop then takes over the steps of the first, whose keys are used up.
 */
export class KeyedLoop {
  readonly #context: KeyedContext;
  readonly #key: EffectKey;
  readonly #id: string;
  readonly #failed: FailedLoops;
  readonly #steps: Map<string, unknown>;

  /** Throws `INVALID_INPUT` for a bad key. */
  constructor(context: KeyedContext, key: EffectKey) {
    this.#context = context;
    this.#key = key;
    this.#id = readKey(key).id;
    this.#failed = getOrInsert(
      getOrInsert(scopes, context, () => new WeakMap()),
      enclosingEffects.getStore() ?? context,
      () => new Map(),
    );
    this.#steps = this.#failed.get(this.#id) ?? new Map();
    this.#failed.delete(this.#id);
  }

  async effect<T>(step: string, run: (key: string) => T | Promise<T>): Promise<T> {
    const start = () => this.#context.effect(this.#keyOf(step), run);
    try {
      return asInTask(await getOrInsert(this.#steps, step, start)) as T;
    } catch (error) {
      this.#steps.delete(step);
      throw error;
    }
  }

  /** Returns the answer to one of the loop's questions. @param ask asks under a key, and throws while the node waits */
  question<T>(step: string, ask: (key: EffectKey) => T): T {
    return getOrInsert(this.#steps, `#${step}`, () => ask(this.#keyOf(step))) as T;
  }

  /** Call it when the loop has thrown. */
  threw(): void {
    this.#failed.set(this.#id, this.#steps);
  }

  #keyOf(step: string): EffectKey {
    return [step, ...this.#key.slice(1)];
  }
}
