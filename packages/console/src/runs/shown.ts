import type { Output } from "../ui/index.ts";
import type { Cost } from "./cost.ts";

/** What the parts of a run's page are given. */
export interface Shown {
  /** The thread, at the checkpoint that is shown. What is read with it never changes. */
  at: { graph: string; id: string; checkpoint: number };
  run: Output<"runs/show">;
}

/** What its tabs are given. */
export interface View extends Shown {
  cost: Cost;
}
