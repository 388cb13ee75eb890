import { MeshError, isUnclear, outageOf, type ErrorCode } from "@plexus/core";

/**
 * Builds the error for a request that a remote side has not served. It passes on whether the side
 * has stated an outage, and for how long, but none of its text.
 * @param evidence the error of the request, or its response
 * @param isIdempotent true if the request may be repeated after it has arrived
 */
export function unserved(
  code: ErrorCode,
  text: string,
  evidence: unknown,
  isIdempotent = false,
): MeshError {
  const outage = outageOf(evidence);
  if (code === "RATE_LIMITED") {
    const retryAfterMs = outage?.afterMs;
    return new MeshError(code, text, retryAfterMs ? { details: { retryAfterMs } } : {});
  }
  // The MCP client reports a stream or a program that has ended without the socket's error.
  const isClosed =
    isIdempotent && (evidence as { code?: unknown } | null)?.code === "CONNECTION_CLOSED";
  if (outage === undefined && !isUnclear(evidence) && !isClosed) return new MeshError(code, text);
  const fields = outage ? { outage } : { unclear: true };
  const cause = Object.assign(new Error(outage?.text ?? "The request may have arrived."), fields);
  return new MeshError(code, text, { cause, ...(isIdempotent && !outage && { retryable: true }) });
}
