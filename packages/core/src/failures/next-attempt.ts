import type { MeshError } from "../base/errors.ts";
import { statedWaitOf } from "../resilience/pushback.ts";
import { classify, type ThrownError } from "./classify.ts";
import { decide, forbidsRepeat } from "./decide.ts";
import type { WaitReason } from "./failure.ts";
import type { History, PastFailure, Refusals } from "./history.ts";
import type { Patience } from "./patience.ts";
import { pause, untilCheck, type Spread } from "./pause.ts";
import { RetryPace } from "./retry-pace.ts";
import { givenTurn, type ServiceTurn } from "./turns.ts";
import type { WaitingReason } from "./wait.ts";

/** An execution that has failed. */
export interface FailedExecution extends ThrownError, History {
  readonly patience: Patience;
  /** The time until the work's deadline, if it has one. */
  readonly leftMs?: number | undefined;
}

/** The next execution of work that has failed. */
export interface NextAttempt {
  readonly delayMs: number;
  readonly attempt: number;
  /** Present if the work is postponed, which does not use up an attempt. */
  readonly refusals?: Refusals;
  readonly waitsFor?: WaitReason;
  /** @internal The reason that operators see, also if the failure has used an attempt. */
  readonly reason?: WaitingReason;
  /** Present during a stated outage. Keep it with the failure, and pass it back in `history`. */
  readonly strays?: number;
  /** @internal Present if the work waits for a shared service. Keep it in the same way. */
  readonly turn?: ServiceTurn;
}

/** The clock, in ms since the epoch, and the chance that {@link nextAttempt} reads. */
type RetryEnvironment = Partial<Spread & { readonly now: number }>;

const processPace = new RetryPace();

/**
 * Returns what follows a failure, for every kind of accepted work: another attempt, or a wait that
 * uses none. Returns undefined if the work has failed for good, and so becomes a dead letter.
 */
export function nextAttempt(
  failed: FailedExecution,
  { now = Date.now(), random = Math.random, pace = processPace }: RetryEnvironment = {},
): NextAttempt | undefined {
  const { attempt, leftMs = Infinity } = failed;
  const work = { ...failed, leftMs, now };
  const verdict = decide(classify(failed, now), work);
  const usualMs = pause(verdict, work, { random, pace });
  // Each refused check would use an attempt of work that may not wait.
  const given = failed.patience.kind === "no-wait" ? undefined : givenTurn(failed.error);
  const checkMs = given && untilCheck(given, usualMs, verdict);
  const delayMs = checkMs ?? usualMs;
  if (delayMs === undefined || verdict.kind === "give up") return undefined;
  const turn =
    given && checkMs !== undefined
      ? { ...given.turn, step: statedWaitOf(failed.error) }
      : undefined;
  const next = { delayMs, ...keptOf({ reason: verdict.reason, strays: verdict.strays, turn }) };
  if (verdict.kind === "retry") return { ...next, attempt: attempt + 1 };
  return { ...next, attempt, refusals: verdict.refusals, waitsFor: verdict.reason };
}

/** True if the error ends any work that meets it, because running that again would repeat a call. */
export function endsAllWork(error: MeshError): boolean {
  return forbidsRepeat(classify({ error, accident: true }));
}

/** Returns the fields that work stores with a failure, for the next verdict and for operators. */
export function keptOf({
  reason,
  refusals,
  strays,
  turn,
}: Pick<PastFailure, "reason" | "strays" | "turn"> & Pick<NextAttempt, "refusals">): Partial<
  Refusals & Pick<NextAttempt, "reason" | "strays" | "turn">
> {
  return {
    ...(reason && { reason }),
    ...refusals,
    ...(strays !== undefined && { strays }),
    ...(turn && { turn }),
  };
}
