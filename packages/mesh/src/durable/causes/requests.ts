import {
  BoundedMap,
  MeshError,
  cascadeOf,
  eventOfCascade,
  isCascadeId,
  mapConcurrently,
  quote,
} from "@plexus/core";
import type { Topics } from "../../messaging/topics/topics.ts";
import type { TaskRouter } from "../tasks/isolation/task-router.ts";
import { RequestRecords, type Listeners, type StoredEvent } from "./request-records.ts";
import type { RequestStart, RequestStep } from "./request-step.ts";
import { RequestTree } from "./request-tree.ts";
import { TopicSearch, type TopicMatches } from "./topic-search.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";

const AT_ONCE = 16;
/** The most tasks and events that a stop reads in search of large groups. */
const MAX_NEAR = 50;
const MAX_CACHED = 2_000;

/** Finds and reads requests, for `plexus why`. A request is an event and all that it has caused. */
export class Requests {
  readonly #records: () => RequestRecords;
  readonly #search: TopicSearch;
  /** By the id of a task. The console repeats a search every few seconds. */
  readonly #cascades = new BoundedMap<string, string>(MAX_CACHED);

  constructor(topics: Topics, tasks: TaskRouter, listeners: Listeners) {
    this.#records = () => new RequestRecords(topics, tasks, listeners);
    this.#search = new TopicSearch(topics);
  }

  /** Finds the events that a text names, oldest first. It stops searching once it has found some. */
  async find(text: string, signal?: AbortSignal) {
    if (isCascadeId(text)) {
      const { topic, sequence } = eventOfCascade(text);
      const isKept = (await this.#records().event(topic, sequence))?.cascade === text;
      if (isKept) return { events: [{ topic, sequence, by: "id" }], incomplete: [] };
    }
    const names = await this.#records().topicNames();
    const { events, incomplete } = placeIn(names, text) ?? (await this.#scan(names, text, signal));
    return { events, incomplete };
  }

  /** True if a topic that this role may read has events with the text as the key in their subject. */
  async isInSubject(text: string): Promise<boolean> {
    const has = (name: string) => this.#search.hasKey(name, text).catch(() => false); // `find` reports it
    return (
      await mapConcurrently(
        await this.#records()
          .topicNames()
          .catch(() => []),
        AT_ONCE,
        has,
      )
    ).includes(true);
  }

  /**
   * The id of the cascade that a task or an event belongs to. A key names no event here.
   * @param topic if given, the text is only the id of an event of this topic
   */
  async cascadeOf(text: string, topic?: string, signal?: AbortSignal): Promise<string> {
    const records = this.#records();
    if (topic === undefined) {
      const known = isCascadeId(text) ? text : await cascadeOfTask(records, text);
      if (known) return known;
    }
    const names = topic === undefined ? await records.topicNames() : [topic];
    const place = topic === undefined ? placeIn(names, text) : undefined;
    const { events, incomplete, failures } = place ?? (await this.#scan(names, text, signal, true));
    const ids = new Set<string>();
    for (const one of events) {
      const event = await records.event(one.topic, one.sequence);
      if (event) ids.add(event.cascade);
    }
    const [id, other] = ids;
    if (other) {
      const hint = topic ? "" : " In a program, give stopCascade the option topic.";
      const choice = `${quote(text)} may be ${id} or ${other}: name one.${hint}`;
      throw new MeshError("INVALID_INPUT", choice);
    }
    if (id) return id;
    // A read that has failed does not show that the event is absent.
    const transient = [...failures, ...records.failures].find(({ retryable }) => retryable);
    if (transient) throw transient;
    if (topic && failures.some(({ code }) => code === "UNAUTHORIZED")) {
      const lack = `This role may not read topic ${topic}. Add to the role: subscribes: [${topic}]`;
      throw new MeshError("UNAUTHORIZED", lack);
    }
    const none = topic
      ? `Topic ${topic} has no event with the id ${quote(text)}.`
      : `${quote(text)} is no stored event, and no task that a listener has led to.`;
    throw new MeshError("NO_TASK", [none, ...records.missing, ...incomplete].join(" "));
  }

  async #scan(names: string[], text: string, signal: AbortSignal | undefined, onlyIds = false) {
    const isEnough = (all: TopicMatches[]) =>
      all.some(({ events }) => events.length > 0) || signal?.aborted === true;
    const { found, incomplete, failures } = await this.#search.find(names, text, isEnough, onlyIds);
    const events = [...found].flatMap(([name, search]) =>
      search.events.map((one) => ({ ...one, topic: name })),
    );
    return { events: events.toSorted((a, b) => a.storedAt - b.storedAt), incomplete, failures };
  }

  /** Reads the request of a task or event. `missing` grows while the details of steps are read. */
  async read(start: RequestStart, most: number, signal?: AbortSignal) {
    const records = this.#records();
    const focus = await new RequestTree(records, most).read(start, signal);
    return { focus, missing: records.missing };
  }

  /** Finds the groups near a cascade's first event that have sent something which no stop reaches. */
  async largeGroups(cascade: string): Promise<{ id: string; name: string }[]> {
    const records = this.#records();
    const { topic, sequence } = eventOfCascade(cascade);
    if ((await records.event(topic, sequence))?.cascade !== cascade) return [];
    const below = (step: RequestStep): { id: string; name: string }[] => {
      const { id, name, group, children } = step;
      const isLarge = id && group && children.some((one) => one.isBeyondStops);
      return isLarge ? [{ id, name }] : children.flatMap(below);
    };
    const first = await new RequestTree(records, MAX_NEAR).read({ topic, sequence });
    return first ? below(first) : [];
  }

  /**
   * Finds the first event behind each task or event, as `topic#sequence`. It has no `start` if it
   * cannot be read any more.
   */
  firstEvents(starts: readonly RequestStart[]) {
    const records = this.#records();
    const stored = new Map<string, Promise<StoredEvent | undefined>>();
    const ofTask = async (id: string) => {
      const cascade = this.#cascades.get(id) ?? (await cascadeOfTask(records, id));
      if (cascade) this.#cascades.set(id, cascade);
      return cascade;
    };
    return mapConcurrently(starts, AT_ONCE, async (one) => {
      const cascade =
        "task" in one
          ? await ofTask(one.task)
          : (await records.event(one.topic, one.sequence))?.cascade;
      if (cascade === undefined) return undefined;
      const { topic, sequence, storedAt } = eventOfCascade(cascade);
      const event = await stored.getOrInsertComputed(cascade, () => records.event(topic, sequence));
      const start = event?.cascade === cascade ? { topic, sequence } : undefined;
      return { name: `${topic}#${sequence}`, storedAt, start };
    });
  }
}

/** The result of a search for a text like `orders#17`, which names an event by its sequence. */
function placeIn(names: readonly string[], text: string) {
  const [, topic = "", sequence] = /^(.+)#([1-9]\d{0,14})$/.exec(text) ?? [];
  const events = [{ topic, sequence: Number(sequence), by: "id" }];
  return names.includes(topic) ? { events, incomplete: [], failures: [] } : undefined;
}

/** A result has no lineage, so an ended task leads on to its event or its parent. */
async function cascadeOfTask(records: RequestRecords, first: string): Promise<string | undefined> {
  const ids = new Set([first]);
  for (const id of ids) {
    const task = await records.task(id, undefined);
    if (task === undefined) break;
    const own = task.isResult ? undefined : cascadeOf(readEnvelope(task.message.data).lineage);
    if (own) return own.id;
    const { agent, capability, handles } = task.status;
    const event = handles && (await records.handledBy(`${agent}.${capability}`, handles));
    if (event) return event.cascade;
    if (task.parent) ids.add(task.parent);
  }
  return undefined;
}
