import type { Amount } from "../base/amount.ts";
import type { Bucket } from "../base/fleet.ts";
import { putIf } from "../base/update-entry.ts";
import { mayDeclare } from "./budget-admin.ts";
import { spentByHolder } from "./budget-records.ts";
import { beginPeriod, declare, newBudget, type BudgetRecord } from "./budget.ts";
import { periodAt, type Calendar } from "./calendar.ts";
import type { Reclaimer } from "./reclaimer.ts";

/**
 * Rolls the record of a daily or monthly budget over to the current period. All periods share one record, so no records pile up: the first
 * process that sees a new period resets the spending. Grants carry over, so a call in flight is charged to the new period.
 */
export class Periods {
  readonly #bucket: Bucket;
  readonly #budget: string;
  readonly #calendar: Calendar;
  #limit: Amount;
  readonly #reclaimer: Reclaimer;
  readonly #onEntered: () => Promise<unknown>;
  /** The end of the period that the record is known to have reached. */
  #endsAt = -Infinity;
  #entering: Promise<void> | undefined;

  /** @param onEntered called after the record may have changed */
  constructor(
    bucket: Bucket,
    budget: string,
    declared: { readonly calendar: Calendar; readonly limit: Amount },
    reclaimer: Reclaimer,
    onEntered: () => Promise<unknown>,
  ) {
    this.#bucket = bucket;
    this.#budget = budget;
    this.#calendar = declared.calendar;
    this.#limit = declared.limit;
    this.#reclaimer = reclaimer;
    this.#onEntered = onEntered;
  }

  /** Sets the limit with which this process begins the next period. A caller may have changed the limit since its first call. */
  declareNext(limit: Amount): void {
    this.#limit = limit;
  }

  /** Resolves when the record is in the current period; undefined if it already is. Rejects if the broker is unreachable. */
  enter(): Promise<void> | undefined {
    if (Date.now() < this.#endsAt) return undefined;
    return (this.#entering ??= this.#enter().finally(() => (this.#entering = undefined)));
  }

  async #enter(): Promise<void> {
    const { label, endsAt } = periodAt(this.#calendar);
    for (;;) {
      // The loop repeats only if the record has changed in the meantime.
      const entry = await this.#bucket.get(this.#budget);
      const found = (entry?.value as BudgetRecord | undefined) ?? newBudget(this.#limit);
      // A process whose clock is behind must not move the record back to an earlier period.
      const over = found.period !== undefined && found.period.label < label;
      // Reclaim first, so that the assumed spending of dead processes counts in the period that has ended.
      if (over && (await this.#reclaimer.reclaim(this.#budget, found))) continue;
      const spent = over && (await spentByHolder(this.#bucket, this.#budget, found));
      const begun = spent ? beginPeriod(found, label, spent) : found;
      const declared = declare(begun, { ...this.#calendar, label, declared: this.#limit });
      const isAllowed = mayDeclare(this.#bucket, this.#budget, begun.limit, declared.limit);
      const record = isAllowed ? declared : begun;
      if (record === found) break;
      if (await putIf(this.#bucket, this.#budget, record, entry?.revision ?? 0)) break;
    }
    await this.#onEntered();
    this.#endsAt = endsAt;
  }
}
