import { BUDGET_SUBKEY } from "@plexus/core";
import { NOTHING, type Amount } from "../base/amount.ts";
import type { Bucket } from "../base/fleet.ts";
import { updateEntry } from "../base/update-entry.ts";
import type { BudgetRecord, HolderRecord } from "./budget.ts";

let holders = 0;

/**
 * Suffix of the id of a process whose role may spend from budgets but not set them. Broker permissions cannot match part of a subject
 * token, so its record's key has the budget's name as a separate token.
 */
const SPENDER = "s";

/** Returns a unique id for one process's share of a budget. The `@` marks a process that declares a ceiling and sends heartbeats. */
export function newHolder(member: string, onlySpends = false): string {
  return `${member}@${++holders}${onlySpends ? SPENDER : ""}`;
}

/** The process that holds a budget share. Undefined for a share that an earlier release has stored, which may be spent in full. */
export function memberOf(holder: string): string | undefined {
  return /^(.+)@\d+s?$/.exec(holder)?.[1];
}

/** The key of the record in which one process (`holder`) reports its spending from a budget. */
export function holderKey(budget: string, holder: string): string {
  const isSpender = holder.endsWith(SPENDER) && memberOf(holder) !== undefined;
  return budget + (isSpender ? BUDGET_SUBKEY : "~") + holder;
}

/** Reads the spending that each holder of a budget has reported in its own record. */
export async function spentByHolder(
  bucket: Bucket,
  budget: string,
  { granted }: BudgetRecord,
): Promise<Record<string, Amount>> {
  const spent = Object.keys(granted).map(async (holder) => {
    const entry = await bucket.get(holderKey(budget, holder));
    return [holder, (entry?.value as HolderRecord | undefined)?.spent ?? NOTHING] as const;
  });
  return Object.fromEntries(await Promise.all(spent));
}

/** Makes a process's spending record read-only, so that its total is final, and resolves with the record. */
export async function seal(bucket: Bucket, key: string): Promise<HolderRecord> {
  let last!: HolderRecord;
  await updateEntry<HolderRecord>(bucket, key, (found) => {
    last = found ?? { spent: NOTHING, sealed: false };
    return last.sealed ? undefined : { ...last, sealed: true };
  });
  return last;
}

/** Updates a budget's record. Resolves with the new record, or with undefined if nothing was changed. */
export const changeBudget = updateEntry<BudgetRecord>;
