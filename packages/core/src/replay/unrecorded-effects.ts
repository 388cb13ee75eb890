import { AsyncLocalStorage } from "node:async_hooks";
import { checkEffectOptions, type EffectOptions } from "./effect-input.ts";
import { EffectNames } from "./effect-names.ts";

/** The innermost running effect whose id contains an input. */
const enclosing = new AsyncLocalStorage<{ effects: UnrecordedEffects; id: string }>();

/** Gives ids to the effects of a handler that records nothing. An input has the same id in any order of the items. */
export class UnrecordedEffects {
  readonly #names = new EffectNames();

  run<T>(name: string, options: EffectOptions | undefined, run: (id: string) => T): T {
    const input = options === undefined ? undefined : checkEffectOptions(name, options);
    const parent = enclosing.getStore();
    const within = parent?.effects === this ? `${parent.id}/` : "";
    const id = this.#names.next(within + (input ? `${name}@${input}` : name));
    return input || within ? enclosing.run({ effects: this, id }, run, id) : run(id);
  }
}
