import type { Amount } from "../base/amount.ts";
import type { Usage } from "../base/model.ts";

/** An amount that a call has reserved in its budgets. */
export interface Reservation {
  /** Charges the call's actual cost and frees the rest at once. Resolves when the charge is recorded, and never rejects. */
  settle(actual: Amount, usage?: Usage): Promise<void> | undefined;
  /** Whether an answer may go on after it has streamed so many bytes. A budget needs no such check, because it limits the request. */
  covers?(bytes: number): boolean;
}
