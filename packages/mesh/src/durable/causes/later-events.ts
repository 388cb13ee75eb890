import { MeshError, mapConcurrently, type Agent, type Topic } from "@plexus/core";
import { z } from "zod";
import { KEY_HASH } from "../../messaging/topics/event-labels.ts";
import { readHeads, type EventHead } from "../../messaging/topics/header-scan.ts";
import { isExpiryMarker, keyInSubject } from "../../messaging/topics/read-stored.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { Topics } from "../../messaging/topics/topics.ts";
import type { TaskRouter } from "../tasks/isolation/task-router.ts";
import { FETCHES_AT_ONCE } from "../listeners/event-reader.ts";
import { PositionLog } from "../listeners/position-log.ts";
import { hashKey, spanOf, type Position } from "../listeners/position.ts";
import { positionSubject } from "../listeners/subscription.ts";
import type { TaskServices } from "../tasks/services.ts";
import type { Place } from "./task-ids.ts";

/** The events that follow one event under its key. */
export interface Later {
  readonly count: number;
  /** The sequences of the last few, in order. */
  readonly last: readonly number[];
  /** The reason why there may be more. */
  readonly problem?: string | undefined;
}

/** The later events of a key that are known so far. With `rest`, the topic may have more. */
interface Lead {
  readonly found: readonly number[];
  readonly problem?: string;
  readonly rest?: { readonly key: number; readonly after: number };
}

/** The most events that one request to a host may name. */
export const MAX_ASKED = 1_000;
const MAX_SCANNED = 10_000;
const MAX_OF_SUBJECT = 100;
const SHOWN = 10;
const NO_KEY = "The topic has events whose keys only the listener can compute.";

/** Reads a listener's position. Undefined if it has none. */
export function positionOf(tasks: TaskServices, agent: string, capability: string, topic: string) {
  return new PositionLog(tasks, positionSubject(tasks, agent, capability, topic)).read();
}

/** Answers an inbox that may not read the topic. Any process may ask, so it gets only numbers. */
export async function countForInbox(
  { tasks, topics }: { readonly tasks: TaskRouter; readonly topics: Topics },
  { name, capabilities }: Agent,
  request: unknown,
): Promise<Later[]> {
  const places = z.array(z.object({ sequence: z.int(), storedAt: z.number() })).max(MAX_ASKED);
  const asked = z.object({ capability: z.string(), places }).safeParse(request).data;
  const topic = asked && capabilities[asked.capability]?.on?.topic;
  if (!topic) throw new MeshError("BAD_MESSAGE", `Not a request about a listener of ${name}.`);
  const position = await positionOf(tasks.services(name), name, asked.capability, topic.name);
  return findLater(topics.services, topic, position, asked.places);
}

/**
 * Finds the events that follow some events under their keys. While an event's task holds its key,
 * the position lists them, apart from the unread ones and those that `where` hides from the
 * listener. The others are found in the topic.
 */
export async function findLater(
  topics: TopicServices,
  topic: Topic,
  position: Position | undefined,
  places: readonly Place[],
): Promise<Later[]> {
  const { js } = topics;
  const { subject } = topics.store.source(topic);
  const { stream } = position?.progress ?? topics.store.source(topic);
  const { config, state } = await js.info(stream);
  // Plexus labels each event that has a key of its own, but other publishers do not.
  const mayHideKeys = position?.progress.hasKeyFunction ?? topic.subject !== undefined;
  const keyOf = (head: EventHead): number | undefined =>
    Number(head.header(KEY_HASH)) ||
    (mayHideKeys ? undefined : hashKey(keyInSubject(topic, head.subject)));

  const inTopic = async ({ sequence: after, storedAt }: Place): Promise<Lead> => {
    const event = await js.next(stream, subject, after);
    if (event?.sequence !== after || Math.floor(event.storedAt) !== storedAt)
      return {
        found: [],
        problem: "The topic has deleted the event that has led to the question.",
      };
    const key = keyOf(event);
    if (key === undefined) return { found: [], problem: NO_KEY };
    if (event.header(KEY_HASH) || !config.allow_direct) return { found: [], rest: { key, after } };
    const found: number[] = [];
    for (let read = 0, from = after + 1; read < MAX_OF_SUBJECT;) {
      const page = await js.page(stream, event.subject, from, MAX_OF_SUBJECT);
      if (page.length === 0) return { found };
      for (const one of page)
        if (keyOf(one) === key && !isExpiryMarker(one)) found.push(one.sequence);
      [read, from] = [read + page.length, page.at(-1)!.sequence + 1];
    }
    return { found, problem: "The key has too many events, so the newest were not read." };
  };
  const held = heldKeys(position, subject);
  const leads = await mapConcurrently(
    places,
    FETCHES_AT_ONCE,
    async (place) => held.get(place.sequence) ?? inTopic(place),
  );

  // One scan serves all keys, so that its cost does not grow with the number of questions.
  const oldest = leads.reduce((min, { rest }) => Math.min(min, rest?.after ?? min), Infinity);
  const first = Math.max(oldest, state.last_seq - MAX_SCANNED) + 1;
  const heads = await readHeads(topics, { stream, subject }, first, state.last_seq);
  const byKey = Map.groupBy(heads, keyOf);
  const lastHidden = byKey.get(undefined)?.at(-1)?.sequence ?? 0;
  return leads.map(({ found, problem, rest }) => {
    if (rest === undefined) return summary(found, problem);
    const scanned = (byKey.get(rest.key) ?? []).map(({ sequence }) => sequence);
    const later = new Set([...found, ...scanned.filter((sequence) => sequence > rest.after)]);
    const all = [...later].toSorted((a, b) => a - b);
    if (rest.after + 1 < first)
      return summary(all, `Only the newest ${MAX_SCANNED} events of the topic were searched.`);
    return summary(all, lastHidden > rest.after ? NO_KEY : undefined);
  });
}

/** The keys that a task holds, by the sequence of the task's last event. */
function heldKeys(position: Position | undefined, allEvents: string): Map<number, Lead> {
  const held = new Map<number, Lead>();
  if (position === undefined) return held;
  const { subject, filters = [], read } = position.progress;
  const listedUpTo = subject === allEvents && filters.length === 0 ? read : 0;
  for (const [key, open] of position.keys) {
    if (open.task === undefined || open.task.retry) continue; // events have overtaken a retry
    const [, last] = spanOf(open);
    const found = open.events.slice(1).filter((sequence) => sequence > last);
    held.set(last, { found, rest: { key, after: Math.max(last, listedUpTo) } });
  }
  return held;
}

function summary(sequences: readonly number[], problem: string | undefined): Later {
  const last = sequences.slice(-SHOWN);
  return { count: sequences.length, last, ...(problem && { problem }) };
}
