import type { Random } from "../base/clock.ts";
import { isMeshError, type ErrorCode, type MeshError } from "../base/errors.ts";

/** Exponential back-off with full jitter (Brooker, AWS Architecture Blog, 2015). Times in ms. */
export interface Backoff {
  readonly firstMs: number;
  readonly maxMs: number;
  readonly factor: number;
}

/** A retry policy with its defaults filled in. */
export interface ResolvedRetry {
  readonly attempts: number;
  readonly backoff: Backoff;
  /** Present if the policy states `wait`. */
  readonly waitMs?: number;
  /** True if the policy states `attempts`. Without `wait`, an outage may then use up all of them. */
  readonly statesAttempts?: boolean;
}

export const DEFAULT_BACKOFF: Backoff = { firstMs: 20, maxMs: 2_000, factor: 2 };

/**
 * The delay before retry number `attempt`, which begins at 1: `firstMs`, multiplied by `factor` (default 2) for each further retry,
 * up to `maxMs`. With `random`, the delay is uniform between 0 and that value.
 */
export function backoffMs(
  { firstMs, maxMs, factor = 2 }: Omit<Backoff, "factor"> & { readonly factor?: number },
  attempt: number,
  random?: Random,
): number {
  return Math.min(maxMs, firstMs * factor ** (attempt - 1)) * (random?.() ?? 1);
}

/** True for `TIMEOUT` and `NOT_CONNECTED`, which an outage of the broker causes, and for the codes in `also`. */
export function isTransient(error: unknown, ...also: ErrorCode[]): error is MeshError {
  if (!isMeshError(error)) return false;
  return error.code === "TIMEOUT" || error.code === "NOT_CONNECTED" || also.includes(error.code);
}

/** The default retry policy of a node: retry a timeout, a retryable `MeshError`, and any error of another class. */
export function mayRetry(error: unknown): boolean {
  return !isMeshError(error) || error.retryable || error.code === "TIMEOUT";
}

/** How one attempt of a call failed. */
export type AttemptOutcome =
  | "not_delivered" // the broker said that the subject has no subscriber
  | "rejected" // the instance said that it did not run it (OVERLOADED, draining)
  | "unknown"; // lost, timed out or disconnected: it may have run

/** Whether to retry on another instance: always if the call certainly did not run, and otherwise only if it is idempotent. */
export function mayTryElsewhere(outcome: AttemptOutcome, idempotent: boolean): boolean {
  return outcome !== "unknown" || idempotent;
}
