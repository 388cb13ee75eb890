import {
  NOTHING,
  fitsIn,
  isSame,
  larger,
  minus,
  plus,
  share,
  smaller,
  total,
  type Amount,
} from "../base/amount.ts";
import type { Calendar } from "./calendar.ts";

/** The stored state of a budget. It is changed only by compare-and-set. */
export interface BudgetRecord {
  /** The spending limit. Infinity means that a unit is unlimited. */
  readonly limit: Amount;
  /** The limit on the total that code has stated last. Earlier releases do not store it. */
  readonly stated?: Amount;
  /** True once an operator or a configuration has set the limit. */
  readonly isSet?: true;
  /** The total spending of the processes that have returned their shares of the budget. */
  readonly settled: Amount;
  /** The share of the budget set aside for each process, alive or dead. Each process reports its spending in a record of its own. */
  readonly granted: Readonly<Record<string, Amount>>;
  /** The spending of each process that holds a share, as of that process's last change to this record. */
  readonly spent?: Readonly<Record<string, Amount>>;
  /** The part of `settled` that is only assumed: the most that each process which stopped sending heartbeats may have spent unrecorded. */
  readonly assumed?: Readonly<Record<string, Amount>>;
  /** The highest threshold that has raised an alert, as a fraction of the limit. */
  readonly alerted: number;
  /** Set for a daily or monthly budget. */
  readonly period?: BudgetPeriod;
}

/** The day or month that a record counts. */
export interface BudgetPeriod extends Calendar {
  readonly label: string;
  /** The limit declared in code. A limit that an operator has set stays in force until the declared limit changes. */
  readonly declared: Amount;
}

/** One process's spending from its grant. Only that process writes the record, until the record is sealed. */
export interface HolderRecord {
  readonly spent: Amount;
  /** The process sends no call that could take its spending past this amount. Absent in old records and before the first call. */
  readonly ceiling?: Amount;
  /** True if the process's share of the budget was revoked, which makes this record final. */
  readonly sealed: boolean;
}

/** A process reserves at most this fraction of a budget's limit in advance, beyond the needs of its current calls. */
const AHEAD = 0.01;
/** An advance reservation is also capped at this fraction of the remaining budget, so that idle processes do not hold the last cents. */
const AHEAD_OF_REST = 0.25;

/** The assumed spending of this many presumed-dead processes is tracked by id. That of older ones is summed under `EARLIER`. */
const MAX_ASSUMED = 32;
const EARLIER = "earlier";

/** An unused budget. */
export function newBudget(limit: Amount): BudgetRecord {
  return { limit, settled: NOTHING, granted: {}, alerted: 0 };
}

/** Resets a budget for a new day or month. Processes keep counting from their `spent` totals, so `settled` starts at minus their sum. */
export function beginPeriod(
  record: BudgetRecord,
  label: string,
  spent: Readonly<Record<string, Amount>>,
): BudgetRecord {
  const settled = minus(NOTHING, total(Object.values(spent)));
  const period = { ...record.period!, label };
  return { ...record, settled, spent, assumed: {}, alerted: 0, period };
}

/** Applies the limit and the calendar declared in code. Returns the same record if they are unchanged. */
export function declare(record: BudgetRecord, period: BudgetPeriod): BudgetRecord {
  const before = record.period;
  if (before === undefined) return { ...record, period };
  const { declared, timeZone } = period;
  const same = isSame(before.declared, declared);
  if (same && before.timeZone === timeZone) return record;
  const changed = { ...record, period: { ...period, label: before.label } };
  return same ? changed : { ...changed, limit: declared, alerted: 0 };
}

/**
 * Gives a budget on the total the limit that the code states, unless somebody has set another.
 * An old record has no sign of that, except that the limit is not the stated one. If no
 * stated one is stored either, the lower limit holds, as it does for a role that only spends.
 */
export function follow(
  record: BudgetRecord,
  { limit: stated, onlySpends }: { limit: Amount; onlySpends?: boolean | undefined },
): BudgetRecord {
  const { limit, period, isSet, stated: before } = record;
  if (period || isSet || !isSame(limit, before ?? limit)) return record;
  const allowed = onlySpends || !before ? smaller(limit, stated) : stated;
  const changed = isSame(limit, allowed) ? record : { ...record, limit: allowed, alerted: 0 };
  return before || isSame(allowed, stated) ? { ...changed, stated: allowed } : changed;
}

/** The part of a budget's limit that is neither spent nor set aside for a process. */
export function left({ limit, settled, granted }: BudgetRecord): Amount {
  return minus(limit, plus(settled, total(Object.values(granted))));
}

/** The amount that one process can expect: the unallocated budget plus its own share beyond `committed`, divided among all processes. */
export function roomFor(record: BudgetRecord, holder: string, committed: Amount): Amount {
  const holders = new Set(Object.keys(record.granted)).add(holder).size;
  return share(plus(left(record), minus(held(record, holder), committed)), 1 / holders);
}

/**
 * Enlarges a process's share of a budget by `need`, or by a little more so that not every call needs a write. Returns undefined if the
 * limit does not allow that. Pure, like all functions in this file.
 */
export function grant(
  record: BudgetRecord,
  holder: string,
  need: Amount,
): BudgetRecord | undefined {
  const rest = left(record);
  if (!fitsIn(need, rest)) return undefined;
  const holders = Object.keys(record.granted).length + 1;
  const ahead = smaller(
    share(finite(record.limit), AHEAD),
    share(finite(minus(rest, need)), AHEAD_OF_REST / holders),
  );
  return keep(record, holder, plus(held(record, holder), larger(need, ahead)));
}

/** Enlarges a process's share of a budget regardless of the limit, to cover an amount that is already spent. */
export function force(record: BudgetRecord, holder: string, amount: Amount): BudgetRecord {
  return keep(record, holder, plus(held(record, holder), amount));
}

/** Sets the share of a budget that is set aside for one process (`holder`) to `amount`. */
export function keep(record: BudgetRecord, holder: string, amount: Amount): BudgetRecord {
  return { ...record, granted: { ...record.granted, [holder]: amount } };
}

/** Removes a process from a budget and adds its spending to `settled`. The rest of its share becomes available to others. */
export function fold(record: BudgetRecord, holder: string, spent: Amount): BudgetRecord {
  if (!(holder in record.granted)) return record;
  const { [holder]: _gone, ...granted } = record.granted;
  const { [holder]: _told, ...others } = record.spent ?? {};
  return { ...record, granted, spent: others, settled: plus(record.settled, spent) };
}

/** Removes a presumed-dead process from a budget, assuming that it spent up to its declared ceiling. The rest of its share is freed. */
export function writeOff(
  record: BudgetRecord,
  holder: string,
  { spent, ceiling = NOTHING }: HolderRecord,
): BudgetRecord {
  const most = larger(spent, smaller(ceiling, held(record, holder)));
  const folded = fold(record, holder, most);
  if (fitsIn(most, spent)) return folded;
  const { [EARLIER]: earlier = NOTHING, ...named } = record.assumed ?? {};
  const entries = [...Object.entries(named), [holder, minus(most, spent)] as const];
  const oldest = entries.splice(0, Math.max(0, entries.length - MAX_ASSUMED));
  const sum = total([earlier, ...oldest.map(([, amount]) => amount)]);
  return { ...folded, assumed: { [EARLIER]: sum, ...Object.fromEntries(entries) } };
}

/** Refunds the spending that was only assumed for these processes when they were presumed dead. */
export function refundAssumed(record: BudgetRecord, holders: readonly string[]): BudgetRecord {
  const entries = Object.entries(record.assumed ?? {});
  const forgiven = total(
    entries.flatMap(([holder, amount]) => (holders.includes(holder) ? amount : [])),
  );
  const assumed = Object.fromEntries(entries.filter(([holder]) => !holders.includes(holder)));
  return { ...record, assumed, settled: minus(record.settled, forgiven) };
}

/** Records a holder's total spending. */
export function recordSpending(record: BudgetRecord, holder: string, spent: Amount): BudgetRecord {
  if (!(holder in record.granted)) return record;
  return { ...record, spent: { ...record.spent, [holder]: spent } };
}

/** Total spending, as far as the holders have reported it. */
export function spentOf({ settled, granted, spent = {} }: BudgetRecord): Amount {
  return plus(settled, total(Object.keys(granted).map((holder) => spent[holder] ?? NOTHING)));
}

/** Reported spending as a fraction of the limit. */
export function used(record: BudgetRecord): number {
  const { limit } = record;
  const { nanoUsd, tokens } = spentOf(record);
  return Math.max(fraction(nanoUsd, limit.nanoUsd), fraction(tokens, limit.tokens));
}

/**
 * Whether a process should report its spending now rather than with its next change to the budget's record. It should if the spending
 * crosses an alert threshold, or if all processes together could otherwise leave over 1% of the limit unreported.
 */
export function shouldReport(
  record: BudgetRecord,
  holder: string,
  spent: Amount,
  thresholds: readonly number[],
): boolean {
  const told = recordSpending(record, holder, spent);
  const holders = Object.keys(record.granted).length;
  return (
    used(told) - used(record) >= AHEAD / holders ||
    crossed(told, thresholds).threshold !== undefined
  );
}

/**
 * The highest of the thresholds that a change has crossed, and the record with a note of it. The process whose write of
 * that note is accepted gives the alert, so it is given once.
 */
export function crossed(
  record: BudgetRecord,
  thresholds: readonly number[],
): { readonly record: BudgetRecord; readonly threshold: number | undefined } {
  const now = used(record);
  const threshold = Math.max(0, ...thresholds.filter((one) => one <= now && one > record.alerted));
  if (threshold === 0) return { record, threshold: undefined };
  return { record: { ...record, alerted: threshold }, threshold };
}

function held(record: BudgetRecord, holder: string): Amount {
  return record.granted[holder] ?? NOTHING;
}

function fraction(part: number, whole: number): number {
  if (whole === Infinity) return 0;
  return whole === 0 ? 1 : part / whole;
}

/** Replaces unlimited units (dollars or tokens) with zero, because nothing has to be reserved in advance for them. */
function finite(amount: Amount): Amount {
  return { nanoUsd: bounded(amount.nanoUsd), tokens: bounded(amount.tokens) };
}

function bounded(value: number): number {
  return Number.isFinite(value) ? Math.max(0, value) : 0;
}
