import type { MeshError } from "../base/errors.ts";
import { chainOf } from "../outages/outage.ts";
import { failureFacts, withFacts, type UnsafeCall } from "../outages/failure-facts.ts";

/** The call that has ended with this error or one of its causes, if it is unsafe to repeat. */
export function unsafeCallOf(error: unknown): UnsafeCall | undefined {
  try {
    for (const one of chainOf(error))
      if (failureFacts(one).unsafeCall) return failureFacts(one).unsafeCall;
  } catch {
    // An error whose getters throw names no call.
  }
  return undefined;
}

/** Marks an error that replaces others, and does not have them as causes, with their unsafe call. */
export function inheritUnsafeCall(error: MeshError, ...replaced: unknown[]): MeshError {
  const unsafeCall = replaced.map(unsafeCallOf).find(Boolean);
  return unsafeCall ? withFacts(error, { unsafeCall }) : error;
}
