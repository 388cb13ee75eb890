import { isMeshError, type ErrorCode, type MeshError } from "../base/errors.ts";
import type { Random } from "../base/clock.ts";
import { backoffMs, type Backoff } from "./retry.ts";

/** A temporary refusal: the callee asks the caller to retry later. */
export interface Pushback {
  /** How long to wait before the retry. Undefined if the callee did not say. */
  readonly afterMs: number | undefined;
}

const CODES: ReadonlySet<ErrorCode> = new Set(["RATE_LIMITED", "BREAKER_OPEN"]);
/** How long work without a deadline is retried, in ms from the first of consecutive refusals: one day. */
export const MAX_PUSHBACK_MS = 86_400_000;

const MAX_CAUSES = 8;
const SPREAD = 0.1;
/** The minimum back-off for refusals. They do not count as attempts, so no retry policy may let them repeat without a pause. */
const LEAST: Backoff = { firstMs: 10, maxMs: 1_000, factor: 2 };
const MIN_LEFT_MS = 20; // a retry with less time left is pointless

/**
 * Extracts the pushback from an error: a rate limit, an open breaker, or a `details.retryAfterMs`. Returns undefined for an ordinary
 * failure, such as a handler's own `OVERLOADED` without a delay. A plain error that a handler threw is judged by its cause.
 */
export function pushbackOf(error: MeshError): Pushback | undefined {
  return ownPushback(decisiveError(error));
}

/** The error by which a failure is judged: the first `MeshError` in its chain of causes that does not merely wrap a handler's error. */
export function decisiveError(error: MeshError): MeshError {
  let found: unknown = error;
  for (let depth = 0; depth < MAX_CAUSES && found instanceof Error; depth++) {
    if (isMeshError(found) && (found.code !== "AGENT_FAILED" || ownPushback(found))) return found;
    found = found.cause;
  }
  return error;
}

export function detailsOf({ details }: MeshError): Record<string, unknown> {
  return Object(details) as Record<string, unknown>;
}

/** The `details.wait` of an error from a step that postpones its work, such as a tool. */
export interface StatedWait {
  /** The step's own `wait`. Without one, the step waits as long as its work would. */
  readonly ms?: number;
  readonly subject: string;
  readonly reason: string;
  /** Set if the step was waiting already, and has now met only an unclear failure. */
  readonly isStray?: true;
}

export function statedWaitOf(error: MeshError): StatedWait | undefined {
  const wait = detailsOf(decisiveError(error))["wait"] as Partial<StatedWait> | undefined;
  const isWhole = wait?.subject && wait.reason && typeof (wait.ms ?? 0) === "number";
  return isWhole ? (wait as StatedWait) : undefined;
}

function ownPushback({ code, retryable, details }: MeshError): Pushback | undefined {
  if (!retryable) return undefined;
  const told = (details as { retryAfterMs?: unknown } | null | undefined)?.retryAfterMs;
  const afterMs =
    typeof told === "number" && told >= 0 && told < Infinity ? Math.ceil(told) : undefined;
  // A refusal by the broker has the broker's error number as its `details`.
  const isMeshFull = code === "OVERLOADED" && typeof details === "number";
  return afterMs !== undefined || isMeshFull || CODES.has(code) ? { afterMs } : undefined;
}

/**
 * Returns the delay after a pushback, in ms. It grows with each refusal, is no shorter than the requested delay, and has jitter, so that
 * callers that were told the same delay do not all retry at once.
 * @param times the number of consecutive pushbacks, including this one
 * @param leftMs the time until the caller's deadline. If the deadline comes first, the function returns undefined.
 */
export function pushbackMs(
  { afterMs }: Pushback,
  { firstMs, maxMs, factor }: Backoff,
  times: number,
  leftMs: number,
  random: Random,
): number | undefined {
  const backoff = {
    firstMs: Math.max(firstMs, LEAST.firstMs),
    maxMs: Math.max(maxMs, LEAST.maxMs),
    factor: Math.max(factor, LEAST.factor),
  };
  const chance = random();
  const least = afterMs ?? 0;
  const more = Math.max(
    backoffMs(backoff, times, () => chance),
    least * SPREAD * chance,
  );
  // Near the deadline, shorten the delay so that one more attempt fits.
  const delay = Math.ceil(least + Math.min(more, (leftMs - least) / 2));
  return delay + MIN_LEFT_MS < leftMs ? delay : undefined;
}
