import type { WaitReason } from "./failure.ts";

/**
 * Why accepted work does not get on. A {@link WaitReason} follows a failure that time may cure, and
 * `retry` follows any other. The rest say why no attempt has begun, or why the work is given up.
 */
export type WaitingReason =
  | WaitReason
  | "retry"
  | "halted"
  | "paused"
  | "no host"
  | "dead letter"
  | "too few hosts"
  | "slow handler";

/** Why work of any kind waits. It has no error's message, because that may quote a person. @internal */
export interface Wait {
  readonly reason: WaitingReason;
  /** The code of the last failure. */
  readonly code?: string | undefined;
  /** When the first postponement in a row happened, in ms since the epoch. */
  readonly since?: number | undefined;
}

/** The reasons of failures that 0.10.0 has stored, which have only a code. */
const OF_CODE: Record<string, WaitReason> = {
  BREAKER_OPEN: "provider",
  MODEL_FAILED: "provider",
  BUDGET_EXCEEDED: "budget",
  HALTED: "halt",
  NO_AGENT: "host",
  INPUT_REQUIRED: "answer",
  RATE_LIMITED: "rate-limit",
  OVERLOADED: "capacity",
};

/** Reads the wait from a failure that work has stored. @internal */
export function waitAfter(
  stored: Partial<Record<"outage" | "postponed", unknown>> & {
    [K in keyof Wait]?: Wait[K] | undefined;
  },
): Wait {
  const { reason, code = "", since, outage, postponed } = stored;
  const before = OF_CODE[code] ?? (outage || postponed ? "provider" : "retry");
  return { reason: reason ?? before, code, since };
}
