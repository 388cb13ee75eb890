import { isMeshError } from "@plexus/core";
import type { Bucket } from "./fleet.ts";

/** Updates an entry by compare-and-set, and starts over after a conflict. Writes nothing if `change` returns undefined. Returns its result. */
export async function updateEntry<T>(
  bucket: Bucket,
  key: string,
  change: (value: T | undefined) => T | undefined,
): Promise<T | undefined> {
  for (;;) {
    const entry = await bucket.get(key);
    const changed = change(entry?.value as T | undefined);
    if (changed === undefined || (await putIf(bucket, key, changed, entry?.revision ?? 0)))
      return changed;
  }
}

/** Writes a value if the key still has this revision, or is absent for 0. Returns false if another write came first. */
export async function putIf(
  bucket: Bucket,
  key: string,
  value: unknown,
  revision: number,
): Promise<boolean> {
  try {
    await bucket.put(key, value, { revision });
    return true;
  } catch (error) {
    if (isMeshError(error, "CONFLICT")) return false;
    throw error;
  }
}
