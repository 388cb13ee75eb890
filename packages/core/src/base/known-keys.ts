import { didYouMean } from "./closest.ts";
import { MeshError, quote } from "./errors.ts";

/** Throws `INVALID_CONTRACT` for an option that is misspelled or does not exist. */
export function assertKnownKeys(of: string, value: object, known: readonly string[]): void {
  const key = Object.keys(value).find((one) => !known.includes(one));
  if (key === undefined) return;
  const advice = didYouMean(key, known) || ` It takes ${known.join(", ")}.`;
  throw new MeshError("INVALID_CONTRACT", `${of} has no option ${quote(key)}.${advice}`);
}
