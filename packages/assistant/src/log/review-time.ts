import type { OpenQuestion } from "@plexus/core";
import { hasEnded, ownJobs, type JobRecord, type JobsState } from "./jobs.ts";

/** The time in ms that the hosts of a job get to act on it, before the conversation's owner does. */
export const REVIEW_MS = 15_000;
/** Bounds in ms on the pause between two looks for a host that can run an approved call. */
const OWED_MS = { least: 3_000, most: 3_600_000 };

/** When the owner may fail a running job that no host follows. A question restarts the clock, and only the job's host knows when. */
export function overdueAt({ job, work, relayed }: JobRecord): number {
  return job.startedAt && !relayed ? job.startedAt + work!.deadlineMs + REVIEW_MS : Infinity;
}

/**
 * When the owner has to look at the open jobs and the owed calls again, in ms since the epoch, or Infinity. Each look is a write, so the
 * pauses grow with the age of the work.
 */
export function nextReview(state: {
  readonly jobs?: JobsState;
  readonly questions: readonly OpenQuestion[];
}): number {
  const last = state.jobs?.reviewedAt ?? 0;
  let next = Infinity;
  for (const record of ownJobs(state)) {
    if (hasEnded(record.job)) continue;
    const since = record.job.dueAt ?? record.job.askedAt;
    next = Math.min(next, Math.max(last, since) + Math.max(REVIEW_MS, last - since));
    if (overdueAt(record) > last) next = Math.min(next, overdueAt(record));
  }
  for (const { owed, askedAt } of state.questions) {
    const pause = Math.min(Math.max(OWED_MS.least, (last - askedAt) / 8), OWED_MS.most);
    if (owed) next = Math.min(next, Math.max(last, askedAt) + pause);
  }
  return Math.ceil(next);
}
