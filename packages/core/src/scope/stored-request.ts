import type { CallLimits, ChainPlace, ModelBudgets } from "../base/ambient/inheritance.ts";
import { ON_WAIT } from "../base/ambient/on-wait.ts";
import { currentWork } from "../base/ambient/work.ts";
import { createUlid } from "../base/ulid.ts";
import {
  bothLimits,
  cascadeOf,
  packLineage,
  readLineage,
  type Heritage,
  type Lineage,
} from "../wire/lineage.ts";
import { Scope } from "./scope.ts";

const newId = createUlid(Date.now, Math.random);

type Inheriting = { readonly lineage: Heritage } | undefined;

/** The decoded lineage of a piece of work or of a handler's message. */
export function lineageOf(work: Inheriting): Lineage {
  const given = work?.lineage ?? 0;
  const lineage = typeof given === "number" ? { hops: given, trail: [] } : readLineage(given);
  return lineage.hops > 0 && lineage.trail.length === 0 ? { ...lineage, trail: [""] } : lineage;
}

/** The limits in dollars or tokens, to be recorded with work that outlives its handler. */
export function modelBudgetsOf(work: Inheriting): ModelBudgets {
  const lineage = work?.lineage;
  if (typeof lineage !== "object") return [];
  const budgets = [];
  for (const { id, usd, tokens } of readLineage(lineage).limits?.accounts ?? []) {
    if (usd === undefined && tokens === undefined) continue;
    budgets.push({
      id,
      ...(usd !== undefined && { usd }),
      ...(tokens !== undefined && { tokens }),
    });
  }
  return budgets;
}

/** The request of a run, a turn or a job, as that work has stored it. Its handler has ended. */
export class StoredRequest extends Scope {
  /** The request that the work has been started in, if any. */
  readonly outer: Scope | undefined;

  constructor(outer: Scope | undefined, lineage: Heritage, durable: boolean) {
    const { id = newId(), sender = "", principal, traceparent: trace, agent } = outer ?? {};
    const onWait = durable ? ON_WAIT.submitted : ON_WAIT.request;
    super(
      { id, sender, principal, trace, lineage, depth: 0 },
      { deadlineMs: Infinity, onWait, agent },
    );
    this.outer = outer;
    this.end();
  }

  override get traceparent(): string {
    return this.inherited ?? super.traceparent;
  }

  /** Makes the time and the model calls of a turn or a job count in its chain. */
  beginTurn(): void {
    this.begin();
    this.renew();
  }
}

/** Runs code under the model budgets, the place in a chain, the cascade and the payer that it has stored. */
export function withinRequest<T>(
  budgets: ModelBudgets,
  code: () => T,
  chain?: ChainPlace,
  { cascade, payer }: Pick<ChainPlace, "cascade" | "payer"> = chain ?? {},
): T {
  const work = currentWork();
  const outer = work.request;
  const held = new Set(modelBudgetsOf(work).map(({ id }) => id));
  const accounts = budgets.filter(({ id }) => !held.has(id));
  const joinsCascade = cascade !== undefined && cascade.id !== cascadeOf(work.lineage)?.id;
  const changesPayer = payer !== undefined && payer.join() !== lineageOf(work).payer?.join();
  const addsNothing = accounts.length === 0 && !chain && !joinsCascade && !changesPayer;
  // While a handler is still running, the budget of its own request applies.
  if (addsNothing || outer?.ended === false) return code();
  const before = lineageOf(work);
  const { hopsLeft: hops, ...place } = { ...chain };
  const limits = bothLimits(before.limits, { accounts, hops });
  const lineage = packLineage({
    ...before,
    ...place,
    ...((chain ?? cascade) && { cascade }),
    ...((chain ?? payer) && { payer }),
    limits,
  });
  const request = new StoredRequest(outer, lineage, joinsCascade && outer?.durable === true);
  if (chain) request.beginTurn(); // only turns and their jobs record a chain
  const left = { handler: undefined, step: undefined, span: undefined, job: undefined };
  return work.with({ ...left, request, chosenTenant: work.tenant }).run(code);
}

/** The budgets of `calls` and `time`, to be stored with a message to an assistant. */
export function callLimitsOf(work: Inheriting): CallLimits | undefined {
  const { until, accounts: all = [] } = lineageOf(work).limits ?? {};
  // The counts of a repeated execution and of a retried dead letter end with that work.
  const accounts = all
    .filter(({ calls, retry }) => calls !== undefined && !retry)
    .map(({ id, calls, counter, stored }) => ({ id, calls, counter, stored }));
  return until === undefined && accounts.length === 0 ? undefined : { until, accounts };
}

/** A stored request with its budgets of `calls` and `time`. Its `outer` is the same without them. */
class CountedRequest extends StoredRequest {}

/**
 * Runs a tool under the limits from {@link callLimitsOf}.
 * @param isRepeat true if the tool has begun before, so that its calls get their own count
 */
export function withinCallLimits<T>(
  limits: CallLimits | undefined,
  isRepeat: boolean,
  code: () => T,
): T {
  if (limits === undefined) return code();
  const work = currentWork();
  const before = lineageOf(work);
  const lineage = packLineage({ ...before, limits: bothLimits(before.limits, limits) });
  const request = new CountedRequest(work.request, lineage, work.request?.durable === true);
  request.beginTurn();
  return work.with({ request, repeat: isRepeat ? newId() : undefined }).run(code);
}

/** Sends Plexus's own messages from a tool. They neither count nor fail once its time is up. */
export function outsideCallLimits<T>(code: () => T): T {
  const work = currentWork();
  const { request } = work;
  return request instanceof CountedRequest
    ? work.with({ request: request.outer }).run(code)
    : code();
}
