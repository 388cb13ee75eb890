import { mapConcurrently } from "@plexus/core";
import { queuedTasks } from "../durable/tasks/search/queued-tasks.ts";
import type { Session } from "../session.ts";

const AT_ONCE = 16;

/** A parent links only the children that end with it, so the queue has to tell the others. */
export async function childrenLeft({ tasks }: Session, canceled: readonly string[]) {
  const ended = new Set<string>();
  await mapConcurrently(canceled, AT_ONCE, (id) => tasks.endedWith(id, ended));
  const open = await tasks.inAllStreams((services) =>
    queuedTasks(services, ({ parents }) => (parents?.some((id) => ended.has(id)) ? {} : undefined)),
  );
  // A task is queued twice for a moment while it moves to its next attempt.
  const names = new Map(open.map(({ id, agent, capability }) => [id, `${agent}.${capability}`]));
  for (const id of ended) names.delete(id); // a canceled task leaves the queue only after its result is stored
  return Array.from(names, ([id, name]) => ({ id, name }));
}
