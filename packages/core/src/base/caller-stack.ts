import { MeshError, ofOperation, unsafeCalls } from "./errors.ts";

/** The id of the task, for each error with which `result()` has rejected. */
export const failedTasks = new WeakMap<object, string>();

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
  const call = unsafeCalls.get(reason);
  if (call) unsafeCalls.set(error, call);
  const task = failedTasks.get(reason);
  if (task) failedTasks.set(error, task);
  throw ofOperation(error);
}
