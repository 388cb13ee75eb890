import { currentWork } from "../base/ambient/work.ts";
import { getOrInsert } from "../base/objects.ts";

/**
 * A map of which each handler has its own, and so has each run of an effect's function. Keys and
 * names are unique within those same bounds.
 */
export class EffectLocal<Value> {
  readonly #byContext = new WeakMap<object, WeakMap<object, Map<string, Value>>>();

  /** Returns the map of the innermost running effect, or else that of the handler. */
  of(context: object): Map<string, Value> {
    const byEffect = getOrInsert(this.#byContext, context, () => new WeakMap());
    return getOrInsert(byEffect, currentWork().effect ?? context, () => new Map());
  }
}
