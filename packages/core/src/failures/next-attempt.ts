import { classify, type ThrownError } from "./classify.ts";
import { decide } from "./decide.ts";
import type { WaitReason } from "./failure.ts";
import type { History, Refusals } from "./history.ts";
import type { Patience } from "./patience.ts";
import { pause, type Spread } from "./pause.ts";
import { RetryPace } from "./retry-pace.ts";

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
  const delayMs = pause(verdict, work, { random, pace });
  if (delayMs === undefined) return undefined;
  if (verdict.kind !== "wait") return { delayMs, attempt: attempt + 1 };
  return { delayMs, attempt, refusals: verdict.refusals, waitsFor: verdict.failure.reason };
}
