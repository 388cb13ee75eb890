import type { MeshError } from "../base/errors.ts";
import { classify, type ThrownError } from "./classify.ts";
import { decide, forbidsRepeat } from "./decide.ts";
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
  /** Present during a stated outage. Keep it with the failure, and pass it back in `history`. */
  readonly strays?: number;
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
  if (delayMs === undefined || verdict.kind === "give up") return undefined;
  const next = { delayMs, ...(verdict.strays !== undefined && { strays: verdict.strays }) };
  if (verdict.kind === "retry") return { ...next, attempt: attempt + 1 };
  return { ...next, attempt, refusals: verdict.refusals, waitsFor: verdict.failure.reason };
}

/** True if the error ends any work that meets it, because running that again would repeat a call. */
export function endsAllWork(error: MeshError): boolean {
  return forbidsRepeat(classify({ error, accident: true }));
}

/** Returns the fields that work stores with a failure, so that the next verdict can read them. */
export function keptOf({
  refusals,
  strays,
}: Partial<NextAttempt>): Partial<Refusals & { strays: number }> {
  return { ...refusals, ...(strays !== undefined && { strays }) };
}
