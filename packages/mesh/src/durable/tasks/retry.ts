import {
  MAX_PUSHBACK_MS,
  backoffMs,
  pushbackMs,
  pushbackOf,
  resolveRetry,
  type MeshError,
  type ResolvedRetry,
  type RetryPolicy,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { FailedAttempt } from "./message.ts";

const MAX_LOOK_MS = 300_000;
const PAST_MS = 50; // schedule just after the deadline, since a check just before it would be cut off

/** An execution that has failed. */
export interface FailedExecution {
  readonly error: MeshError;
  /** True if the handler threw something other than a `MeshError`, so the failure was not deliberate. */
  readonly accident: boolean;
  readonly attempt: number;
  /** The failures before this one. */
  readonly history: readonly FailedAttempt[];
}

/** The next execution of a task that has failed. */
export interface NextAttempt {
  readonly delayMs: number;
  readonly attempt: number;
  /** Present if the task was postponed, which does not use up an attempt. */
  readonly refusals?: Refusals;
}

/** The number of consecutive postponements, and the time of the first. */
export type Refusals = Required<Pick<FailedAttempt, "postponed" | "since">>;

/**
 * Decides whether a failed task is retried, when, and as which attempt. Returns undefined if the task has failed for good.
 * @param leftMs the time until the task's deadline
 */
export function nextAttempt(
  failed: FailedExecution,
  leftMs: number,
  { attempts, backoff }: ResolvedRetry,
): NextAttempt | undefined {
  const { error, attempt, history } = failed;
  const asks = error.code === "INPUT_REQUIRED";
  const last = history.at(-1);
  const { postponed = 0, since = Date.now() } =
    asks === (last?.code === "INPUT_REQUIRED") ? (last ?? {}) : {};
  const refusals = { postponed: postponed + 1, since };
  if (asks) {
    // An answer normally wakes the task. Also poll with back-off, in case the wake-up is lost.
    const delayMs = Math.max(0, Math.min(1_000 * 4 ** postponed, MAX_LOOK_MS, leftMs + PAST_MS));
    return { delayMs, attempt, refusals };
  }
  const pushback = pushbackOf(error);
  if (pushback !== undefined) {
    const patienceMs = leftMs < Infinity ? leftMs : since + MAX_PUSHBACK_MS - Date.now();
    const delayMs = pushbackMs(pushback, backoff, postponed + 1, patienceMs, Math.random);
    return delayMs === undefined ? undefined : { delayMs, attempt, refusals };
  }
  const again = error.retryable || failed.accident;
  const delayMs = backoffMs(backoff, attempt, Math.random);
  if (!again || attempt >= attempts || delayMs >= leftMs) return undefined;
  return { delayMs, attempt: attempt + 1 };
}

/** Parses the submitter's retry policy. Returns undefined if it is missing or invalid, so that the contract's policy applies. */
export function submittedPolicy(header: string | undefined): ResolvedRetry | undefined {
  return header ? ifReadable(() => resolveRetry(JSON.parse(header) as RetryPolicy)) : undefined;
}
