import {
  MeshError,
  didYouMean,
  quote,
  zoneAmbiguity,
  type ErrorCode,
  type Work,
} from "@plexus/core";
import type { Allowance } from "../base/allowance.ts";
import { nanoUsd, type Amount, type BudgetLimit } from "../base/amount.ts";
import { checkNumber } from "../base/check-number.ts";
import { periodAt, type Calendar } from "./calendar.ts";
import type { Reserve } from "./waiting-cap.ts";

/** A spending limit, either in total or for each day or month. */
export interface PeriodLimit extends BudgetLimit {
  /** Resets the budget at each midnight, or on the first of each month. Its name then begins with `day:` or `month:`. */
  readonly per?: "day" | "month";
  /** The time zone whose midnight resets the budget, such as `Europe/Berlin`. Default `UTC`. */
  readonly timeZone?: string;
}

/** Spending limits by scope. Each agent, tenant and run gets its own budget. A list can hold one daily, one monthly and one total limit. */
export interface BudgetOptions {
  readonly mesh?: PeriodLimit | readonly PeriodLimit[];
  readonly agent?: PeriodLimit | readonly PeriodLimit[];
  readonly tenant?: PeriodLimit | readonly PeriodLimit[];
  readonly run?: PeriodLimit | readonly PeriodLimit[];
  /** The fractions of a limit at which spending raises an alert. Default 0.5, 0.8 and 1. */
  readonly alertAt?: readonly number[];
}

/** The budgets that a call is charged to, in addition to the mesh's budget. */
export interface BudgetScope {
  readonly agent?: string;
  /** Default: the tenant of the task or request that the running handler works for. */
  readonly tenant?: string;
  readonly run?: string;
  /** Further budgets, each with a limit of its own: `{ name: "run:7", usd: 2 }`. */
  readonly budget?: NamedBudget | readonly NamedBudget[];
  /** @internal Enforces the limits in place of the stored budgets. The call's timeout does not run while this function waits. */
  readonly reserve?: Reserve;
  /** @internal True if the caller keeps a limit in dollars of its own. */
  readonly needsPrice?: boolean;
}

/** The scope of a call that has begun, with the work that makes it. */
export interface CallScope extends BudgetScope {
  readonly work?: Work;
}

/** A budget with a name and a limit of your choice. */
export interface NamedBudget extends PeriodLimit {
  readonly name: string;
}

/** A budget that a call is charged to. */
export interface Charged {
  readonly name: string;
  readonly limit: PeriodLimit;
  readonly allowance?: Allowance;
}

const KINDS = ["mesh", "agent", "tenant", "run"] as const;
const KEYS = ["usd", "tokens", "per", "timeZone"];

/** Throws for an invalid period, or for an invalid limit that would let every call pass. */
export function checkLimit(code: ErrorCode, name: string, limit: PeriodLimit | undefined): void {
  const { usd, tokens, per, timeZone } = limit ?? {};
  checkNumber(code, `Budget ${name}: usd`, usd, "0 or more");
  checkNumber(code, `Budget ${name}: tokens`, tokens, "0 or more");
  const invalid = (text: string) => new MeshError(code, `Budget ${name}: ${text}`);
  if (per === undefined) {
    if (timeZone !== undefined) throw invalid('a timeZone needs per: "day" or "month".');
    return;
  }
  if (per !== "day" && per !== "month")
    throw invalid(`per is "day" or "month", not ${quote(per)}.`);
  const unknown = Object.keys(limit!).find((key) => key !== "name" && !KEYS.includes(key));
  if (unknown) throw invalid(`there is no option ${unknown}.${didYouMean(unknown, KEYS)}`);
  const ambiguity = zoneAmbiguity(timeZone);
  if (ambiguity) throw invalid(ambiguity);
  try {
    periodAt(calendarOf(limit!)!);
  } catch {
    throw invalid(`${quote(timeZone)} is not a time zone. Name one such as "Europe/Berlin".`);
  }
}

/** Throws `INVALID_CONTRACT` for invalid limits or alert thresholds. */
export function checkBudgets(options: BudgetOptions): void {
  for (const kind of KINDS) {
    const limits = listOf(options[kind]);
    for (const limit of limits) checkLimit("INVALID_CONTRACT", kind, limit);
    if (new Set(limits.map((limit) => limit?.per)).size < limits.length) {
      const text = `Budget ${kind}: a list has at most one limit each for the day, the month and the total.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
  }
  for (const fraction of options.alertAt ?? []) {
    checkNumber("INVALID_CONTRACT", "budgets.alertAt", fraction, "0 or more");
  }
}

/** Converts a limit to an amount, with Infinity for an unlimited unit. */
export function limitOf({ usd, tokens }: BudgetLimit): Amount {
  return {
    nanoUsd: usd === undefined ? Infinity : nanoUsd(usd),
    tokens: tokens ?? Infinity,
  };
}

/** The calendar of a daily or monthly limit. Undefined for a limit on the total. */
export function calendarOf({ per, timeZone = "UTC" }: PeriodLimit): Calendar | undefined {
  return per && { per, timeZone };
}

/** Lists the budgets that a call is charged to. Throws `INVALID_INPUT` if one of the call's own limits is invalid. */
export function chargedBy(
  options: BudgetOptions,
  scope: BudgetScope,
  allowances: readonly Allowance[],
): Charged[] {
  const own = KINDS.flatMap((kind) => {
    if (kind !== "mesh" && scope[kind] === undefined) return [];
    const name = kind === "mesh" ? kind : `${kind}:${scope[kind]}`;
    return listOf(options[kind]).map((limit) => charged(name, limit));
  });
  const named = listOf(scope.budget).map((limit) => {
    checkLimit("INVALID_INPUT", limit.name, limit);
    return charged(limit.name, limit);
  });
  const requests = allowances.map((allowance) => ({
    name: `request:${allowance.id}`,
    limit: allowance,
    allowance,
  }));
  const others = own.filter(({ name }) => !named.some((one) => one.name === name));
  return [...others, ...named, ...requests];
}

function charged(name: string, limit: PeriodLimit): Charged {
  if (limit.per === undefined) return { name, limit };
  return { name: `${limit.per}:${name.replaceAll("~", "%7E")}`, limit }; // "~" separates the parts of keys
}

export function listOf<T extends object>(given: T | readonly T[] | undefined): readonly T[] {
  if (given === undefined) return [];
  return Array.isArray(given) ? (given as readonly T[]) : [given as T];
}
