import { toMs } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { storedEventId } from "../base/event-task-id.ts";
import { ignoring } from "../base/expected-errors.ts";
import { findEvents } from "../durable/listeners/find-events.ts";
import { TopicDigests } from "../durable/listeners/topic-digests.ts";
import { withinLimits } from "../durable/search/capability-limits.ts";
import type { FoundTask } from "../durable/search/task-digest.ts";
import { matcherOf } from "../durable/search/task-filter.ts";
import {
  canceledSearch,
  type FoundEvent,
  type FoundTasks,
  type TaskQuery,
} from "../durable/search/task-index.ts";
import type { Session } from "../session.ts";
import { ListenerControl } from "./listeners.ts";

const MAX_EVENTS = 10_000;
const READ_MS = 10_000; // how long a search without `within` reads topics

/** Searches tasks together with the events of listeners that have no task. */
export class EventSearch {
  readonly #session: Session;
  readonly #digests: TopicDigests;

  constructor(session: Session) {
    this.#session = session;
    this.#digests = new TopicDigests(session.topics);
  }

  async search(query: TaskQuery, text: string): Promise<FoundTasks> {
    const { tasks } = this.#session;
    const limit = Math.min(query.limit ?? 100, MAX_EVENTS);
    matcherOf(query); // refuses an invalid filter before any topic is read
    // Read the tasks last, so that an event that gets its task meanwhile is not missed.
    const { events, incomplete, reading } = await this.#events(query, text, limit + 1);
    const found = await tasks.search(query);
    const isPaged = found.total > found.tasks.length && events.some(isUnknown);
    const all = isPaged ? await tasks.search({ ...query, offset: 0, limit: Infinity }) : found;
    const mayHaveTask = (event: FoundEvent) =>
      all.reading || all.tasks.some((task) => isTaskOf(task, event));
    const left = events.filter((one) => !isUnknown(one) || !mayHaveTask(one));
    if (left.length > limit) incomplete.push(`Only the newest ${limit} events are listed.`);
    left.sort((a, b) => (b.storedAt ?? 0) - (a.storedAt ?? 0));
    const willContinue = reading && query.within !== undefined;
    return {
      ...found,
      reading: found.reading || willContinue,
      ...(left.length > 0 && { events: left.slice(0, limit) }),
      ...(incomplete.length > 0 && { incomplete }),
    };
  }

  async #events({ agent, capability, within, signal }: TaskQuery, text: string, limit: number) {
    const untilMs = nowMs() + toMs(within ?? READ_MS);
    const control = new ListenerControl(this.#session);
    const isAllowed = withinLimits(this.#session.topics.services.runtime);
    const listeners = (await control.list("*", agent, capability)).filter(isAllowed);
    const topics = new Set(listeners.map(({ topic }) => topic));
    const { digests, incomplete, reading } = await this.#digests.read(topics, untilMs, signal);
    const events: FoundEvent[] = [];
    const keyGaps: string[] = [];
    for (const listener of listeners) {
      if (signal?.aborted) throw canceledSearch(signal);
      const name = `${listener.agent}.${listener.capability}`;
      const stored = await control.read(listener.topic, name).catch(ignoring("NO_SUBSCRIPTION"));
      if (stored === undefined || stored.log.copyOf !== undefined) continue;
      const found = findEvents(stored, digests.get(listener.topic), text, limit);
      events.push(...found.events);
      keyGaps.push(...found.keyGaps);
    }
    if (!events.some(({ id }) => id === storedEventId(text))) incomplete.push(...keyGaps);
    return { events, incomplete, reading };
  }
}

function isTaskOf({ agent, capability, handles }: FoundTask, event: FoundEvent): boolean {
  if (agent !== event.agent || capability !== event.capability || !handles) return false;
  return (handles.ids ?? [handles.id]).some((id) => id === event.id);
}

function isUnknown({ outcome }: FoundEvent): boolean {
  return outcome === "unknown";
}
