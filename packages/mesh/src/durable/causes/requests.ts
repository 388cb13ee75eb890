import type { Topics } from "../../messaging/topics/topics.ts";
import type { TaskRouter } from "../isolation/task-router.ts";
import { RequestRecords, type Listeners } from "./request-records.ts";
import type { RequestStart } from "./request-step.ts";
import { RequestTree } from "./request-tree.ts";
import { TopicSearch, type TopicMatches } from "./topic-search.ts";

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

  /** Reads the request of a task or event. `missing` grows while the details of steps are read. */
  async read(start: RequestStart, most: number, signal?: AbortSignal) {
    const records = this.#records();
    const focus = await new RequestTree(records, most).read(start, signal);
    return { focus, missing: records.missing };
  }
}
