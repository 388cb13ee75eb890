import { toTimerMs, type Duration } from "@plexus/core";
import { assertKeys, asserterFor } from "./options.ts";

/** The limits of the jobs that an assistant starts. */
export interface AssistantJobs {
  /** Jobs that may be open in one conversation, including reminders; at most 1,000. Default 250. */
  readonly max?: number;
  /** Maximum nesting depth of jobs that start further jobs. The smallest limit among a job's ancestors applies. Default 3. */
  readonly depth?: number;
  /** How long a job may take once it has begun, unless its tool has a `timeout`. The clock starts again after an approval. Default 1 h. */
  readonly deadline?: Duration;
  /** Jobs of this assistant that each of its hosts runs at a time. Default 16. */
  readonly slots?: number;
  /** Jobs that one message may lead to, at all levels and in all later turns, or `Infinity`. The root's limit applies. Default: four times `max`, and at least 1,000. */
  readonly total?: number;
  /**
   * Turns in a row that results and reminders may start after one message, or `Infinity`. The last of them can start no job. Default: 50,
   * except that a slow cycle, such as a daily reminder, goes on with a warning.
   */
  readonly wakeUps?: number;
}

export const JOB_DEFAULTS = {
  max: 250,
  depth: 3,
  deadline: "1h",
  slots: 16,
  total: 1_000,
  wakeUps: 50,
} as const;
const MOST = { max: 1_000, depth: 10, slots: 10_000 };

/** Throws `INVALID_CONTRACT` for a malformed option `jobs` or `reminders`. */
export function checkJobOptions(
  name: string,
  { jobs = {}, reminders = false }: { readonly jobs?: AssistantJobs; readonly reminders?: boolean },
): void {
  const assert = asserterFor(name);
  assert(typeof reminders === "boolean", "reminders is true or false.");
  assertKeys("jobs", jobs, Object.keys(JOB_DEFAULTS), assert);
  for (const key of ["max", "depth", "slots"] as const) {
    const value = jobs[key] ?? 1;
    const isValid = Number.isInteger(value) && value >= 1 && value <= MOST[key];
    assert(isValid, `jobs.${key} is a whole number from 1 to ${MOST[key]}.`);
  }
  for (const key of ["total", "wakeUps"] as const) {
    const value = jobs[key] ?? 1;
    const isValid = value === Infinity || (Number.isInteger(value) && value >= 1);
    assert(isValid, `jobs.${key} is a whole number from 1, or Infinity.`);
  }
  if (jobs.deadline !== undefined) toTimerMs(jobs.deadline);
}
