const UNREACHABLE = new Set<unknown>([502, 503, 504]);
/** Stream chunk types that older versions of `ai` reject. Reloading the stored messages has the same effect as these chunks. */
const REPLACEABLE = new Set<unknown>(["reset-step", "tool-approval-response"]);

/** The error with which a server ends an answer's stream while the turn continues. */
const INTERRUPTED = "The answer was interrupted. Reload the page to see the rest.";
export const NO_APPROVALS =
  'This page uses version 5 of the package "ai", which has no approvals. Upgrade it to version 6 or 7.';

/** The fields that the AI SDK and {@link reword} put on the error of a request. */
interface RequestError {
  readonly statusCode?: number;
  readonly code?: string;
  /** The chunk that failed the AI SDK's validation. */
  readonly value?: { readonly type?: unknown };
}

const fieldsOf = (error: unknown) => Object(error) as RequestError;

/**
 * Replaces an error's message by a sentence, if it is the body of a response or a report of the AI SDK's validation.
 * The `code` and `retryable` of a JSON body become fields of the error.
 */
export function reword(error: Error): Error {
  const { statusCode } = fieldsOf(error);
  const [reported, chunk] = [errorIn(error.message), rejectedChunk(error)];
  if (reported) return Object.assign(error, reported, { responseBody: error.message });
  if (chunk === "tool-approval-request") error.message = NO_APPROVALS;
  else if (chunk !== undefined) {
    error.message = `This page's version of the package "ai" cannot read the chunk "${chunk}". Upgrade it to the latest 6 or 7.`;
  } else if (statusCode !== undefined && /^\s*(?:[<{[]|$)/.test(error.message)) {
    error.message = `The chat cannot be reached now (HTTP ${statusCode}).`;
  }
  return error;
}

function errorIn(body: string): object | undefined {
  try {
    const { code, message, retryable } = (JSON.parse(body) as { error: Record<string, unknown> })
      .error;
    return typeof message === "string" ? { code, message, retryable } : undefined;
  } catch {
    return undefined;
  }
}

function rejectedChunk(error: Error | undefined): string | undefined {
  const type = error?.name === "AI_TypeValidationError" && fieldsOf(error).value?.type;
  return typeof type === "string" ? type : undefined;
}

/** Whether the page's version of `ai` has rejected a chunk that the stored messages make up for. */
export function isReplaceable(error: Error | undefined): boolean {
  return REPLACEABLE.has(rejectedChunk(error));
}

export function isInterrupted(error: Error | undefined): boolean {
  return error?.message === INTERRUPTED;
}

/** Whether the server was unreachable: a 502, 503 or 504, or the `TypeError` that `fetch` throws on a network failure. */
export function isCutOff(error: unknown): boolean {
  return error instanceof TypeError || UNREACHABLE.has(fieldsOf(error).statusCode);
}

// Older versions of `ai` do not keep the status of a response, so these functions also check the error code in the body.

export function isSignedOut(error: unknown): boolean {
  const { statusCode, code } = fieldsOf(error);
  return statusCode === undefined ? code === "UNAUTHORIZED" : statusCode === 401;
}

export function isConflict(error: unknown): boolean {
  return fieldsOf(error).code === "CONFLICT";
}

/** Whether the server has answered a request with an error of its own, other than one that asks for a login. */
export function isRefused(error: unknown): boolean {
  return fieldsOf(error).code !== undefined && !isSignedOut(error);
}

/** Whether the server has refused a request in a way that a retry cannot change. */
export function isFinal(error: unknown): boolean {
  const { statusCode = 0 } = fieldsOf(error);
  return statusCode >= 400 && statusCode < 500 && ![401, 408, 429].includes(statusCode);
}

/** Whether a later request may succeed: the server was out of reach, busy, or has asked for a login. */
export function isTransient(error: unknown): boolean {
  const { statusCode, code } = fieldsOf(error);
  return isCutOff(error) || isSignedOut(error) || statusCode === 429 || code === "RATE_LIMITED";
}
