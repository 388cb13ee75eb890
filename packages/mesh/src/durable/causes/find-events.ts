import { subjectMatches } from "@plexus/core";
import { keyInSubject } from "../../messaging/topics/read-stored.ts";
import type { FoundEvent } from "../tasks/search/task-index.ts";
import { hashKey, isSelected, type Position } from "../listeners/position.ts";
import type { StoredSubscription } from "../listeners/status.ts";
import { whyStopped } from "../listeners/stuck.ts";
import type { EventMatch, TopicMatches } from "./topic-search.ts";

type Matches = Pick<TopicMatches, "topic" | "events" | "first" | "lastUnlabeled">;

const OUTCOMES = {
  paused: ["waiting", "The listener is paused."],
  halted: ["waiting", "The listener is halted."],
  noHost: ["waiting", "The listener has no host."],
  unread: ["waiting", "The listener has not read it yet."],
  behind: ["waiting", "Another event of its key has not ended."],
  ready: ["waiting", "Its key waits for a quiet time, or for space in the queue."],
  skipped: ["skipped", "An operator has skipped it."],
  debounced: ["debounced", "A later event has replaced it."],
  expired: ["expired", "The topic has deleted it before its turn."],
  passed: ["unknown", "Its task has expired, or the listener began after it."],
} as const;

export const LEFT_OUT = "An operator has stopped its cascade, so its group ran without it.";

type Cause = keyof typeof OUTCOMES;

/**
 * Finds a listener's events with an id or a key. The position knows nothing of an event
 * once it has a task, so that event is `unknown` here.
 * `keyGaps` says why a search by key may miss events.
 * @param search undefined if the topic cannot be read, which leaves the keys in the position
 */
export function findEvents(
  subscription: StoredSubscription,
  search: Matches | undefined,
  text: string,
): { events: FoundEvent[]; keyGaps: string[] } {
  const { agent, capability, topic, position } = subscription;
  const { progress } = position;
  const hash = hashKey(text);
  const matches = new Map(selected(subscription, search).map((one) => [one.sequence, one]));
  const causes = new Map<number, Cause>();
  for (const { sequence, subject, keyHash } of matches.values()) {
    const inSubject = progress.hasKeyFunction === false && keyInSubject(search!.topic, subject);
    const key = keyHash ?? (inSubject ? hashKey(inSubject) : -sequence);
    const unread = position.isSkipped(key, sequence) ? "skipped" : "unread";
    causes.set(sequence, sequence > progress.read ? unread : "passed");
  }
  for (const [key, sequences, cause] of listed(position)) {
    for (const one of sequences) if (key === hash || matches.has(one)) causes.set(one, cause);
  }
  const stop = whyStopped(subscription);
  const newest = [...causes].toSorted(([a], [b]) => b - a);
  const events = newest.map(([sequence, cause]): FoundEvent => {
    const event = matches.get(sequence);
    const isDeleted = search !== undefined && sequence < search.first;
    if (OUTCOMES[cause][0] === "waiting") cause = isDeleted ? "expired" : (stop ?? cause);
    const [outcome, reason] = OUTCOMES[cause];
    const { eventId, storedAt } = event ?? {};
    return { topic, agent, capability, sequence, id: eventId, storedAt, outcome, reason };
  });
  return { events, keyGaps: [...keyGaps(subscription, lacksKeys(subscription, search))] };
}

/** The events with the id or key that the topic still has, and that a listener takes. */
function selected(
  { position: { progress } }: StoredSubscription,
  search: Matches | undefined,
): EventMatch[] {
  if (search === undefined) return [];
  return search.events
    .filter((event) => event.by !== "cause" && event.sequence >= search.first)
    .filter(
      (event) => subjectMatches(progress.subject, event.subject) && isSelected(progress, event),
    );
}

/** True if the topic has events whose keys are in neither their subjects nor their headers. */
function lacksKeys({ position }: StoredSubscription, search: Matches | undefined): boolean {
  if (search === undefined || position.progress.hasKeyFunction === false) return false;
  return search.lastUnlabeled >= search.first;
}

function* keyGaps({ agent, capability, position }: StoredSubscription, hasUnlabeled: boolean) {
  const name = `${agent}.${capability}`;
  const { skipped = 0 } = position.progress;
  const kept = position.dropped.records.reduce((sum, [, , { length }]) => sum + length, 0);
  if (hasUnlabeled) yield `${name} has events whose keys only a host can compute.`;
  if (kept < skipped) yield `${name} remembers ${kept} of ${skipped} skipped or debounced events.`;
}

/** Yields the events without a task that a position knows. */
function* listed({ dropped, keys, ready }: Position): Generator<[key: number, number[], Cause]> {
  for (const [, key, sequences, cause] of dropped.records) yield [key, sequences, cause];
  for (const [key, { events, task }] of keys)
    yield [key, events.slice(task ? 1 : 0), ready.has(key) ? "ready" : "behind"];
}
