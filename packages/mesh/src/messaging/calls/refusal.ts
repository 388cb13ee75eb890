// Whether a call that was answered with an error may have acted.
import {
  isOfOperation,
  outageOf,
  type Envelope,
  type ErrorCode,
  type MeshError,
} from "@plexus/core";

/** The `seq` of an error answer whose handler has begun, and has not refused the call itself. */
const HAS_BEGUN = 1;

/** A host answers with these before it calls the handler, and a handler refuses a call with them. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set([
  "OVERLOADED",
  "HALTED",
  "INVALID_INPUT",
  "NO_CAPABILITY",
  "UNAUTHORIZED",
  "UNTRUSTED",
  "BAD_MESSAGE",
]);

/** An imported agent answers with these when its remote side takes no requests. */
const REMOTE_REFUSALS: ReadonlySet<ErrorCode> = new Set(["AGENT_LOST", "RATE_LIMITED"]);

function isRefusal(error: MeshError): boolean {
  return REMOTE_REFUSALS.has(error.code) ? outageOf(error) !== undefined : REFUSALS.has(error.code);
}

/** The `seq` of the answer to a call whose handler has failed. A refusal that it passes on is not its own. */
export function seqOfFailure(error: MeshError, wasCanceled: boolean): number {
  if (wasCanceled) return HAS_BEGUN;
  const isOwnRefusal = !isOfOperation(error) && isRefusal(error);
  return isOwnRefusal ? 0 : HAS_BEGUN;
}

/** A host without Plexus need not set `seq`, so the error alone may have to tell. */
export function mayHaveActed({ seq }: Envelope, error: MeshError): boolean {
  return seq === HAS_BEGUN || !isRefusal(error);
}
