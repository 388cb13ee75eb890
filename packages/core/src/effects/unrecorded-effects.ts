import { AsyncLocalStorage } from "node:async_hooks";
import { quote } from "../base/errors.ts";
import { checkEffectOptions, type EffectOptions } from "./effect-input.ts";
import { EffectNames } from "./effect-names.ts";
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

  constructor(log: WarningLog) {
    this.#log = log;
  }

  async run<T>(
    name: string,
    run: (id: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const input = options === undefined ? undefined : checkEffectOptions(name, options);
    const outer = enclosing.getStore();
    const parent = outer?.effects === this ? outer : undefined;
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
