import { AsyncLocalStorage } from "node:async_hooks";
import { checkEffectOptions, type EffectOptions } from "./effect-input.ts";
import { EffectNames } from "./effect-names.ts";

interface Running {
  readonly effects: UnrecordedEffects;
  readonly id: string;
  /** This effect or an enclosing one has an input. */
  readonly hasInput: boolean;
  /** The nested effects whose ids begin with this one's. */
  nested?: Siblings;
}

interface Siblings {
  readonly names: EffectNames;
  /** The id and the source text of each input's last call, if that has failed. A retry of the same function takes over the id. */
  readonly failures: Map<string, { id: string; code: string }>;
}

const newSiblings = (): Siblings => ({ names: new EffectNames(), failures: new Map() });

const enclosing = new AsyncLocalStorage<Running>();

/** Gives keys to the effects of a handler that records nothing. An input has the same key in any order of the items. */
export class UnrecordedEffects {
  readonly #prefix: string;
  readonly #top = newSiblings();

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  async run<T>(
    name: string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const input = options === undefined ? undefined : checkEffectOptions(name, options);
    const outer = enclosing.getStore();
    const parent = outer?.effects === this && (input || outer.hasInput) ? outer : undefined;
    const base = (parent ? `${parent.id}/` : "") + (input ? `${name}@${input}` : name);
    const { names, failures } = parent ? (parent.nested ??= newSiblings()) : this.#top;
    const failed = failures.get(base);
    failures.delete(base);
    const id = failed && failed.code === String(run) ? failed.id : names.next(base);
    try {
      const running = { effects: this, id, hasInput: !!input || !!parent };
      return await enclosing.run(running, run, this.#prefix + id);
    } catch (error) {
      if (input) failures.set(base, { id, code: String(run) });
      throw error;
    }
  }
}
