import { readFileSync } from "node:fs";
import { join } from "node:path";

export const root = join(import.meta.dirname, "..", "..", "..");

/**
 * What each entry exported in any release. The first release had no package `plexus`: its `@plexus/core` and `@plexus/mesh` count as that.
 * Never remove a name.
 */
export const RELEASED = JSON.parse(
  readFileSync(join(import.meta.dirname, "released-names.json"), "utf8"),
) as Record<string, { readonly values: string[]; readonly types: string[] }>;
