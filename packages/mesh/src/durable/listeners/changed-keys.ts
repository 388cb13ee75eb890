import { mapConcurrently } from "@plexus/core";
import { eventOf } from "../tasks/message.ts";
import { EventReader, FETCHES_AT_ONCE, isMalformed } from "./event-reader.ts";
import { Position, hasTurn, hashKey, spanOf } from "./position.ts";
import type { ListenerSubscription } from "./subscription.ts";

/**
 * Lists a position's open events under the keys that this host computes, so that a new event waits
 * for the open ones of its key. A task keeps running, and holds the key of its first event.
 */
export async function withNewKeys(
  subscription: ListenerSubscription,
  former: Position,
  signal: AbortSignal | undefined,
): Promise<Position> {
  const { tasks, topics } = subscription;
  const reader = new EventReader(subscription);
  const { last_seq: last } = (await topics.js.info(former.progress.stream)).state;
  const listed = [...former.keys].flatMap(([entry, open]) =>
    open.events.map((sequence, at) => {
      const task = at === 0 ? open.task : undefined;
      const first = task ? spanOf(open)[0] : sequence;
      return { key: task?.retry?.key ?? entry, sequence, first, task };
    }),
  );
  await mapConcurrently(listed, FETCHES_AT_ONCE, async (one) => {
    signal?.throwIfAborted();
    if (isMalformed(one.key) || one.first > last) return; // the topic may have lost its end
    const retry = one.task?.retry && (await tasks.store.queued(one.task.id));
    const event = retry && eventOf(retry);
    const found = await (event ? reader.retried(retry, event) : reader.fetch(one.first));
    if (typeof found !== "number" && found.key !== undefined) one.key = hashKey(found.key);
  });

  const position = new Position(former.progress);
  for (const change of former.dropped.records) position.apply(change);
  for (const { key, sequence, task } of listed.toSorted((a, b) => a.sequence - b.sequence)) {
    // Two keys may have become one. The second task then holds that key as a retry does.
    if (task && (task.retry || position.keys.has(key))) {
      for (const change of position.retry(key, sequence, task, !hasTurn(task)))
        position.apply(change);
      continue;
    }
    position.apply(["add", key, [sequence]]);
    if (task) position.apply(["task", key, task]);
  }
  return position;
}
