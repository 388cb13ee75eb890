import { currentWork } from "../base/ambient/work.ts";

/**
 * A map of which each handler has its own, and so has each run of an effect's function. Keys and
 * names are unique within those same bounds.
 */
export class EffectLocal<Value> {
  readonly #byContext = new WeakMap<object, WeakMap<object, Map<string, Value>>>();

  /** Returns the map of the innermost running effect, or else that of the handler. */
  of(context: object): Map<string, Value> {
    const byEffect = this.#byContext.getOrInsertComputed(context, () => new WeakMap());
    return byEffect.getOrInsertComputed(currentWork().effect ?? context, () => new Map());
  }
}
