import { MAX_DEATHS } from "../resilience/deaths.ts";
import { MAX_PUSHBACK_MS } from "../resilience/pushback.ts";
import { reasonOf } from "./classify.ts";
import type { Failure, PassingFailure, WaitReason } from "./failure.ts";
import { countStrays, countWait, type History, type Refusals } from "./history.ts";
import type { Patience } from "./patience.ts";

/** This many unclear failures in a row end an outage, because the request may be at fault. */
const MAX_STRAYS = 10;

/**
 * - `give up`: the work becomes a dead letter.
 * - `retry`: the failure uses an attempt. The work is given up if that was its last one, or if the
 *   error is not retryable.
 * - `retry, then wait`: the failure uses an attempt, but the last attempt is repeated like a wait.
 * - `wait`: the same attempt runs again later, until {@link waitLeftMs} is over. Then the work is
 *   given up.
 */
type Action = "give up" | "retry" | "retry, then wait" | "wait";

/**
 * What follows each kind of failure, for each kind of work. The first column that applies counts:
 * - `no-wait`: the policy states `wait: 0`, or that of the task whose run a node belongs to.
 * - `patient`: the policy states another `wait`.
 * - `urgent`: a node whose caller holds a request open, or that has a fallback.
 * - `counted`: the policy states `attempts`.
 * - `awaited`: a task or run that a program has submitted, and may be waiting for.
 * - `patient`: all other work, such as an event, a schedule's task, and the tasks that they submit.
 */
// oxfmt-ignore
export const ACTIONS: Record<Failure["kind"], Record<Patience["kind"], Action>> = {
  // A `MeshError` that is not retryable, such as INVALID_INPUT, a call's TIMEOUT, or a budget that never renews.
  final:          { patient: "give up",          awaited: "give up",          counted: "give up", urgent: "give up", "no-wait": "give up" },
  // Any other exception, such as a TypeError, or an HTTP status that no other row names.
  bug:            { patient: "retry",            awaited: "retry",            counted: "retry",   urgent: "retry",   "no-wait": "retry" },
  // A 500, a 504, a timeout or a reset connection: the service's fault, or the request's.
  unclear:        { patient: "retry",            awaited: "retry",            counted: "retry",   urgent: "retry",   "no-wait": "retry" },
  // The same, after this work has met an `outage`, and no `bug` since. The tenth in a row is `unclear`.
  stray:          { patient: "retry, then wait", awaited: "retry",            counted: "retry",   urgent: "retry",   "no-wait": "retry" },
  // A service states that it takes no requests, as by 429, 502, 503 or a refused connection. Behind
  // `breaker()`, any error but a 400, 413 or 422 counts too, if the call before it has failed as well.
  outage:         { patient: "retry, then wait", awaited: "retry",            counted: "retry",   urgent: "retry",   "no-wait": "retry" },
  // The call was the trial of a half-open `breaker()`, and has failed.
  "failed-trial": { patient: "retry, then wait", awaited: "retry, then wait", counted: "retry",   urgent: "retry",   "no-wait": "retry" },
  // Behind `breaker()`, a call has failed right after another has succeeded. It waits only once.
  "lone-failure": { patient: "retry, then wait", awaited: "retry",            counted: "retry",   urgent: "retry",   "no-wait": "retry" },
  // Plexus says "not now": BREAKER_OPEN, RATE_LIMITED, a full host, or `details.retryAfterMs`.
  refusal:        { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "wait",    "no-wait": "retry" },
  // An agent has no host (NO_AGENT), or the store is full. A full store is not retryable, so "retry" gives up.
  shortage:       { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "retry",   "no-wait": "retry" },
  // A tool has met a failure from `stray` to `shortage`, in patient work or with its own `wait`.
  // Ten strays end it.
  "tool-wait":    { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "wait",    "no-wait": "wait" },
  // The brokers are away or elect a leader, or an operator has halted an agent.
  "mesh-paused":  { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "wait",    "no-wait": "wait" },
  // A daily or monthly budget is spent. Work with a caller is given up, unless its deadline follows the renewal.
  budget:         { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "wait",    "no-wait": "wait" },
  // The work has asked a person, and has left its host until the answer comes.
  question:       { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "wait",    "no-wait": "wait" },
  // The work belongs to a paused loop. Only an operator or a deadline ends this wait.
  loop:           { patient: "wait",             awaited: "wait",             counted: "wait",    urgent: "wait",    "no-wait": "wait" },
};

/** True if a failure with this reason is an outage. The others come from limits and from people. */
const IS_OUTAGE: Record<WaitReason, boolean> = {
  provider: true,
  broker: true,
  host: true,
  store: true,
  "rate-limit": false,
  capacity: false,
  budget: false,
  halt: false,
  loop: false,
  answer: false,
};

/** The work that has failed, at the time `now`. */
export interface FailedWork extends History {
  readonly patience: Patience;
  /** The time until the work's deadline, or Infinity. */
  readonly leftMs: number;
  readonly now: number;
}

export type Verdict =
  | { readonly kind: "give up" }
  | {
      readonly kind: "retry";
      readonly reason: WaitReason | "retry";
      readonly afterMs: number;
      readonly strays: number | undefined;
    }
  | {
      readonly kind: "wait";
      readonly reason: WaitReason;
      readonly failure: PassingFailure;
      readonly refusals: Refusals;
      readonly strays: number | undefined;
      /** The time after which the wait ends. */
      readonly leftMs: number;
    };

const GIVE_UP = { kind: "give up" } as const;

/** Decides whether work that has failed is retried, waits or is given up. */
export function decide(met: Failure, work: FailedWork): Verdict {
  if (forbidsRepeat(met)) return GIVE_UP;
  const inRow = countStrays(met, work);
  const strays = inRow === MAX_STRAYS ? undefined : inRow; // undefined outside of an outage
  if (met.kind === "tool-wait" && strays === undefined) return GIVE_UP;
  const failure = strays === undefined ? met : withinOutage(met);
  const action = ACTIONS[failure.kind][work.patience.kind];
  const hasAttempts = work.attempt < work.patience.attempts;
  if (action === "give up") return GIVE_UP;
  const retry = { kind: "retry", reason: reasonOf(failure), afterMs: 0, strays } as const;
  if (action === "retry") return hasAttempts && failure.isRetryable ? retry : GIVE_UP;
  const passing = failure as PassingFailure; // the table lets no other failure wait
  if (action === "retry, then wait" && hasAttempts)
    return { ...retry, afterMs: passing.afterMs ?? 0 };
  return wait(passing, work, strays);
}

/** True if a callee that is not idempotent has begun and then met an outage. */
export function forbidsRepeat(failure: Failure): boolean {
  if (!("reason" in failure) || !failure.unsafeCall) return false;
  // Only a tool that states its `wait` accepts a repeat after a limit.
  if (failure.step && failure.step.ms === undefined) return true;
  return failure.outage !== undefined || IS_OUTAGE[failure.reason];
}

function withinOutage(failure: Failure): Failure {
  if (failure.kind !== "unclear" && failure.kind !== "lone-failure") return failure;
  return failure.evidence === "unclear" ? { ...failure, kind: "stray" } : failure;
}

function wait(failure: PassingFailure, work: FailedWork, strays: number | undefined): Verdict {
  const refusals = countWait(failure, work, work.now);
  // The command itself may be crashing its hosts.
  if ((refusals.hostsLost ?? 0) >= MAX_DEATHS) return GIVE_UP;
  // The service answers other calls, so a request that fails again after a wait is at fault.
  if (failure.kind === "lone-failure" && refusals.since < work.now) return GIVE_UP;
  const leftMs = waitLeftMs(failure, refusals, work);
  return { kind: "wait", reason: failure.reason, failure, refusals, strays, leftMs };
}

/**
 * A wait lasts for the `wait` of its tool or policy, or else until the deadline, or else a day.
 * A newly recorded effect or a person's answer ends it, so the next wait has that time again.
 */
function waitLeftMs(failure: PassingFailure, { since }: Refusals, work: FailedWork): number {
  const { patience, leftMs, now } = work;
  const hasDeadline = leftMs < Infinity;
  if (failure.kind === "question") return leftMs;
  if (failure.kind === "budget") return hasDeadline || patience.waitsForBudget ? leftMs : 0;
  const defaultMs = hasDeadline ? Infinity : MAX_PUSHBACK_MS;
  const statedMs = failure.step?.ms ?? patience.waitMs ?? defaultMs;
  // A short `wait` must not let an operator's halt or an election of brokers give work up.
  const isTooShort = failure.kind === "mesh-paused" && statedMs <= MAX_PUSHBACK_MS;
  return Math.min(leftMs, since + (isTooShort ? defaultMs : statedMs) - now);
}
