import {
  arrivedAt,
  lineageOf,
  checkBudget,
  modelBudgetsOf,
  toMs,
  type Limits,
  type Lineage,
  type Loop,
  type ChainPlace,
  type Work,
  type Scope,
} from "@plexus/core";
import type { Budget } from "../message-chains.ts";
import { nowUs } from "../../base/clock.ts";
import { newId } from "../runtime.ts";

/** The limits on model spending in one request's budget. */
export interface Allowance {
  /** Identifies the request's budget. It is the same in every process that spends from the budget. */
  readonly id: string;
  readonly usd?: number;
  readonly tokens?: number;
  /** The agent capabilities and topics on the path from the request to the running handler. */
  readonly chain: readonly string[];
}

/** The running work's place in its chain, to be stored with a message to `receiver`. Undefined at a chain's start. */
export function chainPlace(work: Work, receiver?: string): ChainPlace | undefined {
  const scope = work.request;
  const { limits, tenant: _, ...place } = lineageOf(scope);
  if (scope && receiver && place.hops > 0) place.loop = loopAt(receiver, scope, place);
  if (limits?.hops !== undefined) return { ...place, hopsLeft: limits.hops };
  return place.hops > 0 ? place : undefined;
}

/** The loop of a handler's message to a task or an assistant. Its first sender gives it an id. */
export function loopAt(receiver: string, sender: Scope, { cascade, loop }: Lineage): Loop {
  const id = cascade?.id ?? loop?.id ?? sender.loopId(newId);
  return arrivedAt(receiver, id, loop);
}

/** Validates a budget and converts it to its wire form. Throws `INVALID_INPUT`. */
export function limitsOf(budget: Budget, id = newId()): Limits {
  checkBudget(budget);
  const { hops, calls, usd, tokens, time } = budget;
  const counted = calls !== undefined || usd !== undefined || tokens !== undefined;
  return {
    hops,
    until: time === undefined ? undefined : nowUs() + Math.ceil(toMs(time) * 1_000),
    accounts: counted ? [{ id, calls, usd, tokens }] : [],
  };
}

/** The limits on a handler's model spending. Budgets without a dollar or token limit are omitted. */
export function allowancesOf(scope: Scope | undefined): Allowance[] {
  return modelBudgetsOf(scope).map((budget) =>
    Object.assign(budget, { chain: lineageOf(scope).trail }),
  );
}
