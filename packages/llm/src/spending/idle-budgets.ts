import { didYouMean } from "@plexus/core";
import type { BudgetLimit } from "../base/amount.ts";
import type { BudgetOptions } from "./budgets.ts";

const SCOPES = ["mesh", "agent", "tenant", "run"];

/** A warning for each entry that looks like a budget and limits nothing. */
export function idleBudgets(options: BudgetOptions): string[] {
  const { alertAt: _, ...budgets } = options;
  return Object.entries<BudgetLimit | undefined>(budgets).flatMap(([scope, limit]) => {
    if (limit === undefined || JSON.stringify(limit) === "{}") return [];
    if (!SCOPES.includes(scope))
      return `budgets.${scope} limits nothing: there are ${SCOPES.join(", ")}.${didYouMean(scope, SCOPES)}`;
    return (limit?.usd ?? limit?.tokens) === undefined
      ? `budgets.${scope} limits nothing: write { usd } or { tokens }.`
      : [];
  });
}
