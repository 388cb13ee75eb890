import {
  MeshError,
  withoutSecrets,
  type ErrorCode,
  type ToolResultEntry,
  type WireError,
} from "@plexus/core";
import { REFUSED_CALL } from "../log/deferred.ts";
import type { Shown } from "../log/shown.ts";
import { diagnosticCodeOf, userTextOf } from "../user-facing-error.ts";

/** Maximum text length, the same as for a serialized error's message. Bounds the time of the search for secrets. */
const MAX_TEXT = 8_192;

const OVER_BUDGET = "This chat has reached its limit, so the assistant cannot answer.";
const BUSY = "The assistant is busy. Try again in a moment.";
const UNAVAILABLE = "The assistant is not available now. Try again later.";
const TURN_FAILED = "The assistant could not answer.";
const UNREADABLE = "The assistant cannot read this kind of file.";
export const TOOL_FAILED = "The tool has failed.";

/** The sentences that replace the messages of Plexus's own errors. */
const SENTENCES: Readonly<Record<string, string>> = {
  BUDGET_EXCEEDED: OVER_BUDGET,
  OVERLOADED: BUSY,
  RATE_LIMITED: BUSY,
  NO_AGENT: UNAVAILABLE,
  HALTED: UNAVAILABLE,
  BREAKER_OPEN: UNAVAILABLE,
  MODEL_FAILED: `${TURN_FAILED} Try again.`,
  NOT_CONNECTED: "The chat cannot be reached now.",
  TIMEOUT: "The assistant has not answered in time.",
  STEP_LIMIT: "The assistant has not reached an answer. Try a simpler request.",
  INVALID_INPUT: "The assistant could not process this message.",
  FORGOTTEN: "This conversation was erased.",
} satisfies Partial<Record<ErrorCode, string>>;

/** The codes of the refusals whose messages describe the customer's own request. */
const OF_REQUESTS = new Set<ErrorCode>([
  "INVALID_INPUT",
  "CONFLICT",
  "NO_QUESTION",
  "MESSAGE_TOO_LARGE",
  "CANCELED",
]);
/** Matches the first clause of the host's refusal. The rest of that message is a hint for the developer. */
const ONLY_STAFF = /^Only staff may approve [^,]+/;
/** Recognizes budgets and models' errors that have no code: in entries of earlier releases, and where an exception only quotes them. */
const QUOTES_DIAGNOSTIC =
  /\bBudget .{1,300} does not cover |\bplexus llm |^Model \S+: (?:HTTP \d|the|it)/;

/**
 * The error of a failed turn for a customer. It keeps its code, and has no details and no causes.
 * A sentence that replaces its message ends with the turn's id, which the host's log has too.
 */
export function turnError(error: WireError, turn: string, shown: Shown): WireError {
  const { code, retryable } = error;
  const diagnostic = diagnosticCodeOf(error);
  const isUnreadable = diagnostic === "MODEL_FAILED" && "mediaType" in Object(error.details);
  const sentence = isUnreadable ? UNREADABLE : (SENTENCES[diagnostic ?? code] ?? TURN_FAILED);
  const instead = `${sentence} Error id: ${turn}`;
  // Tell the application's own exceptions from other `AGENT_FAILED` errors: only the exceptions have a `cause`.
  const isException = code === "AGENT_FAILED" && error.cause !== undefined && !diagnostic;
  const message = userTextOf(error) ?? textIfShown(error.message, isException, shown) ?? instead;
  return { code, message, retryable };
}

/** The `output` of a failed call for a customer. */
export function toolError(result: Partial<ToolResultEntry>, shown: Shown): string {
  const { output, userText, diagnostic, question, call } = result;
  if (userText !== undefined) return userText;
  const text = typeof output === "string" ? output : JSON.stringify(output ?? null);
  if (question !== undefined) {
    // The result of a refusal quotes the reason, which staff may have written.
    if (text.startsWith(REFUSED_CALL)) return shown.includes("staff") ? text : `${REFUSED_CALL}.`;
    // The outcome that another assistant has reported holds no text of a tool.
    if (call?.id === `call-${question}`) return text;
  }
  return textIfShown(text, diagnostic === undefined, shown) ?? TOOL_FAILED;
}

/** The error of a command or a read for a customer. Returns `error` itself if the customer may read its message. */
export function requestError(error: MeshError, shown: Shown): MeshError {
  const { code, retryable, message, details } = error;
  if (OF_REQUESTS.has(code) || shown.includes("diagnostics")) return error;
  const onlyStaff = ONLY_STAFF.exec(message)?.[0];
  const text = onlyStaff ? `${onlyStaff}.` : (SENTENCES[code] ?? "The request has failed.");
  const { retryAfterMs } = Object(details) as { retryAfterMs?: number };
  return new MeshError(code, text, {
    retryable,
    ...(retryAfterMs !== undefined && { details: { retryAfterMs } }),
  });
}

function textIfShown(whole: string, isException: boolean, shown: Shown): string | undefined {
  const text = whole.slice(0, MAX_TEXT);
  const option = isException && !QUOTES_DIAGNOSTIC.test(text) ? "exceptions" : "diagnostics";
  return shown.includes(option) ? withoutSecrets(text) : undefined;
}
