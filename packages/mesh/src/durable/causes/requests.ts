import { MeshError, cascadeOf, isCascadeId, quote } from "@plexus/core";
import type { Topics } from "../../messaging/topics/topics.ts";
import type { TaskRouter } from "../isolation/task-router.ts";
import { RequestRecords, type Listeners } from "./request-records.ts";
import type { RequestStart } from "./request-step.ts";
import { RequestTree } from "./request-tree.ts";
import { TopicSearch, type TopicMatches } from "./topic-search.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";

/** Finds and reads requests, for `plexus why`. A request is an event and all that it has caused. */
export class Requests {
  readonly #records: () => RequestRecords;
  readonly #search: TopicSearch;

  constructor(topics: Topics, tasks: TaskRouter, listeners: Listeners) {
    this.#records = () => new RequestRecords(topics, tasks, listeners);
    this.#search = new TopicSearch(topics);
  }

  /** Finds the events that a text names, oldest first. It stops searching once it has found some. */
  async find(text: string, signal?: AbortSignal) {
    const names = await this.#records().topicNames();
    const [, topic = "", sequence] = /^(.+)#([1-9]\d{0,14})$/.exec(text) ?? [];
    if (names.includes(topic))
      return { events: [{ topic, sequence: Number(sequence), by: "id" }], incomplete: [] };
    const isEnough = (all: TopicMatches[]) =>
      all.some(({ events }) => events.length > 0) || signal?.aborted === true;
    const { found, incomplete } = await this.#search.find(names, text, isEnough);
    const events = [...found].flatMap(([name, search]) =>
      search.events.map((one) => ({ ...one, topic: name })),
    );
    return { events: events.toSorted((a, b) => a.storedAt - b.storedAt), incomplete };
  }

  /** The id of the cascade that a task or an event belongs to. A key names no event here. */
  async cascadeOf(text: string): Promise<string> {
    if (isCascadeId(text)) return text;
    const records = this.#records();
    const ofTask = await cascadeOfTask(records, text);
    if (ofTask) return ofTask;
    const { events, incomplete } = await this.find(text);
    const ids = new Set<string>();
    for (const { topic, sequence } of events.filter(({ by }) => by === "id")) {
      const event = await records.event(topic, sequence);
      if (event) ids.add(event.cascade);
    }
    const [id, other] = ids;
    if (other)
      throw new MeshError("INVALID_INPUT", `${quote(text)} may be ${id} or ${other}: name one.`);
    if (id) return id;
    const none = `${quote(text)} is no stored event, and no task that a listener has led to.`;
    throw new MeshError("NO_TASK", [none, ...records.missing, ...incomplete].join(" "));
  }

  /** Reads the request of a task or event. `missing` grows while the details of steps are read. */
  async read(start: RequestStart, most: number, signal?: AbortSignal) {
    const records = this.#records();
    const focus = await new RequestTree(records, most).read(start, signal);
    return { focus, missing: records.missing };
  }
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
