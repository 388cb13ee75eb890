import {
  fromWireError,
  endsAllWork,
  isAwaitedResult,
  unsafeCallOf,
  isUnclear,
  mayRetry,
  outageOf,
  pushbackOf,
  type Work,
} from "@plexus/core";
import { originalError } from "./node-error.ts";
import type { Plan } from "../model/plan.ts";
import type { RunState } from "../model/run.ts";
import { canRetry } from "../model/task.ts";

/*
 * A run that a handler awaits fails at once in an outage, so that the handler can catch the error.
 * If it does not, its work waits and calls `invoke` again, unless that would repeat finished nodes.
 */

/** Where a handler's next `invoke` arrives: at this run, on a new thread, or after this run. */
export type Repeat = "same-run" | "new-thread" | "next-run";

/** The outage that a failed run's caller may wait for, or advice if it may not wait. */
export interface OutageNotice {
  readonly outage?: object;
  readonly unclear?: true;
  readonly advice?: string;
}

const CURE =
  "The work does not wait for the service, because it would repeat finished steps. Use graphTask, or give a stored run a thread and an id.";

/** Returns undefined if the running work does not wait out outages. */
export function repeatOf(
  work: Work,
  keepsThread: boolean,
  id: string | undefined,
): Repeat | undefined {
  if (!work.onWait.outlastsOutages) return undefined;
  if (!keepsThread) return "new-thread";
  return id === undefined ? "next-run" : "same-run";
}

/**
 * True if a run has failed only because a service or a model took no requests.
 * @param inOutage true if a 500 or a timeout counts too, because it has followed a stated outage
 */
export function wasRefused(plan: Plan, run: RunState, inOutage = false): boolean {
  if (!run.error || !canRetry(run) || hasOwnLimit(plan, run)) return false;
  const error = fromWireError(run.error);
  const thrown = originalError(run.error) ?? error;
  if (endsAllWork(thrown)) return false;
  if (inOutage && isUnclear(error) && unsafeCallOf(thrown) === undefined) return true;
  return (outageOf(error) ?? pushbackOf(error)) !== undefined;
}

/** Returns the outage that the caller of a failed run may wait for, or advice if it may not. */
export function outageForCaller(
  plan: Plan,
  run: RunState,
  repeat: Repeat | undefined,
): OutageNotice {
  if (!repeat || !run.error || !wasRefused(plan, run, true)) return {};
  const error = fromWireError(run.error);
  const outage = outageOf(error);
  const isHarmless = repeat === "same-run" || (repeat === "new-thread" && hasNoResults(run));
  if (outage) return isHarmless ? { outage } : { advice: CURE };
  return isHarmless && isUnclear(error) ? { unclear: true } : {};
}

/** True if the failed node's own policy has said when to give up. */
function hasOwnLimit(plan: Plan, { tasks }: RunState): boolean {
  return tasks.some(({ node, state }) => {
    if (state.is !== "failed") return false;
    const { retry, nested } = plan.nodes.get(node) ?? {};
    if (nested && state.child) return hasOwnLimit(nested.plan, state.child);
    return retry && (retry.statesAttempts || retry.waitMs !== undefined || retry.when !== mayRetry);
  });
}

function hasNoResults({ step, tasks: [first, second] }: RunState): boolean {
  if (step > 1 || second || first?.state.is !== "failed") return false;
  return first.state.child === undefined && Object.keys(first.effects).every(isAwaitedResult);
}
