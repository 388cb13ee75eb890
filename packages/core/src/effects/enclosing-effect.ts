import { AsyncLocalStorage } from "node:async_hooks";
import type { NewEffect } from "./record.ts";

/** One run of an effect's function, in either form. */
export interface EnclosingEffect {
  readonly id: string;
  readonly effect: NewEffect;
  readonly hasKey: boolean;
  readonly parent: EnclosingEffect | undefined;
  /** The effects of the same execution. A graph that runs inside an effect has its own. */
  readonly owner: object;
  /** The ids of the keys that this run has used. A retry of the effect may use them again. */
  keys?: Set<string>;
  /** The error of a wait inside the function that has suspended the node, or of a record that does not fit. The effect then has no result. */
  suspension?: Error;
}

export const enclosingEffects = new AsyncLocalStorage<EnclosingEffect>();

/** The innermost effect of `owner` whose function is running. */
export function enclosingEffect(owner: object): EnclosingEffect | undefined {
  const effect = enclosingEffects.getStore();
  return effect?.owner === owner ? effect : undefined;
}
