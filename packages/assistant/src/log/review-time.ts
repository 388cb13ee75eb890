import type { OpenQuestion } from "@plexus/core";
import {
  hasEnded,
  ownJobs,
  type JobConversations,
  type JobRecord,
  type JobsState,
} from "./jobs.ts";
import { markedNote } from "./notes.ts";

/** The time in ms that the hosts of a job get to act on it, before the conversation's owner does. */
export const REVIEW_MS = 15_000;
/** Bounds in ms on the pause between two looks for a missing host. */
const LOOK_MS = { least: 3_000, most: 3_600_000 };
/** An assistant that takes no stop or deletion for 30 days counts as removed. */
export const REMOVED_MS = 30 * 24 * 3_600_000;

/**
 * A part of a deletion that another assistant has yet to do: a colleague's conversation up to a generation, or those of jobs.
 * With `asked`, it deletes nothing, and stops a colleague's work for that turn.
 */
export type Erasure = { readonly command: string; readonly since: number } & (
  | { readonly colleague: string; readonly upTo: number }
  | { readonly colleague: string; readonly asked: string }
  | { readonly colleague?: undefined; readonly jobs: JobConversations }
);

/** Holds all of a conversation's pending erasures. */
export const ERASURES = markedNote<readonly Erasure[]>("erasures");

/** The pause in ms before the next look for a host that has been missing for `ageMs`. */
export const lookPause = (ageMs: number): number =>
  Math.ceil(Math.min(Math.max(LOOK_MS.least, ageMs / 8), LOOK_MS.most));

/** When the owner retries an approved call that an error has prevented. The user sees each failure, so the pauses triple. */
export function retryAt({ owed, askedAt }: OpenQuestion): number {
  return owed?.failures ? askedAt + LOOK_MS.least * 3 ** (owed.failures - 1) : Infinity;
}

/** When the owner may fail a running job that no host follows. A question restarts the clock, and only the job's host knows when. */
export function overdueAt({ job, work, relayed }: JobRecord): number {
  return job.startedAt && !relayed ? job.startedAt + work!.deadlineMs + REVIEW_MS : Infinity;
}

/**
 * When the owner has to look at the open jobs, owed calls and erasures again, in ms since the epoch, or Infinity. Each look is a write,
 * so the pauses grow with the age of the work.
 */
export function nextReview(state: {
  readonly jobs?: JobsState;
  readonly questions: readonly OpenQuestion[];
  readonly erasures?: readonly Erasure[];
}): number {
  const last = state.jobs?.reviewedAt ?? 0;
  let next = Infinity;
  for (const record of ownJobs(state)) {
    if (hasEnded(record.job)) continue;
    const since = record.job.dueAt ?? record.job.askedAt;
    next = Math.min(next, Math.max(last, since) + Math.max(REVIEW_MS, last - since));
    if (overdueAt(record) > last) next = Math.min(next, overdueAt(record));
  }
  const owed = state.questions.flatMap((one) => (one.owed ? one.askedAt : []));
  for (const since of [...owed, ...(state.erasures ?? []).map((one) => one.since)])
    next = Math.min(next, Math.max(last, since) + lookPause(last - since));
  return Math.ceil(next);
}
