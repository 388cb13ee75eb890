import type { ErrorCode, MeshError } from "../base/errors.ts";
import type { Outage } from "../outages/failure-facts.ts";
import { evidenceOf, outageOf } from "../outages/outage.ts";
import {
  decisiveError,
  detailsOf,
  pushbackOf,
  statedWaitOf,
  type StatedWait,
} from "../resilience/pushback.ts";
import type { Failure, PassingFailure, WaitReason } from "./failure.ts";
import { shortageOf } from "./shortage.ts";
import { unsafeCallOf } from "./unsafe-call.ts";

/** An error, with what only the failed work knows about it. */
export interface ThrownError {
  readonly error: MeshError;
  /** True if the error is retried although it is not `retryable`, as a plain exception is. */
  readonly accident?: boolean | undefined;
  /** True if `INPUT_REQUIRED` makes the work wait for a person. No answer can reach other work. */
  readonly answerable?: boolean | undefined;
}

/** The fields of an error's details that {@link classify} reads. */
export const WAIT_DETAILS = new Set([
  "retryAfterMs",
  "exact",
  "unavailable",
  "renewsAt",
  "neverFits",
  "broker",
  "task",
  "run",
  "instance",
  "stops",
  "hostLost",
]);

const REASON_OF_PUSHBACK: Partial<Record<ErrorCode, WaitReason>> = {
  BREAKER_OPEN: "provider",
  MODEL_FAILED: "provider",
  TIMEOUT: "provider",
  RATE_LIMITED: "rate-limit",
  HALTED: "halt",
};

const KIND_OF_REASON: Record<WaitReason, PassingFailure["kind"]> = {
  provider: "refusal",
  "rate-limit": "refusal",
  capacity: "refusal",
  host: "shortage",
  store: "shortage",
  halt: "mesh-paused",
  broker: "mesh-paused",
  budget: "budget",
  answer: "question",
  loop: "loop",
};

const KIND_OF_OUTAGE: Record<Outage["kind"], PassingFailure["kind"]> = {
  down: "outage",
  "rate-limit": "outage",
  trial: "failed-trial",
  "lone-failure": "lone-failure",
};

/** Reads what has happened from an error's code, details and causes. */
export function classify(thrown: ThrownError, now = Date.now()): Failure {
  const { error, accident = false, answerable } = thrown;
  const cause = decisiveError(error);
  const isRetryable = (error.retryable || accident) && !isSpent(cause);
  const step = statedWaitOf(error);
  const isAsking = answerable && error.code === "INPUT_REQUIRED";
  const reason = isAsking ? "answer" : waitReasonOf(error);
  const kind = reason && kindOf(reason, step);
  const isHostLost = Boolean(detailsOf(cause)["hostLost"]);
  const facts = { isRetryable, step, isHostLost, unsafeCall: unsafeCallOf(error) };
  // The caller's own signal is a time limit, which leaves open whether the callee has acted.
  if (facts.unsafeCall?.wasAborted)
    return { ...facts, kind: "unclear", reason: "provider", evidence: "unclear" };
  const found = evidenceOf(error);
  const evidence = found === "received" ? "unclear" : found;
  if (reason && kind) {
    // The code of a Plexus error decides, whatever its causes or a breaker say.
    const outage = cause.code === "AGENT_FAILED" ? outageOf(error, now) : undefined;
    const afterMs = pushbackOf(error)?.afterMs ?? outage?.afterMs;
    const isExact = cause.code === "RATE_LIMITED" && detailsOf(cause)["exact"] === true;
    const ofTool = kind === "tool-wait" ? (step?.isStray ? "unclear" : "stated") : undefined;
    // An open `breaker()` or a pause states the outage that other work has met.
    const ofBreaker = detailsOf(cause)["unavailable"] === true ? "stated" : undefined;
    const renewsAt = renewalOf(cause);
    return {
      ...facts,
      kind,
      reason,
      afterMs,
      isExact,
      outage,
      renewsAt,
      evidence: ofTool ?? ofBreaker,
    };
  }
  const outage = outageOf(error, now);
  // A called agent's failure is not retried, but its outage is this work's outage too.
  const isReceived = outage ? outage.received : found === "received";
  if (!isRetryable && (!isReceived || isSpent(cause))) return { kind: "final", isRetryable };
  if (outage) {
    const named = { kind: KIND_OF_OUTAGE[outage.kind], reason: outageReason(outage) };
    return { ...facts, ...named, afterMs: outage.afterMs, outage, evidence };
  }
  if (evidence !== "unclear") return { kind: "bug", isRetryable };
  return { ...facts, kind: "unclear", reason: "provider", evidence };
}

/** The reason that operators see after a failure. An unclear one may be the request's own fault. */
export function reasonOf(failure: Failure): WaitReason | "retry" {
  return "reason" in failure && failure.kind !== "unclear" ? failure.reason : "retry";
}

/** The reason that `decide` would give, for work that fails at once because a person waits. @internal */
export function reasonAfter(error: MeshError): WaitReason | "retry" {
  return reasonOf(classify({ error }));
}

/** Returns undefined for the failure of a tool that has `wait: 0`. */
function kindOf(reason: WaitReason, step: StatedWait | undefined) {
  const kind = KIND_OF_REASON[reason] ?? "refusal"; // a later release may send another reason
  if (step === undefined || (kind !== "refusal" && kind !== "shortage")) return kind;
  return step.ms === 0 ? undefined : "tool-wait";
}

/** Returns the reason to wait that a Plexus error states. Undefined if waiting cannot help. */
export function waitReasonOf(error: MeshError): WaitReason | undefined {
  const stated = statedWaitOf(error);
  if (stated) return stated.reason as WaitReason;
  const cause = decisiveError(error);
  if (cause.code === "NOT_CONNECTED" && cause.retryable) return "broker";
  if (cause.code === "TIMEOUT" && detailsOf(cause)["broker"] === true) return "broker";
  if (renewalOf(cause) !== undefined) return "budget";
  return pushbackOf(cause) ? (REASON_OF_PUSHBACK[cause.code] ?? "capacity") : shortageOf(error);
}

export function outageReason({ kind }: Outage): WaitReason {
  return kind === "rate-limit" ? "rate-limit" : "provider";
}

/** When the budget that has refused a call will cover it again, if it ever will. */
function renewalOf(error: MeshError): number | undefined {
  const { renewsAt, neverFits } = detailsOf(error);
  const renews = error.code === "BUDGET_EXCEEDED" && Number.isFinite(renewsAt) && !neverFits;
  return renews ? (renewsAt as number) : undefined;
}

/** True if a budget or the limit of a chain has refused the work, and would refuse it again. */
function isSpent(error: MeshError): boolean {
  const { budget, chain } = detailsOf(error);
  return error.code === "BUDGET_EXCEEDED" && (budget ?? chain) !== undefined;
}
