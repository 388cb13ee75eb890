import { isMeshError, unsafeCalls, type MeshError, type UnsafeCall } from "../base/errors.ts";
import { chainOf } from "../outages/outage.ts";

/** The call that has ended with this error or one of its causes, if it is unsafe to repeat. */
export function unsafeCallOf(error: unknown): UnsafeCall | undefined {
  try {
    for (const one of chainOf(error))
      if (isMeshError(one) && unsafeCalls.has(one)) return unsafeCalls.get(one);
  } catch {
    // An error whose getters throw names no call.
  }
  return undefined;
}

/** Marks an error that replaces others, and does not have them as causes, with their unsafe call. */
export function inheritUnsafeCall(error: MeshError, ...replaced: unknown[]): MeshError {
  const call = replaced.map(unsafeCallOf).find(Boolean);
  if (call) unsafeCalls.set(error, call);
  return error;
}
