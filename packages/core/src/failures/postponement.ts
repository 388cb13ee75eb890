import { MeshError, toMeshError } from "../base/errors.ts";
import { chainOf, isUnclear, outageOf } from "../outages/outage.ts";
import { decisiveError, detailsOf, pushbackOf, type StatedWait } from "../resilience/pushback.ts";
import { outageReason, waitReasonOf } from "./classify.ts";
import { unsafeCallOf } from "./unsafe-call.ts";
import { failureFacts } from "../outages/failure-facts.ts";

/**
 * Wraps the error of a step, such as a tool, so that it postpones the work. Undefined if waiting
 * cannot help.
 * @param waitMs the step's own `wait`, which replaces that of the work's retry policy
 * @param subject names the step; the time counts from its first postponement
 * @param isWaiting true if the step has postponed its work before, so that a 500 or a timeout does too
 */
export function postponement(
  thrown: unknown,
  waitMs: number | undefined,
  subject: string,
  isWaiting = false,
): MeshError | undefined {
  const error = toMeshError(thrown);
  const outage = outageOf(error);
  const reason = waitReasonOf(error) ?? (outage && outageReason(outage));
  const isStray = isWaiting && isUnclear(error) && unsafeCallOf(error) === undefined;
  if (reason === undefined && !isStray) return undefined;
  // A task or turn that has failed for good would give the repeated step the same error.
  if ([...chainOf(thrown)].some((one) => failureFacts(one).failedTask)) return undefined;
  const decisive = decisiveError(error);
  const step = { subject, ...(waitMs !== undefined && { ms: waitMs }) };
  const wait: StatedWait = reason
    ? { ...step, reason }
    : { ...step, reason: "provider", isStray: true };
  const retryAfterMs = pushbackOf(error)?.afterMs ?? outage?.afterMs ?? 0;
  const details = { ...detailsOf(decisive), retryAfterMs, wait };
  return new MeshError(decisive.code, error.message, { retryable: true, cause: thrown, details });
}
