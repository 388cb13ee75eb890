import { randomUUID } from "node:crypto";
import { isMeshError, withRootCause, type ErrorCode } from "@plexus/core";
import type { FailureKind } from "@plexus/llm";
import type { Logger } from "@plexus/mesh";
import { Refusal, logged, publicError, statusOf } from "../base/errors.ts";
import { TooLong } from "./wire.ts";

/** Failure kinds after which the caller has to change its request. */
const OF_REQUEST = new Set<FailureKind | undefined>([
  "request",
  "unsupported",
  "refused",
  "exhausted",
]);

/** These describe the caller's own budget, and the answer to its own demands. */
const OF_CALLER = new Set<ErrorCode>(["BUDGET_EXCEEDED", "INVALID_OUTPUT"]);

/** Generic messages for callers, because a provider's own message can reveal the operator's account and URLs. */
const OF_PROVIDER: Partial<Record<ErrorCode, string>> = {
  UNAUTHORIZED: "its provider refuses the gateway's key",
  MODEL_FAILED: "its provider has failed",
  RATE_LIMITED: "its provider's rate limit is reached",
  OVERLOADED: "it is overloaded",
  BREAKER_OPEN: "it has failed too often, and is left alone for now",
  TIMEOUT: "it has taken too long",
};

/** No provider was asked, because of a pause or of `rpm` and `tpm`. */
const HELD_BACK =
  "it is not asked for now, because its provider wants a pause or its quota is used";

/** Returns the refusal for a model failure after which the caller has to change its request. */
export function requestFault(err: unknown): Refusal | undefined {
  if (!isMeshError(err)) return undefined;
  const { kind } = (err.details ?? {}) as { kind?: FailureKind };
  if (kind === "tooLong") return new TooLong(err.message);
  return OF_REQUEST.has(kind) ? new Refusal(400, "INVALID_INPUT", err.message) : undefined;
}

/** Converts a model failure for the caller, with the headers that tell clients whether and when to retry. */
export function callerFailure(err: unknown, group: string, log: Logger): unknown {
  if (!isMeshError(err) || err instanceof Refusal) return logged(err, log);
  const fault = requestFault(err);
  if (fault) return fault;
  const { kind, retryAfterMs, isDown } = (err.details ?? {}) as {
    kind?: FailureKind;
    retryAfterMs?: number;
    isDown?: true;
  };
  const waitMs = err.retryable && Number.isFinite(retryAfterMs) ? Math.ceil(retryAfterMs!) : 0;
  const headers = {
    "x-should-retry": String(err.retryable),
    ...(waitMs > 0 && {
      "retry-after": String(Math.ceil(waitMs / 1_000)),
      "retry-after-ms": String(waitMs),
    }),
  };
  const isHeldBack = err.code === "RATE_LIMITED" && kind === undefined;
  const reason = isHeldBack ? HELD_BACK : OF_PROVIDER[err.code];
  if (reason === undefined) {
    const { message } = OF_CALLER.has(err.code) ? err : publicError(logged(err, log));
    return new Refusal(statusOf(err), err.code, message, headers);
  }
  const errorId = randomUUID();
  // While a breaker is open, the log has the cause already.
  log[err.code === "BREAKER_OPEN" ? "debug" : "warn"](
    { group, code: err.code, reason: withRootCause(err, 2_000), errorId },
    "a group of models gave no answer",
  );
  const text = `Model ${group} gave no answer: ${reason}. Error id: ${errorId}`;
  if (isDown) return new Refusal(503, "MODEL_FAILED", text, headers);
  return err.code === "UNAUTHORIZED"
    ? new Refusal(502, "MODEL_FAILED", text, headers)
    : new Refusal(statusOf(err), err.code, text, headers);
}
