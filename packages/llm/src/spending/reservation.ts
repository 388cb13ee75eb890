import type { Amount } from "../base/amount.ts";
import type { Usage } from "../base/model.ts";

/** An amount that a call has reserved in its budgets. */
export interface Reservation {
  /** Charges the call's actual cost and frees the rest at once. Resolves when the charge is recorded, and never rejects. */
  settle(actual: Amount, usage?: Usage): Promise<void> | undefined;
  /** Whether an answer may go on after it has streamed so many bytes. Absent if the longest answer is covered. */
  covers?(bytes: number): boolean;
}
