import { MeshError, httpStatusOf, isMeshError, toJson, type ErrorCode } from "@plexus/core";

/** An error as outside callers see it: without its causes. */
export interface PublicError {
  readonly code: string;
  readonly message: string;
  readonly retryable: boolean;
  readonly details?: unknown;
}

/** The gateway's own no, with the status and headers that it has in HTTP. */
export class Refusal extends MeshError {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;

  constructor(
    status: number,
    code: ErrorCode,
    message: string,
    headers: Record<string, string> = {},
  ) {
    super(code, message, { retryable: status === 429 || status === 503 });
    this.status = status;
    this.headers = headers;
  }
}

/** The HTTP status of anything thrown. */
export function statusOf(error: unknown): number {
  return error instanceof Refusal ? error.status : httpStatusOf(error);
}

/** The HTTP headers that belong to an error: `WWW-Authenticate`, `Retry-After`. */
export function headersOf(error: unknown): Record<string, string> {
  const status = statusOf(error);
  return {
    ...((status === 429 || status === 503) && { "retry-after": "1" }),
    ...(error instanceof Refusal && error.headers),
  };
}

/** What a caller may know of an error: details only of its own input, and nothing of the broker. */
export function publicError(error: unknown): PublicError {
  if (!isMeshError(error)) {
    return {
      code: "AGENT_FAILED",
      message: "The gateway has failed. Its log says why.",
      retryable: false,
    };
  }
  const { code, message, retryable, details } = error.toJSON();
  if (code === "NOT_CONNECTED")
    return { code, message: "The mesh cannot be reached now. Try again.", retryable };
  const told = code === "INVALID_INPUT" && details !== undefined;
  return { code, message, retryable, ...(told && { details: toJson(details) }) };
}
