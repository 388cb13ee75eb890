import { MeshError } from "@plexus/core";
import type { Allowance } from "../base/allowance.ts";
import { NOTHING, fitsIn, larger, minus, plus, total, type Amount } from "../base/amount.ts";
import { memberOf } from "./budget-records.ts";
import { left as leftOf, spentOf, type BudgetRecord } from "./budget.ts";
import { periodAt } from "./calendar.ts";

/** The state of a budget at the moment it refuses a call. */
export interface Refusal {
  readonly budget: string;
  readonly limit: Amount;
  readonly left: Amount;
  /** Set aside for calls in flight, in all processes. */
  readonly held: Amount;
  /** The most that the call can cost. */
  readonly need: Amount;
  /** When a daily or monthly budget resets, in ms since the epoch. */
  readonly renewsAt?: number;
}

/** Describes a refusal by a budget: this process has `free` left of its reserved share, and cannot get enough to cover `need`. */
export function refuse(budget: string, record: BudgetRecord, free: Amount, need: Amount): Refusal {
  const gone = plus(record.settled, total(Object.values(record.granted)));
  return {
    budget,
    limit: record.limit,
    left: larger(plus(leftOf(record), free), NOTHING),
    held: larger(minus(gone, plus(spentOf(record), free)), NOTHING),
    need,
    ...(record.period && { renewsAt: periodAt(record.period).endsAt }),
  };
}

/**
 * Says whose calls in flight keep this process from reserving the `missing` amount: only its own, or also other processes' calls. Undefined
 * if waiting cannot help. A stored share that names no process is ignored, because it is never returned.
 */
export function heldBy(
  record: BudgetRecord,
  holder: string,
  missing: Amount,
): "own" | "others" | undefined {
  if (fitsIn(missing, leftOf(record))) return "own";
  const held = Object.entries(record.granted)
    .filter(([other]) => other !== holder && memberOf(other) !== undefined)
    .map(([other, granted]) => larger(minus(granted, record.spent?.[other] ?? NOTHING), NOTHING));
  return fitsIn(missing, total([leftOf(record), ...held])) ? "others" : undefined;
}

/**
 * Waits until the budget may cover a call, or the signal fires. Resolves with false at once if waiting cannot help. Only a `patient` call
 * waits for other processes.
 */
type Settling = (signal: AbortSignal, patient: boolean) => Promise<boolean>;

/** A budget does not cover a call. */
export class BudgetExceeded extends MeshError {
  readonly #refusal: Refusal;
  readonly #settling: Settling;

  constructor(
    refusal: Refusal,
    settling: Settling,
    { chain }: { readonly chain?: Allowance["chain"] } = {},
  ) {
    const { budget, limit, left, held, renewsAt } = refusal;
    const way = chain === undefined ? "" : `. The way: ${chain.join(" → ")}.`;
    super("BUDGET_EXCEEDED", `${describe(refusal)}${way}`, {
      details: {
        budget,
        limit,
        left,
        held,
        ...(renewsAt && { renewsAt }),
        ...(renewsAt && !fitsIn(refusal.need, limit) && { neverFits: true }),
        ...(chain === undefined ? {} : { chain }),
      },
    });
    this.#refusal = refusal;
    this.#settling = settling;
  }

  get need(): Amount {
    return this.#refusal.need;
  }

  /** A copy of the error that includes the call chain, for a request's budget. */
  onTheWay({ chain }: Allowance): BudgetExceeded {
    return new BudgetExceeded(this.#refusal, this.#settling, { chain });
  }

  /** Waits until the budget may cover the call, or the signal fires. Resolves with false at once if waiting cannot help. */
  settling(signal: AbortSignal, patient: boolean): Promise<boolean> {
    return this.#settling(signal, patient);
  }
}

function describe({ budget, limit, left, held, need, renewsAt }: Refusal): string {
  const inFlight = held.nanoUsd > 0 || held.tokens > 0;
  const option = need.tokens > left.tokens ? "--tokens <count>" : "--usd <dollars>";
  const most = amount(need, limit);
  const set = inFlight ? `, and ${amount(held, limit)} set aside for calls in flight` : "";
  const anew = renewsAt ? ` It resets at ${new Date(renewsAt).toISOString()}.` : "";
  return `Budget ${budget} does not cover this call, which may take ${most}: ${amount(left, limit)} of ${amount(limit, limit)} left${set}.${anew} A smaller maxTokens sets less aside. Raise it with: plexus llm budget set ${budget} ${option}`;
}

/** Formats an amount, showing only the units that the budget limits. */
function amount({ nanoUsd, tokens }: Amount, limit: Amount): string {
  const parts = [
    ...(limit.nanoUsd === Infinity ? [] : [`$${(nanoUsd / 1e9).toFixed(6)}`]),
    ...(limit.tokens === Infinity ? [] : [`${tokens} tokens`]),
  ];
  return parts.join(" and ");
}
