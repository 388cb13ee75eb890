import { AsyncLocalStorage } from "node:async_hooks";
import { quote } from "../base/errors.ts";
import { checkEffectOptions, type EffectOptions } from "./effect-input.ts";
import { EffectNames } from "./effect-names.ts";
import type { EnclosingEffect } from "./enclosing-effect.ts";
import type { NewEffect } from "./record.ts";
import { warnOnce, type WarningLog } from "./warn-once.ts";

interface Running {
  readonly effects: UnrecordedEffects;
  /** The prefix for nested effects. Without an input it has no count, which would depend on the order of the items. */
  readonly path: string;
  /** This effect or an enclosing one has an input. */
  readonly hasInput: boolean;
}

const enclosing = new AsyncLocalStorage<Running>();

/** Gives ids to the effects of a handler that records nothing. An input has the same id in any order of the items. */
export class UnrecordedEffects {
  readonly #names = new EffectNames();
  readonly #failed = new Set<string>();
  readonly #log: WarningLog;

  readonly #enclosing: (() => EnclosingEffect | undefined) | undefined;

  /** @param enclosingEffect returns the innermost running effect, of either form */
  constructor(log: WarningLog, enclosingEffect?: () => EnclosingEffect | undefined) {
    this.#enclosing = enclosingEffect;
    this.#log = log;
  }

  /** Makes this class the string form of an execution's `Effects`. */
  effect<T>(
    name: string,
    run: (key: string) => T | Promise<T>,
    carryOut: (effect: NewEffect) => Promise<unknown>,
    options?: EffectOptions,
  ): Promise<T> {
    const outer = this.#enclosing?.();
    const execute = (id: string) => carryOut({ id, run: async (key) => run(key) });
    return this.run(name, execute, options, outer?.hasKey ? outer.id : undefined) as Promise<T>;
  }

  /** @param keyedParent the id of the enclosing effect, if that has a key */
  async run<T>(
    name: string,
    run: (id: string) => T | Promise<T>,
    options?: EffectOptions,
    keyedParent?: string,
  ): Promise<T> {
    const input = options === undefined ? undefined : checkEffectOptions(name, options);
    const outer = enclosing.getStore();
    const own = outer?.effects === this ? outer : undefined;
    const parent = keyedParent === undefined ? own : { path: keyedParent, hasInput: true };
    const hasInput = input !== undefined || parent?.hasInput === true;
    const path = (parent ? `${parent.path}/` : "") + (input ? `${name}@${input}` : name);
    const id = this.#names.next(hasInput ? path : name);
    if (this.#failed.delete(path)) {
      const text = `The effect ${quote(name)} is repeated with the same input after a failure, and gets a new idempotency key. Retry inside the effect, so that all tries have one key.`;
      warnOnce(this.#log, text);
    }
    try {
      return await enclosing.run({ effects: this, path: hasInput ? id : path, hasInput }, run, id);
    } catch (error) {
      if (input) this.#failed.add(path);
      throw error;
    }
  }
}
