import { isMeshError, settledWithin, type RemoteWork } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Source } from "../client/source.ts";
import type { BroadcastObserver } from "../host/broadcast.ts";
import {
  JOBS_FEATURE,
  jobConversation,
  ownJobs,
  remoteWorkOf,
  type JobConversations,
} from "../log/jobs.ts";
import { readState } from "../log/state.ts";
import { deleteAsked, sourceOfJob } from "../team/colleague.ts";

/* Ends the tasks and the conversations that jobs have started. Every function may be repeated. */

/** How many of a deleted conversation's job conversations are deleted concurrently. */
const DELETING = 16;
/** The time in ms that the assistant of a job gets to end its own jobs, before this process ends them in its place. */
const ANSWER_MS = 2_000;

/** Cancels the task of a job, or stops or deletes its conversation. */
export async function endRemoteWork(
  mesh: Mesh,
  thread: string,
  { task, taskAgent, assistant, conversation }: Omit<RemoteWork, "key">,
  how: "stop" | "delete",
): Promise<void> {
  try {
    if (task) await mesh.tasks.get(task, taskAgent ? { agent: taskAgent } : {}).cancel();
  } catch (error) {
    if (!isMeshError(error, "NO_TASK")) throw error;
  }
  if (!assistant || !conversation) return;
  const child = sourceOfJob(mesh, thread, { assistant, conversation });
  const ending = how === "delete" ? deleteAsked(child) : close(child);
  const hasEnded =
    (await settledWithin(ending, ANSWER_MS)) &&
    (await ending.then(
      () => true,
      () => false,
    ));
  if (hasEnded) return;
  // The assistant has no host or is halted. The work below it runs elsewhere, and reading its state needs no host.
  const below = ownJobs(readState(await child.store.read(child.thread))).flatMap(remoteWorkOf);
  await Promise.allSettled(below.map((one) => endRemoteWork(mesh, child.thread, one, how)));
  await ending;
}

async function close(source: Source): Promise<void> {
  const last = await source.store.summary(source.thread);
  if (last && last.state !== "canceled")
    await source.sendCommand("closeJob", null, { feature: JOBS_FEATURE });
}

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
