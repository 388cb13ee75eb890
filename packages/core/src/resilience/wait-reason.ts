import type { ErrorCode, MeshError } from "../base/errors.ts";
import type { Outage } from "../outages/outage.ts";
import { decisiveError, detailsOf, pushbackOf, statedWaitOf } from "./pushback.ts";
import { shortageOf } from "./shortage.ts";

/**
 * The reason for a postponement. `provider` stands for an open breaker or an outage, `host` for an
 * agent without a host, `store` for a full store, and `capacity` for any other temporary refusal.
 */
export type WaitReason =
  | "provider"
  | "rate-limit"
  | "broker"
  | "host"
  | "store"
  | "budget"
  | "halt"
  | "answer"
  | "capacity";

const REASONS: Partial<Record<ErrorCode, WaitReason>> = {
  BREAKER_OPEN: "provider",
  MODEL_FAILED: "provider",
  TIMEOUT: "provider",
  RATE_LIMITED: "rate-limit",
  HALTED: "halt",
};

/** The fields of an error's details on which it depends whether work waits, and for how long. */
export const WAIT_DETAILS = new Set([
  "retryAfterMs",
  "renewsAt",
  "neverFits",
  "broker",
  "task",
  "run",
  "instance",
  "stops",
  "hostLost",
]);

/** Returns the reason to wait after this error. Undefined if the failure is the work's own, or if waiting cannot help. */
export function waitReasonOf(error: MeshError): WaitReason | undefined {
  const stated = statedWaitOf(error);
  if (stated) return stated.reason as WaitReason;
  const cause = decisiveError(error);
  if (cause.code === "NOT_CONNECTED" && cause.retryable) return "broker";
  if (cause.code === "TIMEOUT" && detailsOf(cause)["broker"] === true) return "broker";
  if (renewalOf(cause) !== undefined) return "budget";
  return pushbackOf(cause) ? (REASONS[cause.code] ?? "capacity") : shortageOf(error);
}

export function outageReason({ kind }: Outage): WaitReason {
  return kind === "rate-limit" ? "rate-limit" : "provider";
}

/** When the budget that has refused a call will cover it again, if it ever will. */
export function renewalOf(error: MeshError): number | undefined {
  const { renewsAt, neverFits } = detailsOf(error);
  const renews = error.code === "BUDGET_EXCEEDED" && Number.isFinite(renewsAt) && !neverFits;
  return renews ? (renewsAt as number) : undefined;
}
