import type { SystemAccount } from "@plexus/mesh/accounts";
import { invalid, type MaxFile } from "./state.ts";

const REPLICAS = 3;
/** The rest is for what brokers store beyond the limit, because they share their use with a delay. */
const SHARE = 0.8;

/** Throws `INVALID_INPUT` unless the value is a {@link MaxFile}. */
export function checkMaxFile(value: MaxFile): MaxFile {
  if (value === "auto" || value === "none" || (Number.isSafeInteger(value) && value > 0))
    return value;
  throw invalid(`maxFile is a number of bytes, "auto" or "none", not ${String(value)}.`);
}

/**
 * The bytes that the account may store, with each replica counted, or undefined for no limit. Full
 * brokers of a cluster elect no leader, and so cannot prune. A single broker can, and needs none.
 */
export async function accountLimit(
  system: Pick<SystemAccount, "stores">,
  maxFile: MaxFile = "none",
): Promise<number | undefined> {
  if (maxFile !== "auto") return maxFile === "none" ? undefined : maxFile;
  const { servers, leastBytes } = await system.stores();
  if (servers < 2) return undefined;
  return Math.floor(SHARE * leastBytes * (servers < REPLICAS ? 1 : REPLICAS));
}
