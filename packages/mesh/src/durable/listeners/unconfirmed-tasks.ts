import type { Change, Position } from "./position.ts";

/*
 * A single broker stages an atomic batch in files, which costs six writes to its disk. So a lone
 * task is stored after the entry that names it, on the condition that this entry is still the log's
 * last. Until a later entry confirms the task, a reader cannot tell from the log whether it exists.
 * It looks for the task in the queue, and then for its receipt (`tasks/receipts.ts`).
 *
 * The entry marks such a task in two changes: its key lists the event twice, and a request to skip
 * no event names the task.
 */

/** True if a key's task can be stored as unconfirmed. No event may wait behind it. */
export function mayBeUnconfirmed({ keys }: Position, key: number): boolean {
  return keys.get(key)!.events.length === 1;
}

/** The changes that mark a key's new task as unconfirmed. */
export function unconfirm({ keys }: Position, key: number): Change[] {
  const { events, task } = keys.get(key)!;
  return [
    ["add", key, [events[0]!]],
    ["skip", { upTo: 0, key, unconfirmed: task!.id }],
  ];
}

/** The id of each unconfirmed task, by its key. */
export function unconfirmedTasks({ keys, progress: { skips = [] } }: Position) {
  const ids = new Map<number, string>();
  for (const { key, unconfirmed } of skips) {
    const open = unconfirmed ? keys.get(key!) : undefined;
    // After a rewind over the event, it is listed once, and is read again in any case.
    if (open?.task && open.events[0] === open.events[1]) ids.set(key!, open.task.id);
  }
  return ids;
}

/**
 * Applies and returns the changes that leave no task unconfirmed.
 * @param missing the keys whose tasks were never stored, and whose events therefore wait again
 */
export function confirm(position: Position, missing: ReadonlySet<number> = new Set()): Change[] {
  const { skips = [] } = position.progress;
  const others = skips.filter(({ unconfirmed }) => !unconfirmed);
  if (others.length === skips.length) return [];
  const changes: Change[] = [];
  for (const key of unconfirmedTasks(position).keys()) {
    changes.push(["end", key, 1]);
    if (!missing.has(key)) changes.push(["task", key, position.keys.get(key)!.task!]);
  }
  changes.push(["progress", { skips: others }]);
  for (const change of changes) position.apply(change);
  return changes;
}
