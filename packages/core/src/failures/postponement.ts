import { MeshError, toMeshError } from "../base/errors.ts";
import { outageOf } from "../outages/outage.ts";
import { decisiveError, detailsOf, pushbackOf, type StatedWait } from "../resilience/pushback.ts";
import { outageReason, waitReasonOf } from "./classify.ts";

/**
 * Wraps the error of a step that has its own `wait`, such as a tool. The result postpones the work
 * for up to `waitMs`, whatever its retry policy says. Undefined if waiting cannot help.
 * @param subject names the step; the time counts from its first postponement
 */
export function postponement(
  thrown: unknown,
  waitMs: number,
  subject: string,
): MeshError | undefined {
  const error = toMeshError(thrown);
  const outage = outageOf(error);
  const reason = waitReasonOf(error) ?? (outage && outageReason(outage));
  if (reason === undefined) return undefined;
  const decisive = decisiveError(error);
  const wait: StatedWait = { ms: waitMs, subject, reason };
  const retryAfterMs = pushbackOf(error)?.afterMs ?? outage?.afterMs ?? 0;
  const details = { ...detailsOf(decisive), retryAfterMs, wait };
  return new MeshError(decisive.code, error.message, { retryable: true, cause: thrown, details });
}
