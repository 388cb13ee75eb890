import { resolveRetry, type ResolvedRetry, type RetryPolicy } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";

/** Parses the submitter's retry policy. Returns undefined if it is missing or invalid, so that the contract's policy applies. */
export function submittedPolicy(header: string | undefined): ResolvedRetry | undefined {
  return header ? ifReadable(() => resolveRetry(JSON.parse(header) as RetryPolicy)) : undefined;
}
