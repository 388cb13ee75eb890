import type { Mesh } from "@plexus/mesh";
import type { BroadcastObserver } from "../host/broadcast.ts";
import { jobConversation, type JobConversations } from "../log/jobs.ts";
import { deleteAsked, sourceOfJob } from "../team/colleague.ts";
import { endRemoteWork } from "../team/work-below.ts";

/* Ends the tasks and the conversations that jobs have started. Every function may be repeated. */

/** How many of a deleted conversation's job conversations are deleted concurrently. */
const DELETING = 16;

/**
 * Wraps the observer of a conversation, so that its owner ends the work of a canceled or failed job at once. The job's task does the same
 * and retries it, but may have no host.
 */
export function closingJobs(mesh: Mesh, observe: (thread: string) => BroadcastObserver) {
  return (thread: string): BroadcastObserver => {
    const inner = observe(thread);
    return {
      text: () => inner.text(),
      stored(recorded) {
        inner.stored(recorded);
        if (recorded.event.type !== "job") return;
        const { job, change } = recorded.event;
        if (change?.result && job.status !== "completed")
          endRemoteWork(mesh, thread, { ...job, ...change }, "stop").catch(() => undefined);
      },
    };
  };
}

/** Ends the unfinished work of a deleted conversation's jobs, and deletes their conversations, which do the same for their own jobs. */
export async function deleteJobs(
  mesh: Mesh,
  thread: string,
  { seed, counts, unfinished = [] }: JobConversations,
): Promise<void> {
  // A role may lack the right to cancel a task that it was not allowed to submit. The job's own task retries any other failure.
  const ending = Promise.allSettled(
    unfinished.map((one) => endRemoteWork(mesh, thread, one, "delete")),
  );
  const deleting = counts.flatMap(([assistant, count]) => {
    let next = 1;
    return Array.from({ length: DELETING }, async () => {
      while (next <= count) {
        const conversation = jobConversation(seed, next++);
        await deleteAsked(sourceOfJob(mesh, thread, { assistant, conversation }));
      }
    });
  });
  await Promise.all([ending, ...deleting]);
}
