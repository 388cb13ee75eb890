import { isMeshError, type ErrorCode } from "./errors.ts";

const CODES: Readonly<Record<number, readonly ErrorCode[]>> = {
  400: ["INVALID_INPUT", "UNENCODABLE"],
  402: ["BUDGET_EXCEEDED"],
  403: ["UNAUTHORIZED"],
  404: [
    "NO_CAPABILITY",
    "NO_TASK",
    "NO_TOPIC",
    "NO_SUBSCRIPTION",
    "NO_TRACE",
    "NO_SCHEDULE",
    "NO_JOURNAL",
    "NO_DECISION",
    "NO_FILE",
    "NO_VALUE",
    "NO_RUN",
    "NO_QUESTION",
  ],
  409: [
    "CONFLICT",
    "DUPLICATE",
    "FENCED",
    "INPUT_REQUIRED",
    "CANCELED",
    "GRAPH_CHANGED",
    "DOUBTFUL_EFFECT",
  ],
  410: ["FORGOTTEN", "COMPACTED"],
  413: ["MESSAGE_TOO_LARGE"],
  429: ["RATE_LIMITED"],
  502: ["AGENT_LOST", "INVALID_OUTPUT", "BAD_MESSAGE", "STREAM_GAP", "MODEL_FAILED", "UNTRUSTED"],
  503: ["NO_AGENT", "HALTED", "OVERLOADED", "NOT_CONNECTED", "BREAKER_OPEN", "LIMIT_EXCEEDED"],
  504: ["TIMEOUT", "DEADLINE_EXCEEDED"],
};
const STATUS = new Map(
  Object.entries(CODES).flatMap(([status, codes]) =>
    codes.map((code) => [code, Number(status)] as const),
  ),
);

/** Maps an error's code to an HTTP status. Returns 500 for any other thrown value. */
export function httpStatusOf(error: unknown): number {
  return (isMeshError(error) ? STATUS.get(error.code) : undefined) ?? 500;
}
