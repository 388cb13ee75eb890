import { isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";

/** The broker forgets a count that nobody has added to for this long. */
const COUNT_TTL = "6h";

/** Adds up to `wanted` to a count that all hosts share, without passing `total`. Returns how many fit. */
export async function addToCount(
  mesh: Mesh,
  key: string,
  wanted: number,
  total: number,
): Promise<number> {
  // Every role that may ask models may write this bucket.
  const bucket = mesh.bucket("rates", { storage: "memory" });
  for (;;) {
    try {
      const { value = 0, revision = 0 } = (await bucket.get(key)) ?? {};
      const fitting = Math.max(0, Math.min(wanted, total - Number(value)));
      await bucket.put(key, Number(value) + fitting, { revision, ttl: COUNT_TTL });
      return fitting;
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
    }
  }
}
