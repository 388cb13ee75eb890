import { resolveRetry, type ResolvedRetry, type RetryPolicy } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { RETRY, hasPatientCaller } from "./message.ts";

type Task = Pick<StoredMessage, "header">;

/** Returns the submitter's retry policy, or the contract's if that is missing or invalid. */
export function policyOf(task: Task, ofContract: ResolvedRetry): ResolvedRetry {
  const header = task.header(RETRY);
  if (!header) return ofContract;
  return ifReadable(() => resolveRetry(JSON.parse(header) as RetryPolicy)) ?? ofContract;
}

/** True if a submitted task waits out an outage, because of its policy or of its submitter. */
export function waitsOutOutages(task: Task, ofContract: ResolvedRetry): boolean {
  const { waitMs, statesAttempts } = policyOf(task, ofContract);
  return waitMs === undefined ? !statesAttempts && hasPatientCaller(task) : waitMs > 0;
}
