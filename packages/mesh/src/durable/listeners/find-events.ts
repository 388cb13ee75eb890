import { subjectMatches } from "@plexus/core";
import { storedEventId } from "../../base/event-task-id.ts";
import type { FoundEvent } from "../search/task-index.ts";
import { hashKey, isSelected, type Position } from "./position.ts";
import type { StoredSubscription } from "./status.ts";
import { listeningHosts } from "./subscription.ts";
import type { EventSummary, TopicDigest } from "./topic-digests.ts";

const OUTCOMES = {
  paused: ["waiting", "The listener is paused or halted."],
  noHost: ["waiting", "The listener has no host."],
  unread: ["waiting", "The listener has not read it yet."],
  behind: ["waiting", "Another event of its key has not ended."],
  ready: ["waiting", "Its key waits for a quiet time, or for space in the queue."],
  skipped: ["skipped", "An operator has skipped it."],
  debounced: ["debounced", "A later event has replaced it."],
  expired: ["expired", "The topic has deleted it before its turn."],
  passed: ["unknown", "No record of it is kept, or the listener began after it."],
} as const;

type Cause = keyof typeof OUTCOMES;

/**
 * Finds a listener's newest events with an id or a key. The position knows nothing of an event
 * once it has a task, so that event is `unknown` here, and is found only by its id.
 * `keyGaps` says why a search by key may miss events.
 * @param digest undefined if the topic cannot be read, which leaves the keys in the position
 */
export function findEvents(
  subscription: StoredSubscription,
  digest: TopicDigest | undefined,
  text: string,
  limit: number,
): { events: FoundEvent[]; keyGaps: string[] } {
  const { agent, capability, topic, position } = subscription;
  const { progress } = position;
  const [id, hash] = [storedEventId(text), hashKey(text)];
  const keyOf = (event: EventSummary) =>
    event.isKeyGiven || progress.hasKeyFunction === false ? event.key : undefined;
  const causes = new Map<number, Cause>();
  const withId = new Set<number>();
  let lacksKeys = false;
  for (const event of digest?.entries.values() ?? []) {
    const { sequence, eventId } = event;
    const [key, isUnread] = [keyOf(event), sequence > progress.read];
    if (eventId === id) withId.add(sequence);
    else if (!isUnread) continue;
    if (!subjectMatches(progress.subject, event.subject) || !isSelected(progress, event)) continue;
    if (!isUnread) causes.set(sequence, "passed");
    else if (eventId === id || key === text) {
      const isSkipped = position.isSkipped(key === undefined ? -sequence : hashKey(key), sequence);
      causes.set(sequence, isSkipped ? "skipped" : "unread");
    } else if (key === undefined) lacksKeys = true;
  }
  for (const [key, sequences, cause] of listed(position)) {
    for (const one of sequences) if (key === hash || withId.has(one)) causes.set(one, cause);
  }
  const stop = whyStopped(subscription);
  const newest = [...causes].toSorted(([a], [b]) => b - a).slice(0, limit);
  const events = newest.map(([sequence, cause]): FoundEvent => {
    const event = digest?.entries.get(String(sequence));
    const isDeleted = digest !== undefined && sequence < digest.extent.first_seq;
    if (OUTCOMES[cause][0] === "waiting") cause = isDeleted ? "expired" : (stop ?? cause);
    const [outcome, reason] = OUTCOMES[cause];
    const { eventId, storedAt } = event ?? {};
    return { topic, agent, capability, sequence, id: eventId, storedAt, outcome, reason };
  });
  return { events, keyGaps: [...keyGaps(subscription, lacksKeys)] };
}

function* keyGaps({ agent, capability, position }: StoredSubscription, lacksKeys: boolean) {
  const name = `${agent}.${capability}`;
  const { skipped = 0 } = position.progress;
  const kept = position.dropped.records.reduce((sum, [, , { length }]) => sum + length, 0);
  if (lacksKeys) yield `${name} has unread events whose keys only a host can compute.`;
  if (kept < skipped) yield `${name} remembers ${kept} of ${skipped} skipped or debounced events.`;
}

/** Yields the events without a task that a position knows. */
function* listed({ dropped, keys, ready }: Position): Generator<[key: number, number[], Cause]> {
  for (const [, key, sequences, cause] of dropped.records) yield [key, sequences, cause];
  for (const [key, { events, task }] of keys)
    yield [key, events.slice(task ? 1 : 0), ready.has(key) ? "ready" : "behind"];
}

export function whyStopped({ tasks, agent, capability, topic }: StoredSubscription) {
  if (tasks.runtime.halts.holdsTasks(agent, capability)) return "paused";
  const hosts = listeningHosts(tasks.runtime, agent, capability, topic);
  return hosts.length === 0 ? "noHost" : undefined;
}
