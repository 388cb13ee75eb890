import { MeshError } from "./errors.ts";

/**
 * A promise that rejects with the error, whose stack then shows the functions that await it. Resolve the caller's promise with it:
 * V8 follows that chain, so calls that succeed need not capture a stack.
 */
export async function rejectAtCaller(reason: unknown): Promise<never> {
  if (!(reason instanceof MeshError)) throw reason;
  const { code, message, cause, retryable, details } = reason;
  await Promise.resolve().then(() => undefined); // until the caller's promise has adopted this one
  const error = new MeshError(code, message, { cause, retryable, details }); // several calls may end with the same one
  Error.captureStackTrace(error, rejectAtCaller);
  throw error;
}
