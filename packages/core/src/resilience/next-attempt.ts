import type { Random } from "../base/clock.ts";
import type { MeshError } from "../base/errors.ts";
import { outageOf, type Outage } from "../outages/outage.ts";
import { MAX_DEATHS } from "./deaths.ts";
import {
  MAX_PUSHBACK_MS,
  decisiveError,
  detailsOf,
  pushbackMs,
  pushbackOf,
  statedWaitOf,
} from "./pushback.ts";
import { RetryPace } from "./retry-pace.ts";
import { backoffMs, type ResolvedRetry } from "./retry.ts";
import { outageReason, renewalOf, waitReasonOf, type WaitReason } from "./wait-reason.ts";

const POLL = { firstMs: 1_000, maxMs: 300_000, factor: 4 };
const BUDGET_POLL = { firstMs: 2_000, maxMs: 60_000 };
/** A paced pause is at most this multiple of the time waited so far, so that a short outage does not delay a backlog for minutes. */
const PACED_GROWTH = 8;
/** Paced pauses end at multiples of this time, because retries that run together share their round trips to the broker. */
const BATCH_MS = 5_000;
/** A pause for a host, a store or a service is at least this share of the time waited so far. */
const SHORTAGE_GROWTH = 0.1;
const PAST_MS = 50; // schedule just after the deadline, since a check just before it would be cut off

/** The state of consecutive postponements. Keep it with the failure, and pass it back in `history`. */
export interface Refusals {
  readonly postponed: number;
  /** The time of the first postponement, in ms since the epoch. */
  readonly since: number;
  /** When the budget that the work waits for renews, in ms since the epoch. */
  readonly renewsAt?: number;
  /** How often a host has vanished during a command of the work. */
  readonly hostsLost?: number;
  /** The step whose own `wait` bounds these postponements. */
  readonly subject?: string;
}

/** An execution that has failed. */
export interface FailedExecution {
  readonly error: MeshError;
  /** True if the error is retried although it is not `retryable`, as when the handler threw something other than a `MeshError`. */
  readonly accident: boolean;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The failures before this one. Only the last is read. */
  readonly history: readonly (Partial<Refusals> & { readonly code?: string })[];
  /** True if a caller may be waiting for the result. Such work waits for a budget only if it has a deadline after the renewal. */
  readonly awaited?: boolean;
  /** True if that caller is itself work for which nobody waits, so that an outage may delay both. */
  readonly hasPatientCaller?: boolean;
  /** True if a caller needs a quick error, so that the work does not wait for a host or a store. */
  readonly urgent?: boolean;
  /** True if `INPUT_REQUIRED` makes the work wait for a person. Other work would repeat forever, because no answer can reach it. */
  readonly answerable?: boolean;
}

/** The next execution of work that has failed. */
export interface NextAttempt {
  readonly delayMs: number;
  readonly attempt: number;
  /** Present if the work is postponed, which does not use up an attempt. */
  readonly refusals?: Refusals;
  readonly waitsFor?: WaitReason;
}

/** Everything that {@link nextAttempt} reads besides the failure and the policy. */
export interface RetryEnvironment {
  /** The time in ms since the epoch. */
  readonly now?: number;
  readonly random?: Random;
  readonly pace?: RetryPace;
}

const processPace = new RetryPace();

/**
 * Decides what follows a failure, for every kind of accepted work: a wait that uses up no attempt, or another attempt. Returns undefined
 * if the work has failed for good, and so becomes a dead letter.
 * @param leftMs the time until the work's deadline, or Infinity
 */
export function nextAttempt(
  failed: FailedExecution,
  leftMs: number,
  policy: ResolvedRetry,
  { now = Date.now(), random = Math.random, pace = processPace }: RetryEnvironment = {},
): NextAttempt | undefined {
  const { error, attempt } = failed;
  const environment = { now, random, pace };
  const waitsFor = reasonToWait(failed, policy);
  if (waitsFor) return postpone(failed, waitsFor, leftMs, policy, environment);

  const outage = outageToOutlast(failed, policy, now);
  // A called agent's failure is not retried, but its outage is this work's outage too.
  const again = error.retryable || failed.accident || outage?.received;
  if (!again || isSpent(decisiveError(error))) return undefined;
  if (attempt >= policy.attempts)
    return outage && postpone(failed, outageReason(outage), leftMs, policy, environment);
  let delayMs = backoffMs(policy.backoff, attempt, random);
  const obedientMs = delayMs + (outage?.afterMs ?? 0);
  if (obedientMs < Math.min(leftMs, policy.waitMs ?? Infinity)) delayMs = obedientMs;
  return delayMs < leftMs ? { delayMs, attempt: attempt + 1 } : undefined;
}

/** Returns the reason for a wait that uses no attempt at all, if this work may wait for that. */
function reasonToWait(failed: FailedExecution, policy: ResolvedRetry): WaitReason | undefined {
  const { error, answerable, urgent } = failed;
  if (answerable && error.code === "INPUT_REQUIRED") return "answer";
  const reason = waitReasonOf(error);
  if (reason === undefined) return undefined;
  const waitMs = statedWaitMs(error, reason, policy);
  if (waitMs !== undefined) return waitMs > 0 ? reason : undefined;
  return urgent && isShortage(reason) ? undefined : reason;
}

/** Returns the outage that an error states, if it must not use up this work's last attempt. */
function outageToOutlast(
  { error, awaited, hasPatientCaller, urgent }: FailedExecution,
  { waitMs, statesAttempts }: ResolvedRetry,
  now: number,
): Outage | undefined {
  const outage = outageOf(error, now);
  if (waitMs !== undefined) return waitMs > 0 ? outage : undefined;
  if (statesAttempts || urgent) return undefined;
  // Awaited work waits for an open breaker, and so also after it has been that breaker's trial.
  return !awaited || hasPatientCaller || outage?.kind === "trial" ? outage : undefined;
}

/** Returns the `wait` of the step or the policy, if one of them bounds a wait for this reason. */
function statedWaitMs(error: MeshError, reason: WaitReason, policy: ResolvedRetry) {
  const waitMs = statedWaitOf(error)?.ms ?? policy.waitMs;
  if (waitMs === undefined || reason === "budget") return undefined;
  // A short `wait` must not let an operator's halt or an election of brokers give work up.
  const isMeshPaused = reason === "halt" || reason === "broker";
  return isMeshPaused && waitMs <= MAX_PUSHBACK_MS ? undefined : waitMs;
}

function isShortage(reason: WaitReason): boolean {
  return reason === "host" || reason === "store";
}

/** Schedules the same attempt again. Returns undefined if the work has waited for too long. */
function postpone(
  failed: FailedExecution,
  waitsFor: WaitReason,
  leftMs: number,
  policy: ResolvedRetry,
  { now, random, pace }: Required<RetryEnvironment>,
): NextAttempt | undefined {
  const { error, attempt } = failed;
  const refusals = countRefusal(failed, waitsFor, now);
  const { postponed, since, hostsLost = 0 } = refusals;
  if (hostsLost >= MAX_DEATHS) return undefined; // the command itself may be crashing its hosts
  const paced = (ms: number, mostMs: number): number => {
    const spreadMs =
      Math.min(pace.add(now), PACED_GROWTH * (now - since), mostMs) * (1 - random() / 4);
    return Math.max(ms, Math.ceil(Math.floor((now + spreadMs) / BATCH_MS) * BATCH_MS - now));
  };
  if (waitsFor === "answer") {
    // An answer normally wakes the work. Also poll with back-off, in case the wake-up is lost.
    const delayMs = Math.max(0, Math.min(backoffMs(POLL, postponed), leftMs + PAST_MS));
    return { delayMs, attempt, refusals, waitsFor };
  }
  if (waitsFor === "budget") {
    const renewsAt = renewalOf(decisiveError(error))!;
    const untilMs = Math.max(renewsAt - now, 0) + POLL.firstMs;
    if (leftMs < Infinity ? leftMs <= untilMs : failed.awaited) return undefined;
    // Poll before the renewal too, because an operator may raise the budget.
    const delayMs = paced(Math.min(backoffMs(BUDGET_POLL, postponed), untilMs), untilMs);
    return { delayMs, attempt, refusals: { ...refusals, renewsAt }, waitsFor };
  }
  const outage = isOwnRefusal(error) ? undefined : outageOf(error, now);
  // The service answers other calls, so a request that fails again after a wait is itself at fault.
  // A step with its own `wait` has had no attempts before, and so gets all of that time.
  if (outage?.kind === "lone-failure" && since < now && !statedWaitOf(error)) return undefined;
  const defaultMs = leftMs < Infinity ? Infinity : MAX_PUSHBACK_MS;
  const waitMs = statedWaitMs(error, waitsFor, policy) ?? defaultMs;
  const patienceMs = Math.min(leftMs, since + waitMs - now);
  const afterMs = pushbackOf(error)?.afterMs ?? outage?.afterMs;
  const times = outage ? attempt - 1 + postponed : postponed; // continue the attempts' back-off
  const leastMs = pushbackMs({ afterMs }, policy.backoff, times, patienceMs, random);
  if (leastMs === undefined) return undefined;
  let delayMs = leastMs;
  if (outage || isShortage(waitsFor)) {
    // A misspelled agent or address never comes, so the pauses outgrow those of the retry policy.
    const grownMs = Math.min((now - since) * SHORTAGE_GROWTH, POLL.maxMs, patienceMs / 2);
    delayMs = paced(Math.max(leastMs, Math.ceil(grownMs)), patienceMs / 2);
  } else if (waitsFor === "provider") delayMs = paced(leastMs, patienceMs / 2);
  return { delayMs, attempt, refusals, waitsFor };
}

/** True if the code of a Plexus error postpones the work, whatever its causes or a breaker say. */
function isOwnRefusal(error: MeshError): boolean {
  return decisiveError(error).code !== "AGENT_FAILED" && waitReasonOf(error) !== undefined;
}

/** Waits for an answer, a budget or a step have their own limits, so each is counted apart. */
function countRefusal(failed: FailedExecution, reason: WaitReason, now: number): Refusals {
  const last = failed.history.at(-1) ?? {};
  const subject = statedWaitOf(failed.error)?.subject;
  const continues =
    subject === last.subject &&
    (reason === "answer") === (last.code === "INPUT_REQUIRED") &&
    (reason === "budget") === (last.renewsAt !== undefined);
  const { postponed = 0, since = now } = continues ? last : {};
  const { hostLost } = detailsOf(decisiveError(failed.error));
  const hostsLost = (last.hostsLost ?? 0) + (hostLost ? 1 : 0);
  return {
    postponed: postponed + 1,
    since,
    ...(hostsLost > 0 && { hostsLost }),
    ...(subject && { subject }),
  };
}

/** True if a budget or the limit of a chain has refused the work, and would refuse its next attempt too. */
function isSpent(error: MeshError): boolean {
  const { budget, chain } = detailsOf(error);
  return error.code === "BUDGET_EXCEEDED" && (budget ?? chain) !== undefined;
}
