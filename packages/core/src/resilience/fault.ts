import type { ErrorCode, MeshError } from "../base/errors.ts";
import { decisiveError } from "./pushback.ts";
import { failureFacts } from "../outages/failure-facts.ts";

/** The health of an instance as shown by one answer: it works (`sound`), it is failing (`fault`), or unknown (`neutral`). */
export type Conduct = "sound" | "fault" | "neutral";

const FAULTS = new Set<ErrorCode>([
  "AGENT_FAILED",
  "AGENT_LOST",
  "INVALID_OUTPUT",
  "MODEL_FAILED",
  "NOT_CONNECTED",
  "TIMEOUT",
  "UNENCODABLE",
]);

/** The errors which mean that the handler did not run, or did not run to its end. */
const NEUTRAL = new Set<ErrorCode>([
  "BAD_MESSAGE",
  "BREAKER_OPEN",
  "CANCELED",
  "DEADLINE_EXCEEDED",
  "HALTED",
  "INVALID_INPUT",
  "MESSAGE_TOO_LARGE",
  "NO_CAPABILITY",
  "OVERLOADED",
  "RATE_LIMITED",
  "UNAUTHORIZED",
  "WAITING",
]);

/** Classifies an error that an instance answered. A refusal for business reasons counts as `sound`. */
export function conductOf(code: ErrorCode): Conduct {
  if (FAULTS.has(code)) return "fault";
  return NEUTRAL.has(code) ? "neutral" : "sound";
}

/** How long the fault of this host behind an error lasts. Undefined for any other error. */
export function hostFaultMs(error: MeshError): number | undefined {
  return failureFacts(decisiveError(error)).hostFaultMs;
}
