import {
  arrivedAt,
  bothLimits,
  packLineage,
  checkBudget,
  readLineage,
  runningHandler,
  toMs,
  type Limits,
  type Lineage,
  type Loop,
  cascadeOf,
} from "@plexus/core";
import type { Budget } from "../message-chains.ts";
import { nowUs } from "../../base/clock.ts";
import type { Logger } from "../../base/log.ts";
import { Scope, currentScope, runInScope } from "../handler-context.ts";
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

runningHandler.inUnattendedHandler = () => currentScope()?.unattended === true;
runningHandler.statedPatience = () => currentScope()?.patience?.kind ?? "patient";
runningHandler.inTask = () => currentScope()?.durable === true;
runningHandler.hasModelBudget = () => allowancesOf(currentScope()).length > 0;
runningHandler.modelBudgets = () =>
  allowancesOf(currentScope()).map(({ chain: _chain, ...budget }) => budget);
runningHandler.chain = (receiver) => {
  const scope = currentScope();
  const { limits, tenant: _, ...place } = lineageOf(scope);
  if (scope && receiver && place.hops > 0) place.loop = loopAt(receiver, scope, place);
  if (limits?.hops !== undefined) return { ...place, hopsLeft: limits.hops };
  return place.hops > 0 ? place : undefined;
};
runningHandler.within = (budgets, work, chain, cascade = chain?.cascade) => {
  const outer = currentScope();
  const held = new Set(allowancesOf(outer).map(({ id }) => id));
  const accounts = budgets.filter(({ id }) => !held.has(id));
  const joinsCascade = cascade !== undefined && cascade.id !== cascadeOf(outer?.lineage)?.id;
  const addsNothing = accounts.length === 0 && !chain && !joinsCascade;
  // While a handler is still running, the budget of its own request applies.
  if (addsNothing || outer?.ended === false) return work();
  const { id = newId(), sender = "", principal, traceparent: trace } = outer ?? {};
  const before = lineageOf(outer);
  const { hopsLeft: hops, ...place } = { ...chain };
  const limits = bothLimits(before.limits, { accounts, hops });
  const lineage = packLineage({
    ...before,
    ...place,
    ...((chain ?? cascade) && { cascade }),
    limits,
  });
  const scope = new Scope({ id, sender, principal, trace, lineage, depth: 0 }, Infinity, NO_LOG);
  scope.ended = true;
  scope.agent = outer?.agent;
  if (joinsCascade) scope.durable = outer?.durable === true;
  if (chain) {
    scope.begin();
    scope.waitedForModel = true; // only turns and their jobs record a chain
  }
  return runInScope(scope, work);
};

/** The decoded lineage of a handler's message. */
export function lineageOf(scope: Scope | undefined): Lineage {
  const given = scope?.lineage ?? 0;
  const lineage = typeof given === "number" ? { hops: given, trail: [] } : readLineage(given);
  return lineage.hops > 0 && lineage.trail.length === 0 ? { ...lineage, trail: [""] } : lineage;
}

/** The loop of a handler's message to a task or an assistant. Its first sender gives it an id. */
export function loopAt(receiver: string, sender: Scope, { cascade, loop }: Lineage): Loop {
  const id = cascade?.id ?? loop?.id ?? (sender.loopId ??= `request:${newId()}`);
  return arrivedAt(receiver, id, loop);
}

const nothing = (): void => undefined;
/** A no-op logger, for a scope that is never passed to a handler. */
const NO_LOG: Logger = {
  debug: nothing,
  info: nothing,
  warn: nothing,
  error: nothing,
  child: () => NO_LOG,
};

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
  const lineage = scope?.lineage;
  if (typeof lineage !== "object") return [];
  const { trail: chain, limits } = readLineage(lineage);
  return (limits?.accounts ?? []).flatMap(({ id, usd, tokens }) =>
    usd === undefined && tokens === undefined
      ? []
      : [
          {
            id,
            chain,
            ...(usd === undefined ? {} : { usd }),
            ...(tokens === undefined ? {} : { tokens }),
          },
        ],
  );
}
