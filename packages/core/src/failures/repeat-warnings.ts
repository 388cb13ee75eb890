// Warnings about two repeats that a handler's author may not expect, and that can cost money.
import { isMeshError, unsafeCalls, type MeshError } from "../base/errors.ts";
import { warnOnce } from "../base/warn-once.ts";
import { isUnclear, outageOf } from "../outages/outage.ts";
import { statedWaitOf } from "../resilience/pushback.ts";
import { waitReasonOf } from "./classify.ts";
import type { NextAttempt } from "./next-attempt.ts";
import { isInterruption } from "./passed-on.ts";
import type { Patience } from "./patience.ts";

/** Work that has failed, and will run again. */
export interface RepeatedWork {
  readonly attempt: number;
  readonly patience: Patience;
  /** The property, such as `context.attempt`, by which the handler has read its attempt. */
  readonly attemptReadAs?: string | undefined;
}

const MAX_CAUSES = 8;

/** Warns once if the next execution repeats a call that is not idempotent, or a last attempt. */
export function warnOfRepeat(
  name: string,
  work: RepeatedWork,
  error: MeshError,
  { waitsFor }: NextAttempt,
): void {
  const { attempt, patience, attemptReadAs } = work;
  const call = repeatedCall(error, patience);
  if (call) warnOnce(`${name} ${call}`);
  const isWaiting = waitsFor !== undefined && waitsFor !== "answer" && patience.kind !== "no-wait";
  if (attemptReadAs && isWaiting && attempt >= patience.attempts) {
    warnOnce(
      `${name} reads ${attemptReadAs}, and its last attempt is now repeated while it waits. So a fallback in that attempt, such as a refund, can be followed by a success. To run the last attempt only once, set retry: { wait: 0 }.`,
    );
  }
}

/** Describes the call that an outage or an abort repeats, and the cure. */
function repeatedCall(error: MeshError, patience: Patience): string | undefined {
  const failed = unsafeCause(error);
  if (failed === undefined) return undefined;
  const describe = (cause: string, cure: string) =>
    `calls ${unsafeCalls.get(failed)?.capability} again, which is not idempotent and may already have acted, because ${cause}. ${cure}, or make the capability safe to repeat and declare it idempotent.`;
  if (isInterruption(failed))
    return describe("a signal has aborted the call", "Use the call's option timeout instead");
  if (waitReasonOf(failed) === "broker" && failed.code === "TIMEOUT")
    return describe("its handler has met an outage of the brokers", "Submit it as a task");
  const isOfService = outageOf(failed) !== undefined || isUnclear(failed);
  // An imported agent reports the outage of its remote side as AGENT_LOST.
  if (!["AGENT_FAILED", "AGENT_LOST"].includes(failed.code) || !isOfService) return undefined;
  const outage = "the call has failed in another service's outage";
  if (statedWaitOf(error)) return describe(outage, "Remove the tool's wait");
  return patience.kind === "patient" ? describe(outage, "Set retry: { wait: 0 }") : undefined;
}

/** The error, or the first of its causes, that has ended a call which is not idempotent. */
function unsafeCause(error: unknown, depth = 0): MeshError | undefined {
  if (isMeshError(error) && unsafeCalls.has(error)) return error;
  const goesOn = error instanceof Error && depth < MAX_CAUSES;
  return goesOn ? unsafeCause(error.cause, depth + 1) : undefined;
}
