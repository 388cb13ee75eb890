import { toMs } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { ignoring } from "../base/expected-errors.ts";
import { LEFT_OUT, findEvents } from "../durable/causes/find-events.ts";
import { TopicSearch } from "../durable/causes/topic-search.ts";
import { withinLimits } from "../durable/tasks/search/capability-limits.ts";
import type { FoundTask } from "../durable/tasks/search/task-digest.ts";
import { matcherOf } from "../durable/tasks/search/task-filter.ts";
import {
  canceledSearch,
  type FoundEvent,
  type FoundTasks,
  type TaskQuery,
} from "../durable/tasks/search/task-index.ts";
import type { Session } from "../session.ts";
import { ListenerControl } from "./listeners.ts";

const MAX_EVENTS = 10_000;
const READ_MS = 60_000; // how long a search without `within` reads topics

/** Searches tasks together with the events of listeners that have no task. */
export class EventSearch {
  readonly #session: Session;
  readonly #topics: TopicSearch;

  constructor(session: Session) {
    this.#session = session;
    this.#topics = new TopicSearch(session.topics);
  }

  async search(query: TaskQuery, text: string): Promise<FoundTasks> {
    const { tasks } = this.#session;
    const limit = Math.min(query.limit ?? 100, MAX_EVENTS);
    matcherOf(query); // refuses an invalid filter before any topic is read
    // Read the tasks last, so that an event that gets its task meanwhile is not missed.
    const { events, incomplete, reading } = await this.#events(query, text);
    const found = await tasks.search(query);
    const isPaged = found.total > found.tasks.length && events.some(isUnknown);
    const all = isPaged ? await tasks.search({ ...query, offset: 0, limit: Infinity }) : found;
    const handled = new Set(all.tasks.flatMap(eventsOf));
    const stopped = new Set(all.tasks.flatMap(stoppedEventsOf));
    const left = events.flatMap((one): FoundEvent[] => {
      if (!isUnknown(one)) return [one];
      const name = `${one.agent}.${one.capability} ${one.id}`;
      if (stopped.has(name)) return [{ ...one, outcome: "skipped", reason: LEFT_OUT }];
      return all.reading || handled.has(name) ? [] : [one];
    });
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

  async #events({ agent, capability, within, signal }: TaskQuery, text: string) {
    const untilMs = nowMs() + toMs(within ?? READ_MS);
    const control = new ListenerControl(this.#session);
    const isAllowed = withinLimits(this.#session.topics.services.runtime);
    const listeners = (await control.list("*", agent, capability)).filter(isAllowed);
    const topics = new Set(listeners.map(({ topic }) => topic));
    const isEnough = () => nowMs() >= untilMs || signal?.aborted === true;
    const {
      found: searches,
      incomplete,
      reading,
    } = await this.#topics.find(topics, text, isEnough);
    const isId = [...searches.values()].some((one) => one.events.some(({ by }) => by === "id"));
    let events: FoundEvent[] = [];
    const keyGaps: string[] = [];
    for (const listener of listeners) {
      if (signal?.aborted) throw canceledSearch(signal);
      const name = `${listener.agent}.${listener.capability}`;
      const stored = await control.read(listener.topic, name).catch(ignoring("NO_SUBSCRIPTION"));
      if (stored === undefined || stored.log.copyOf !== undefined) continue;
      const found = findEvents(stored, searches.get(listener.topic), text);
      events = events.concat(found.events);
      keyGaps.push(...found.keyGaps);
    }
    if (!isId) incomplete.push(...keyGaps);
    return { events, incomplete, reading };
  }
}

function eventsOf({ agent, capability, handles }: FoundTask): string[] {
  return (handles?.ids ?? [handles?.id]).map((id) => `${agent}.${capability} ${id}`);
}

function stoppedEventsOf(task: FoundTask): string[] {
  const stopped = task.handles?.stopped;
  return stopped ? eventsOf(task).filter((_, at) => stopped.includes(at)) : [];
}

function isUnknown({ outcome }: FoundEvent): boolean {
  return outcome === "unknown";
}
