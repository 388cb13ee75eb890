import { ignoring } from "@plexus/core";

export { ignoring };

/** Returns the result of `read`, or undefined if `read` throws. */
export function ifReadable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Resolves to true if a conditional write succeeds, and to false if it fails with `CONFLICT`. */
export async function unlessConflict(write: Promise<unknown>): Promise<boolean> {
  return (await write.then(() => true, ignoring("CONFLICT"))) ?? false;
}
