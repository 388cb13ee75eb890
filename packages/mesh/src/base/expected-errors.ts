import { isMeshError, type ErrorCode } from "@plexus/core";

/** Returns the result of `read`, or undefined if `read` throws. */
export function ifReadable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Creates a `catch` handler that turns the expected errors, given as codes or tests, into undefined, and rethrows all others. */
export function ignoring(...expected: (ErrorCode | ((error: unknown) => boolean))[]) {
  return (error: unknown): undefined => {
    if (!expected.some((one) => (typeof one === "string" ? isMeshError(error, one) : one(error))))
      throw error;
  };
}

/** Resolves to true if a conditional write succeeds, and to false if it fails with `CONFLICT`. */
export async function unlessConflict(write: Promise<unknown>): Promise<boolean> {
  return (await write.then(() => true, ignoring("CONFLICT"))) ?? false;
}
