import { MeshError } from "@plexus/core";
import {
  NOTHING,
  fitsIn,
  larger,
  minus,
  plus,
  total,
  type Amount,
  type BudgetLimit,
} from "../base/amount.ts";
import type { Bucket, Fleet } from "../base/fleet.ts";
import { checkLimit, limitOf, type NamedBudget } from "./budget-limits.ts";
import { changeBudget, holderKey, seal, spentByHolder } from "./budget-records.ts";
import { fold, refundAssumed, newBudget, type BudgetRecord } from "./budget.ts";
import { periodAt } from "./calendar.ts";

type BudgetFleet = Pick<Fleet, "bucket" | "audit" | "onlySpends" | "log">;

/** The fleet that a bucket of budgets belongs to. */
const fleets = new WeakMap<Bucket, BudgetFleet>();

/** The current state of one budget. */
export interface BudgetReport {
  readonly name: string;
  readonly limit: Amount;
  readonly spent: Amount;
  /** Reserved by processes for their calls. A dead process's share is returned or counted as spent within a minute. */
  readonly held: Amount;
  readonly processes: number;
  /** For a daily or monthly budget: the period that `spent` covers, and when the next period begins, in ms since the epoch. */
  readonly period?: {
    readonly per: "day" | "month";
    readonly timeZone: string;
    readonly label: string;
    readonly endsAt: number;
  };
}

/** The bucket that stores the budgets. It uses file storage, so it survives restarts of the broker. */
export function budgetBucket(fleet: Pick<Fleet, "bucket" | "audit">): Bucket {
  const bucket = fleet.bucket("budgets", { storage: "file" });
  fleets.set(bucket, fleet);
  return bucket;
}

/** All budgets that were ever used or set. */
export async function listBudgets(bucket: Bucket): Promise<BudgetReport[]> {
  if ((await bucket.exists?.()) === false) return [];
  const names = (await bucket.keys()).filter((key) => !key.includes("~"));
  const reports = await Promise.all(names.toSorted().map((name) => readBudget(bucket, name)));
  return reports.filter((report) => report !== undefined);
}

/** Reads a budget's current state. Resolves with undefined if the budget does not exist. */
export async function readBudget(bucket: Bucket, name: string): Promise<BudgetReport | undefined> {
  const record = (await bucket.get(name))?.value as BudgetRecord | undefined;
  if (record === undefined) return undefined;
  const spent = total(Object.values(await spentByHolder(bucket, name, record)));
  const { period } = record;
  const now = period && periodAt(period);
  // The record still shows the old period until the new period's first call updates it.
  const over = period !== undefined && period.label < now!.label;
  return {
    name,
    limit: record.limit,
    spent: over ? NOTHING : plus(record.settled, spent),
    held: larger(minus(total(Object.values(record.granted)), spent), NOTHING),
    processes: Object.keys(record.granted).length,
    ...(period && {
      period: {
        per: period.per,
        timeZone: period.timeZone,
        label: now!.label,
        endsAt: now!.endsAt,
      },
    }),
  };
}

/** Sets a budget's limit. Each process applies the new limit the next time that it reserves a share of the budget. */
export async function setBudget(bucket: Bucket, name: string, limit: BudgetLimit): Promise<void> {
  assertOperator(bucket, `set budget ${name}`);
  await writeLimit(bucket, name, limit);
}

/** Spending rewrites the record that holds the limit, so the broker cannot tell the two apart, and the process checks its own role. */
function assertOperator(bucket: Bucket, action: string): void {
  if (!fleets.get(bucket)?.onlySpends) return;
  const text = `This process may not ${action}, because its role has models: { budgets }, which allows only spending. Use an admin's credentials, or a role with models: true.`;
  throw new MeshError("UNAUTHORIZED", text, { details: { add: ["models: true"] } });
}

/** False if the limit in this process's code is above the stored one, and its role only spends. Logs a warning then. */
export function mayDeclare(bucket: Bucket, name: string, stored: Amount, wanted: Amount): boolean {
  const fleet = fleets.get(bucket);
  if (!fleet?.onlySpends || fitsIn(wanted, stored)) return true;
  fleet.log?.warn(
    { budget: name },
    `budget ${name} keeps its limit, although the code names a higher one: a role with models: { budgets } may not raise a limit. An admin raises it with plexus llm budget set`,
  );
  return false;
}

/** Stores a budget's limit. Returns false if this process may not raise the limit. */
async function writeLimit(bucket: Bucket, name: string, limit: BudgetLimit): Promise<boolean> {
  checkLimit("INVALID_INPUT", name, limit);
  const wanted = limitOf(limit);
  const written = await changeBudget(bucket, name, (record = newBudget(wanted)) =>
    mayDeclare(bucket, name, record.limit, wanted)
      ? { ...record, limit: wanted, isSet: true, alerted: 0 }
      : undefined,
  );
  if (!written) return false;
  const { usd, tokens } = limit;
  fleets
    .get(bucket)
    ?.audit?.record({ action: "budget.set", target: name, details: { usd, tokens } });
  return true;
}

/** Applies the limit in a configuration if that limit has changed. Otherwise a limit that an operator has set stays. */
export async function declareBudget(
  bucket: Bucket,
  { name, ...limit }: NamedBudget,
): Promise<void> {
  const [key, declared] = [`${name}~!declared`, `${limit.usd} ${limit.tokens}`];
  const before = (await bucket.get(key))?.value;
  if (before === declared) return;
  if (before !== undefined && !(await writeLimit(bucket, name, limit))) return;
  await bucket.put(key, declared);
}

/**
 * Revokes all grants of a budget, and refunds the amounts that dead processes were only assumed to have spent. Live processes notice the
 * release and their spending still counts, but their calls in flight can then exceed the limit.
 */
export async function releaseBudget(bucket: Bucket, name: string): Promise<void> {
  assertOperator(bucket, `release budget ${name}`);
  const found = (await bucket.get(name))?.value as BudgetRecord | undefined;
  for (const holder of Object.keys(found?.granted ?? {})) {
    // First make the process's spending record read-only (sealed), so that its total can no longer change.
    const { spent } = await seal(bucket, holderKey(name, holder));
    await changeBudget(bucket, name, (record) => record && fold(record, holder, spent));
  }
  await changeBudget(
    bucket,
    name,
    (record) => record?.assumed && refundAssumed(record, Object.keys(record.assumed)),
  );
  if (found) fleets.get(bucket)?.audit?.record({ action: "budget.release", target: name });
}
