import { isMeshError, retrying } from "@plexus/core";
import { isUndecided, unknownOutcome } from "./error.ts";
import type { Outgoing } from "./ordered-write.ts";

/** The condition of a conditional write. */
export interface Expectation {
  /** The expected sequence of the last message on `subject`, or 0 if the subject must be empty. */
  readonly sequence: number;
  /**
   * The subject to check, which may contain wildcards. Default: the message's own subject. Among a cluster's uncommitted writes, the broker
   * counts only those whose subject or expected subject is exactly this string.
   */
  readonly subject?: string;
}

/** How long the broker may take to confirm or refuse a write. */
export const CONFIRM_MS = 5_000;
const BACKOFF = { firstMs: 1, maxMs: 250 };
const NEVER_TRUE: Expectation = { sequence: Number.MAX_SAFE_INTEGER };

/** The headers of a message that is stored only if the expectation holds. */
export function withExpectation(
  headers: Outgoing["headers"] | undefined,
  expect: Expectation | undefined,
): Outgoing["headers"] | undefined {
  if (expect === undefined) return headers;
  const { sequence, subject } = expect;
  return {
    ...headers,
    "Nats-Expected-Last-Subject-Sequence": String(sequence),
    ...(subject === undefined ? {} : { "Nats-Expected-Last-Subject-Sequence-Subject": subject }),
  };
}

/**
 * Retries a conditional write while a cluster refuses it because of another write that is uncommitted and may never be committed. A
 * `CONFLICT` from this function therefore means that the other write is stored. Rejects with `TIMEOUT` if the cluster does not decide.
 */
export async function untilDecided<T>(write: () => Promise<T>): Promise<T> {
  try {
    return await retrying(write, { when: isUndecided, forMs: CONFIRM_MS, pause: BACKOFF });
  } catch (error) {
    throw asDecided(error);
  }
}

/** Turns an undecided refusal into `TIMEOUT`, so that no caller concludes that another message is stored. */
export function asDecided(error: unknown): unknown {
  return isUndecided(error)
    ? unknownOutcome("the cluster has not committed an earlier write")
    : error;
}

/**
 * Waits until the stream's leader has no uncommitted write on a subject, and tells whether the subject holds a message then. It asks
 * with a write whose condition is never true, because reads do not show uncommitted writes.
 */
export async function probeSubject(
  publish: (expect: Expectation) => Promise<unknown>,
): Promise<boolean> {
  try {
    await untilDecided(() => publish(NEVER_TRUE));
    return true;
  } catch (error) {
    if (!isMeshError(error, "CONFLICT")) throw error;
    return !error.message.endsWith("wrong last sequence: 0.");
  }
}
