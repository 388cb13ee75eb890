import type { UsedKeys } from "./used-keys.ts";

/** One run of an effect's function. */
export interface EnclosingEffect {
  readonly id: string;
  /** This effect and all around it have only a string name. */
  readonly isBare: boolean;
  readonly parent: EnclosingEffect | undefined;
  /** Like `parent`, but also the effect around the graph whose node this effect belongs to. */
  readonly outer: EnclosingEffect | undefined;
  /** The effects of the same execution. A graph that runs inside an effect has its own. */
  readonly owner: object;
  /** The idempotency key. Absent until the function begins. */
  key?: string;
  /** The keys that this run has used. A retry of the effect may use them again. */
  keys?: UsedKeys;
  /** The error of a wait inside the function that has suspended the node, or that has broken the execution. The effect then has no result. */
  suspension?: Error;
}
