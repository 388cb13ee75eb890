import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { LONE } from "./message.ts";
import type { TaskServices } from "./services.ts";

/*
 * A listener's lone task is stored after the log entry that names it, and a later entry confirms
 * it. Whoever removes the task from the queue before that first stores a receipt, which does not
 * expire. So the next dispatcher finds each stored task, even after its result has expired.
 */

/** The header of a dispatcher's entry with the ids of the tasks that are unconfirmed, as JSON. */
export const UNCONFIRMED = "Plexus-Unconfirmed";

const NOTHING = new Uint8Array(0);

/** The subject of a task's receipt. The id may be a wildcard. @param log the subject of the listener's position */
export function receiptSubject(log: string, id: string): string {
  return `${log}.receipt.${id}`;
}

/** Call before a task leaves the queue. Stores a receipt unless the listener's log confirms the task. */
export async function ensureReceipt(
  { js, store, runtime }: TaskServices,
  task: Pick<StoredMessage, "subject" | "header">,
): Promise<void> {
  const topic = task.header(LONE);
  if (!topic) return;
  const { agent, capability, id } = addressOf(task.subject);
  const log = runtime.subjects.position(agent, capability, topic);
  const entry = await js.last(store.tasks, log);
  if (entry === undefined) return; // the listener was removed
  // An operator's entry lacks the header, and so confirms nothing.
  const unconfirmed = entry.header(UNCONFIRMED);
  if (!unconfirmed || unconfirmed.includes(id)) await js.publish(receiptSubject(log, id), NOTHING);
}
