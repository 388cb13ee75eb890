import { CONFIRM_MS } from "../../../transport/jetstream/conditions.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { addressOf, isOfTenant, poolAt, taskId } from "../../../transport/tasks/task-lane.ts";
import { EVENT, FLOW, HISTORY, INPUT, KEYED, RECHECK, TURN } from "../message.ts";
import type { TaskServices } from "../services.ts";

/*
 * The queue can hold two messages for one attempt of a task, in cases that no conditional write prevents: a submission arrives over a
 * connection that its caller has abandoned, an earlier release has stored a submission twice, or a task is woken just as it becomes
 * due. The host runs only the earlier message.
 */

/** `earlier`: another message of the same attempt was stored first. `superseded`: the task has been requeued since. */
export type Copy = "earlier" | "superseded" | undefined;

/**
 * Returns false if the message is certainly the only one of its attempt, as most messages are.
 * @param sentAt when the task was submitted, in microseconds since the epoch
 */
export function mayBeCopy(delivered: Delivery, sentAt: number): boolean {
  if (delivered.header(FLOW) !== undefined) return false;
  // The writes of an event's task, or of a task with a key, are conditional and make no duplicate.
  const recheck = delivered.header(RECHECK);
  const isConditional = recheck === KEYED || (delivered.header(INPUT) ?? delivered.header(EVENT));
  if (recheck !== undefined && !isConditional) return true;
  if (delivered.header(HISTORY) !== undefined) return true;
  // A dispatcher stores a task that has its turn once. The message that it has just moved may still be there, but is never delivered.
  if (delivered.header(TURN) !== undefined) return false;
  return delivered.storedAt - sentAt / 1_000 >= CONFIRM_MS;
}

/** Asks the queue's leader for other messages of a delivered task. */
export async function otherCopy(services: TaskServices, delivered: Delivery): Promise<Copy> {
  const { js, store, runtime } = services;
  const anywhere = runtime.subjects.task("*", "*", "*", "*", taskId(delivered));
  const [first, last] = await services.retryUntilDecided(() =>
    Promise.all([js.next(store.tasks, anywhere, 1), js.last(store.tasks, anywhere)]),
  );
  const history = delivered.header(HISTORY);
  if (last && last.sequence > delivered.sequence) {
    const isRetry = ![undefined, history].includes(last.header(HISTORY));
    // The host of a waiting parent moves a child to its own lane.
    const hasLeftPool =
      poolAt(delivered.subject) !== undefined && !isOfTenant(addressOf(last.subject).tenant);
    if (isRetry || hasLeftPool || last.header(FLOW) !== undefined) return "superseded";
  }
  if (first === undefined || first.sequence >= delivered.sequence) return undefined;
  // The older message may be the previous attempt, which is not acknowledged yet. Only equal histories mean a duplicate.
  return history === undefined || first.header(HISTORY) === history ? "earlier" : undefined;
}
