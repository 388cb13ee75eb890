import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import {
  addressOf,
  laneName,
  unpooled,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import { COPY_OF, DUE, RECHECK, carriedHeaders } from "../message.ts";
import { supersede } from "../requeue.ts";
import type { TaskServices } from "../services.ts";

/*
 * A move leaves two messages for a moment, and the tenant may get a lane in that moment. Three rules keep the task from running twice,
 * however late any process acts:
 * 1. The copy runs only once the original has left the queue.
 * 2. A process purges the original only if it finds no lane after the copy is stored. Otherwise the lane's host acknowledges it.
 * 3. A lane that is created after that look may still deliver the original. So a host looks for copies of the first tasks of a lane.
 */

/** Moves a task from its tenant's subject to a pool. The copy is stored first. Returns false if the queue has no room for the copy. */
export async function moveToPool(
  services: TaskServices,
  task: StoredMessage,
  pool: string,
): Promise<boolean> {
  const { runtime } = services;
  const { agent, capability, priority, tenant, id } = addressOf(task.subject);
  const subject = runtime.subjects.task(agent, capability, pool + priority, tenant, id);
  const headers = {
    ...carriedHeaders(task),
    [RECHECK]: "1",
    [DUE]: String(task.storedAt),
    [COPY_OF]: String(task.sequence),
  };
  const copy = { subject, data: task.data, headers };
  const outcome = await services.retryUntilDecided(() => supersede(services, task, copy));
  if (outcome === "full") return false;
  await services.retryUntilDecided(() => purgeWithoutLane(services, task));
  return true;
}

/** Completes the move of a task that a pool has delivered, because the mover may have died. Returns false while a lane has the original. */
export function dropOriginal(
  services: TaskServices,
  copy: Pick<StoredMessage, "subject" | "sequence">,
): Promise<boolean> {
  const { js, store } = services;
  return services.retryUntilDecided(async () => {
    const subject = unpooled(copy.subject);
    const original = await js.next(store.tasks, subject, 1);
    if (original === undefined || original.sequence > copy.sequence) return true;
    return purgeWithoutLane(services, { subject, sequence: copy.sequence });
  });
}

/** Purges a task from its tenant's subject, up to a sequence. Returns false instead if the tenant has a lane. */
async function purgeWithoutLane(
  { js, store }: TaskServices,
  { subject, sequence }: Pick<StoredMessage, "subject" | "sequence">,
): Promise<boolean> {
  if (await store.laneLoad(laneName(addressOf(subject) as TaskLane))) return false;
  await js.purge(store.tasks, subject, sequence);
  return true;
}

/** Counts each tenant's waiting and running tasks in a pool. */
export async function countPooled(
  { js, store }: TaskServices,
  pool: TaskLane,
): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  for (const subject of await js.subjects(store.tasks, store.filter(pool))) {
    const { tenant } = addressOf(subject);
    counts.set(tenant, (counts.get(tenant) ?? 0) + 1);
  }
  return counts;
}
