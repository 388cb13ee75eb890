import type { Amount } from "../base/amount.ts";
import type { Reclaimer } from "./reclaimer.ts";

/** The settings and callbacks of a `BudgetHolder`, which manages one process's share of a budget. */
export interface BudgetSettings {
  /** The limit that the code has stated for the latest call. */
  limit: Amount;
  /** Called with the limit that holds for an existing budget, whenever it is read. */
  readonly onStoredLimit?: (limit: Amount) => void;
  /** See `Fleet.onlySpends`. */
  readonly onlySpends?: boolean | undefined;
  readonly reclaimer: Reclaimer;
  readonly thresholds: readonly number[];
  /** Called when this process's spending crosses a threshold. Only one process in the fleet gets each alert. */
  readonly alert: (alert: { threshold: number; used: number }) => void;
}
