import type { Random } from "../base/clock.ts";
import { pushbackMs } from "../resilience/pushback.ts";
import { backoffMs } from "../resilience/retry.ts";
import type { FailedWork, Verdict } from "./decide.ts";
import type { RetryPace } from "./retry-pace.ts";
import { keeperOf, type GivenTurn } from "./turns.ts";

const POLL = { firstMs: 1_000, maxMs: 300_000, factor: 4 };
const BUDGET_POLL = { firstMs: 2_000, maxMs: 60_000 };
const LOOP_POLL = { firstMs: 1_000, maxMs: 30_000 };
/** A paced pause is at most this multiple of the time waited, so a short outage delays little. */
const PACED_GROWTH = 8;
/** Paced pauses end at multiples of this time, so that retries share round trips to the broker. */
const BATCH_MS = 5_000;
/** A pause for a host, a store or a service is at least this share of the time waited so far. */
const SHORTAGE_GROWTH = 0.1;
const MIN_TURN_MS = 50; // a postponement uses no attempt, so it must not repeat without a pause
const LAST_CHECK_MS = 1_000; // with less time left, a free place would come too late
const PAST_MS = 50; // schedule just after the deadline, since a check just before it is cut off

/** The jitter of a pause, and the pace of the process's other retries. */
export interface Spread {
  readonly random: Random;
  readonly pace: Pick<RetryPace, "add">;
}

type Wait = Extract<Verdict, { kind: "wait" }>;

/** Returns the pause before the next execution in ms, or undefined if no time is left for one. */
export function pause(verdict: Verdict, work: FailedWork, spread: Spread): number | undefined {
  if (verdict.kind === "give up") return undefined;
  if (verdict.kind === "retry") return beforeRetry(verdict.afterMs, work, spread);
  if (verdict.failure.kind === "question") return untilAnswer(verdict);
  if (verdict.failure.kind === "loop") return untilFreed(verdict, work, spread);
  if (verdict.failure.kind === "budget") return untilRenewal(verdict, work, spread);
  return verdict.failure.isExact ? untilTurn(verdict) : afterRefusal(verdict, work, spread);
}

/**
 * Shortens the pause of work that waits for a shared service, because its turn is only an estimate.
 * Returns undefined if the usual pause stands.
 */
export function untilCheck(
  { turn, checkMs, soonestMs, toldMs }: GivenTurn,
  usualMs: number | undefined,
  verdict: Verdict,
): number | undefined {
  // The handler has disposed of its breaker, so each check would run the handler.
  if (keeperOf(turn) === undefined) return undefined;
  if (verdict.kind !== "wait") {
    if (turn.atMs !== undefined) return undefined; // a retry does not wait for a place
    // A retry may ignore the service's pause, or have a longer back-off, which must still hold.
    const pauses = (usualMs ?? 0) / soonestMs;
    return pauses > 0.9 && pauses <= 2 ? checkMs : undefined;
  }
  // The handler has asked for a longer wait, in an error of its own.
  if ((verdict.failure.afterMs ?? 0) > toldMs + LAST_CHECK_MS) return undefined;
  if (soonestMs + LAST_CHECK_MS >= verdict.leftMs) return undefined;
  return Math.min(checkMs, usualMs ?? Math.ceil(verdict.leftMs / 2));
}

/** Backs off, and obeys `Retry-After` unless that outlasts the deadline or the policy's `wait`. */
function beforeRetry(afterMs: number, work: FailedWork, { random }: Spread): number | undefined {
  const { patience, attempt, leftMs } = work;
  const delayMs = backoffMs(patience.backoff, attempt, random);
  if (delayMs + afterMs < Math.min(leftMs, patience.waitMs ?? Infinity)) return delayMs + afterMs;
  return delayMs < leftMs ? delayMs : undefined;
}

/** An answer normally wakes the work. It also polls, in case the wake-up is lost. */
function untilAnswer({ refusals, leftMs }: Wait): number {
  return Math.max(0, Math.min(backoffMs(POLL, refusals.postponed), leftMs + PAST_MS));
}

/** Nothing wakes a paused loop, so it polls for an operator's order. */
function untilFreed({ refusals, leftMs }: Wait, { now }: FailedWork, spread: Spread): number {
  const pollMs = backoffMs(LOOP_POLL, refusals.postponed);
  const delayMs = Math.max(pollMs, pacedMs(refusals.since, now, POLL.maxMs, spread));
  return Math.max(0, Math.min(delayMs, leftMs + PAST_MS));
}

/** Polls before the renewal too, because an operator may raise the budget. */
function untilRenewal(wait: Wait, { now }: FailedWork, spread: Spread): number | undefined {
  const { postponed, since, renewsAt = now } = wait.refusals;
  const untilMs = Math.max(renewsAt - now, 0) + POLL.firstMs;
  if (wait.leftMs <= untilMs) return undefined;
  const pollMs = Math.min(backoffMs(BUDGET_POLL, postponed), untilMs);
  return Math.max(pollMs, pacedMs(since, now, untilMs, spread));
}

/** A shared limit has spaced the turns already, so jitter or back-off would only waste some. */
function untilTurn({ failure, leftMs }: Wait): number | undefined {
  const delayMs = Math.max(failure.afterMs ?? 0, MIN_TURN_MS);
  return delayMs < leftMs ? delayMs : undefined;
}

function afterRefusal(wait: Wait, work: FailedWork, spread: Spread): number | undefined {
  const { failure, refusals, leftMs } = wait;
  const { postponed, since } = refusals;
  const { reason, afterMs } = failure;
  const isOutage = failure.outage !== undefined || failure.evidence === "unclear";
  const { attempt, patience, now } = work;
  const times = isOutage ? attempt - 1 + postponed : postponed; // continue the attempts' back-off
  const leastMs = pushbackMs({ afterMs }, patience.backoff, times, leftMs, spread.random);
  if (leastMs === undefined) return undefined;
  // A misspelled agent or address never comes, so these pauses outgrow those of the retry policy.
  const grows = isOutage || reason === "host" || reason === "store";
  if (!grows && reason !== "provider") return leastMs;
  const grownMs = grows ? Math.min((now - since) * SHORTAGE_GROWTH, POLL.maxMs, leftMs / 2) : 0;
  return Math.max(leastMs, Math.ceil(grownMs), pacedMs(since, now, leftMs / 2, spread));
}

/** The pause that spreads the retries of a backlog. It may be negative. */
function pacedMs(since: number, now: number, mostMs: number, { pace, random }: Spread): number {
  const backlogMs = Math.min(pace.add(now), PACED_GROWTH * (now - since), mostMs);
  const dueAt = now + backlogMs * (1 - random() / 4);
  return Math.ceil(Math.floor(dueAt / BATCH_MS) * BATCH_MS - now);
}
