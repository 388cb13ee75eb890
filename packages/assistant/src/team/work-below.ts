import { isMeshError, settledWithin, type RemoteWork } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Source } from "../client/source.ts";
import { JOBS_FEATURE, ownJobs, remoteWorkOf, type JobRecord } from "../log/jobs.ts";
import { readState, type ConversationState } from "../log/state.ts";
import { deleteAsked, sourceOfJob } from "./colleague.ts";

/* Stops and deletions that reach the jobs below a colleague, even if that colleague has no host. */

/** The time in ms that a colleague gets to end its own jobs, before this process ends them in its place. */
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
  await withWorkBelow(child, how === "delete" ? deleteAsked(child) : close(child), how);
}

/** Stops the work that one turn has asked of a colleague in the foreground. */
export function stopAsked(child: Source, asked: string): Promise<void> {
  return withWorkBelow(child, child.sendCommand("stop", { asked }), "stop", (state) => {
    const { id, inputs = [] } = state.turn ?? {};
    const isMeant = inputs.some((one) => one.type === "message" && one.caller?.turn === asked);
    return isMeant ? ownJobs(state).filter(({ work }) => work!.turn === id) : [];
  });
}

/** Waits for the command that ends a colleague's work. If the colleague does not answer, this process ends the work of its jobs. */
export async function withWorkBelow(
  child: Source,
  ending: Promise<unknown>,
  how: "stop" | "delete",
  jobsIn: (state: ConversationState) => JobRecord[] = ownJobs,
): Promise<void> {
  const { mesh, thread } = child;
  const hasEnded =
    (await settledWithin(ending, ANSWER_MS)) &&
    (await ending.then(
      () => true,
      () => false,
    ));
  if (hasEnded) return;
  // The assistant has no host or is halted. The work below it runs elsewhere, and reading its state needs no host.
  const stored = await child.store.read(thread).catch(() => undefined); // the command reports its own error
  const below = stored ? jobsIn(readState(stored)).flatMap(remoteWorkOf) : [];
  await Promise.allSettled(below.map((one) => endRemoteWork(mesh, thread, one, how)));
  await ending;
}

async function close(source: Source): Promise<void> {
  const last = await source.store.summary(source.thread);
  if (last && last.state !== "canceled")
    await source.sendCommand("closeJob", null, { feature: JOBS_FEATURE });
}
