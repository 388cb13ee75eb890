import { quote } from "../base/errors.ts";
import { assertKnownKeys } from "../base/known-keys.ts";
import { escapeKey, unescapeKey } from "../base/token.ts";
import { MODEL_BUCKETS, type Grant } from "./grant.ts";
import { invalid } from "./resource.ts";

/** Lets a role use models, but not set or release budgets. */
export interface ModelsRight {
  /** The full names of the budgets that the role's calls may be charged to, or `"*"` for all. The broker refuses writes to any other. */
  readonly budgets: readonly string[] | "*";
}

/** A marker among a role's scopes which says that the role may spend from budgets but not change them. It has no encryption key. */
export const ONLY_SPENDS = "only:budgets";

/** In a key of the budgets bucket, this separator starts a second subject token, so that a permission can name the first token. */
export const BUDGET_SUBKEY = "~\u001F";

/** The subject patterns of a budget's keys: its record, its `declared` and `refused` markers, and each spending process's record. */
export function budgetKeys(name: string): string[] {
  const own = [name, `${name}~!declared`, `${name}~!refused`].map((key) => escapeKey(key));
  return [...own, `${escapeKey(name)}.*`];
}

/** The grants for a role's `models`. Throws `INVALID_CONTRACT`. */
export function modelGrants(of: string, models: unknown): Grant[] {
  if (models === false) return [];
  const budgets = models === true ? undefined : readBudgets(of, models);
  return MODEL_BUCKETS.map((bucket) =>
    Object.assign(
      { right: "writes" as const },
      bucket,
      bucket.name === "budgets" && budgets && { budgets },
    ),
  );
}

export function isBudgetList(budgets: unknown): budgets is ModelsRight["budgets"] {
  return budgets === "*" || (Array.isArray(budgets) && budgets.every(isBudgetName));
}

function readBudgets(of: string, models: unknown): ModelsRight["budgets"] {
  if (typeof models !== "object" || models === null || Array.isArray(models))
    throw invalid(`${of}: models is true or false, or { budgets }.`);
  assertKnownKeys(`${of}: models`, models, ["budgets"]);
  const { budgets } = models as { budgets?: unknown };
  if (isBudgetList(budgets)) return budgets;
  throw invalid(
    `${of}: models.budgets is "*" or a list of whole names such as "day:tenant:acme", not ${quote(budgets)}. The broker cannot match a part of a name.`,
  );
}

function isBudgetName(name: unknown): boolean {
  return typeof name === "string" && /^[^*~]+$/.test(name) && unescapeKey(escapeKey(name)) === name;
}
