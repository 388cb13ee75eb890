import { traceIdOf } from "@plexus/core";

// See https://www.w3.org/TR/trace-context/. Inside a mesh, the flags 01 mean undecided, also in stored messages.

/** Trace flags: the trace is recorded. */
const SAMPLED = "03";
/** Trace flags: recorded without contents or error messages, because the trace is about a person who may be forgotten. */
export const DISCREET = "83";
/** Trace flags: a caller or an SDK has decided not to record the trace. */
const UNSAMPLED = "00";

const FORM =
  /^(?:00(?=.{53}$)|(?!00|ff)[\da-f]{2})-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(?:-|$)/;

export function isTraceparent(text: unknown): text is string {
  return typeof text === "string" && FORM.test(text);
}

export const spanIdOf = (traceparent: string): string => traceparent.slice(36, 52);

export function traceparentOf(traceId: string, spanId: string, sampled: boolean): string {
  return `00-${traceId}-${spanId}-${sampled ? SAMPLED : UNSAMPLED}`;
}

/** Converts an external caller's `traceparent` header to the flags used inside a mesh. Returns undefined if it is malformed. */
export function fromOutside(header: unknown): string | undefined {
  if (!isTraceparent(header)) return undefined;
  const sampled = (Number.parseInt(header.slice(53, 55), 16) & 1) === 1;
  return traceparentOf(traceIdOf(header), spanIdOf(header), sampled);
}
