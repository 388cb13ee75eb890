import type { ConversationEntry, JobEntry } from "@plexus/core";
import { entriesOf, type Placed, type StoredLog } from "../client/backwards.ts";
import { isAbandoned, jobsNote, ownJobs } from "../log/jobs.ts";
import type { ConversationState } from "../log/state.ts";

type StoredJob = JobEntry & ConversationEntry;

/** Gives a fork the jobs of the calls that it copies. An ended job comes with its whole result, and an open job stays with the source. */
export class CopiedJobs {
  readonly #source: StoredLog;
  readonly #state: ConversationState;
  /** The positions of the results in the source, by job. */
  readonly #positions = new Map<string, number>();
  readonly #loaded = new Map<string, StoredJob>();

  /** @param state the source's current state */
  constructor(source: StoredLog, state: ConversationState) {
    this.#source = source;
    this.#state = state;
    for (const { job, resultAt } of ownJobs(state))
      if (resultAt) this.#positions.set(job.id, resultAt[1]);
  }

  /** Finds the results of the old jobs that the state has dropped. Call it for each entry of the branch, newest first. */
  index({ event, position }: Placed): void {
    if (event.type === "job" && event.change?.result && !this.#positions.has(event.job.id))
      this.#positions.set(event.job.id, position);
  }

  /** Reads the results of the jobs that these entries start, and releases those of the entries before. */
  async load(entries: readonly Placed[]): Promise<void> {
    const positions = entries.flatMap(({ event }) =>
      event.type === "job" && event.change?.work ? (this.#positions.get(event.job.id) ?? []) : [],
    );
    this.#loaded.clear();
    for await (const { event } of entriesOf(this.#source, positions))
      if (event.type === "job") this.#loaded.set(event.job.id, event);
  }

  /** The copy has one entry for each job, in place of the entry that has started it. No host can execute a job from that entry. */
  rewrite(entry: StoredJob): ConversationEntry[] {
    const { job, change } = entry;
    const record = this.#state.jobs?.records.get(job.id);
    if (record && isAbandoned(record)) return [];
    // A result that came after the job was given up keeps its own place, because the model may have read of the job's end before.
    if (!change?.work) return job.finishedAnyway && change?.result ? [quiet(entry, change)] : [];
    const { key, turn, deadlineMs } = change.work;
    const work = { key: `copy of ${key}`, turn, deadlineMs };
    const end = this.#loaded.get(job.id);
    if (end === undefined) return [jobsNote({ inSource: { job, work } })];
    const result = end.job.finishedAnyway ? { text: end.job.error! } : end.change!.result!;
    return [quiet(end, { work, result })];
  }

  /** Marks the results as read that the source's model had by `position`. After an edit, the copy lacks their abandoned reports. */
  readBefore(position: number, copy: ConversationState): ConversationEntry[] {
    const read = ownJobs(copy).flatMap(({ job, unread }) => {
      const original = this.#state.jobs?.records.get(job.id);
      const wasRead = !original || (!original.unread && (original.readAt ?? Infinity) <= position);
      return unread && wasRead ? job.id : [];
    });
    return read.length > 0 ? [jobsNote({ read })] : [];
  }
}

/** Builds the entry of an ended job whose result starts no turn. */
function quiet(end: StoredJob, change: JobEntry["change"]): StoredJob {
  const { conversation: _, ...job } = end.job;
  return { ...end, job, change: { ...change, unread: "quiet" } };
}
