import { MeshError } from "./errors.ts";
import { failureFacts, withFacts } from "../outages/failure-facts.ts";

/**
 * Returns a promise that rejects with the error, with a stack trace that shows the functions awaiting it. Resolve the caller's promise with
 * this promise: V8 follows that chain, so calls that succeed need not capture a stack.
 */
export async function rejectAtCaller(reason: unknown): Promise<never> {
  if (!(reason instanceof MeshError)) throw reason;
  const { code, message, cause, retryable, details } = reason;
  await Promise.resolve().then(() => undefined); // wait until the caller's promise has adopted this one
  const error = new MeshError(code, message, { cause, retryable, details }); // a copy, as several calls may share one error
  Error.captureStackTrace(error, rejectAtCaller);
  const { unsafeCall, failedTask } = failureFacts(reason);
  throw withFacts(error, { isOfOperation: true, unsafeCall, failedTask });
}
