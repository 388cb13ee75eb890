import {
  BoundedMap,
  MeshError,
  oneAtATime,
  parameterPattern,
  subjectMatches,
  toMeshError,
  type Topic,
} from "@plexus/core";
import { givenEventId, storedEventId } from "../../base/event-task-id.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { EXTERNAL_HASH, KEY_HASH, causeOf, hashKey } from "../../messaging/topics/event-labels.ts";
import { readHeads, widened, type EventHead } from "../../messaging/topics/header-scan.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { eventSubject, generatedId, valuesInSubject } from "../../messaging/topics/read-stored.ts";
import type { Topics } from "../../messaging/topics/topics.ts";
import { MOST_ENTRIES } from "../tasks/search/stream-digest.ts";

/** The facts about a stored event that its subject and headers show. */
export interface EventMatch extends Omit<EventHead, "header"> {
  readonly eventId: string;
  /** How the text matches the event. A `cause` is the task that has published it. */
  readonly by: "id" | "key" | "cause";
  /** The hash of the key, if the subject does not have the key. */
  readonly keyHash: number | undefined;
}

/** The progress of the search for one text in one topic. */
export interface TopicMatches {
  readonly topic: Topic;
  readonly events: EventMatch[];
  /** The sequence of the topic's oldest event. */
  first: number;
  /** The range of sequences that has been searched, and the size of the next range before it. */
  low: number;
  high: number;
  span: number;
  /** The newest event without the hash of its key, such as one that another program has stored. */
  lastUnlabeled: number;
  read(first: number, last: number): Promise<void>;
  /** The newest sequence, up to this one, that may match. */
  latest(sequence: number): number;
}

const FIRST_SPAN = 500;
/** A key may also be the id of another key's event, so this many of the newest are all read. */
const NEWEST = 10_000;
const MAX_SEARCHES = 256;

/** Returns a topic's contract without its schema. Undefined if this role may not read its events. */
export async function readableTopic(topics: Topics, name: string): Promise<Topic | undefined> {
  const { services } = topics;
  const find = () => topics.find(name);
  const topic = await ifAllowed(services, `STREAM.INFO.${services.store.stream(name)}`, find);
  if (topic === undefined) return undefined;
  const { stream, subject } = services.store.source(topic);
  const probe = () => services.js.next(stream, subject, Number.MAX_SAFE_INTEGER).then(() => topic);
  return ifAllowed(services, `STREAM.MSG.GET.${stream}`, probe);
}

/**
 * Finds events by id or key in their headers, newest first. If a topic has the text in its subjects,
 * the broker selects among the older events. A search for the same text continues the last one.
 */
export class TopicSearch {
  readonly #topics: Topics;
  readonly #searches = new BoundedMap<string, TopicMatches>(MAX_SEARCHES);
  readonly #inTurn = oneAtATime();

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  /**
   * Reads the topics in turns until `isEnough`. A topic that cannot be read is only reported.
   * `reading` is true if another call would read more.
   * @param onlyIds true if the text is no key, so that a key which equals it cannot hide the event
   */
  async find(
    names: Iterable<string>,
    text: string,
    isEnough: (found: TopicMatches[]) => boolean,
    onlyIds = false,
  ) {
    const failures: MeshError[] = [];
    const found = new Map<string, TopicMatches>();
    const incomplete: string[] = [];
    const attempt = (name: string, read: () => Promise<unknown>) =>
      this.#inTurn(read).catch((error: unknown) => {
        found.delete(name);
        failures.push(toMeshError(error));
        incomplete.push(`Topic ${name} was not searched. ${toMeshError(error).message}`);
      });
    for (const name of names)
      await attempt(name, async () => found.set(name, await this.#catchUp(name, text, onlyIds)));
    const unfinished = () =>
      [...found.values()].filter((one) => one.low > one.first && one.events.length < MOST_ENTRIES);
    do {
      for (const one of unfinished()) await attempt(one.topic.name, () => readOlder(one));
    } while (unfinished().length > 0 && !isEnough([...found.values()]));
    for (const [name, { first, low, high }] of found) {
      if (low > first)
        incomplete.push(`Only the newest ${high - low + 1} events of ${name} were searched.`);
    }
    return { found, incomplete, failures, reading: unfinished().length > 0 };
  }

  async #catchUp(name: string, text: string, onlyIds: boolean): Promise<TopicMatches> {
    const { services } = this.#topics;
    const topic = await readableTopic(this.#topics, name);
    if (topic === undefined)
      throw new MeshError("UNAUTHORIZED", "This role needs it in subscribes.");
    const all = services.store.source(topic);
    const { created, state } = await services.js.info(all.stream);
    const own = onlyIds ? undefined : await this.#ownEvents(topic, text);
    const source = own?.source ?? all;
    // Up to this sequence, the broker selects the events by their subject.
    const border = own ? state.last_seq - (own.isSubject ? 0 : NEWEST) : 0;
    const history = services.js.history(source.stream);
    await history.checking;
    history.sawEnd(state);
    const isOfKey = (subject: string) =>
      own !== undefined && subjectMatches(source.subject, subject);
    const key = JSON.stringify([name, source, created, history.era, text, onlyIds]);
    const search: TopicMatches = this.#searches.getOrInsertComputed(key, () => ({
      topic,
      events: [],
      first: 1,
      low: state.last_seq + 1,
      high: state.last_seq,
      span: FIRST_SPAN,
      lastUnlabeled: 0,
      async read(first: number, last: number) {
        const older = await readHeads(services, source, first, Math.min(last, border));
        const newer = await readHeads(services, all, Math.max(first, border + 1), last);
        addMatches(search, text, onlyIds ? undefined : isOfKey, older.concat(newer));
      },
      latest: (sequence) => (own && sequence <= border ? Math.min(sequence, own.last) : sequence),
    }));
    search.first = Math.max(1, state.first_seq);
    while (search.high < state.last_seq) {
      const last = Math.min(state.last_seq, search.high + widened(Infinity));
      await search.read(search.high + 1, last);
      search.high = last;
    }
    return search;
  }

  async hasKey(name: string, text: string): Promise<boolean> {
    const topic = await readableTopic(this.#topics, name);
    return topic !== undefined && (await this.#ownEvents(topic, text)) !== undefined;
  }

  /** Finds the last event whose subject, or whose key in the subject, is the text. */
  async #ownEvents(topic: Topic, text: string) {
    const { js, store } = this.#topics.services;
    const { parameters } = topic;
    const lastWith = async (values: string[], isSubject: boolean) => {
      if (values.length !== parameters.length) return undefined;
      const where = Object.fromEntries(parameters.map((name, at) => [name, values[at]]));
      const source = ifReadable(() => store.source(topic, where));
      const last = source && (await js.last(source.stream, source.subject));
      return last && { source, isSubject, last: last.sequence };
    };
    const fitsTopic = parameters.length > 0 && subjectMatches(parameterPattern(topic), text);
    const ofSubject = fitsTopic ? await lastWith(valuesInSubject(topic, text), true) : undefined;
    return ofSubject ?? lastWith(parameters.length === 1 ? [text] : text.split("/"), false);
  }
}

async function readOlder(search: TopicMatches): Promise<void> {
  const last = search.latest(search.low - 1);
  const from = Math.max(search.first, last + 1 - search.span);
  await search.read(from, last);
  [search.low, search.span] = [from, widened(search.span)];
}

/** @param isOfKey undefined to match only ids */
function addMatches(
  search: TopicMatches,
  text: string,
  isOfKey: ((subject: string) => boolean) | undefined,
  heads: readonly EventHead[],
): void {
  const { topic } = search;
  const [id, hash] = [storedEventId(text), hashKey(text)];
  const idHash = String(hashKey(id));
  for (const head of heads) {
    const { sequence, subject, storedAt } = head;
    const eventId = givenEventId(head.header("Nats-Msg-Id")) ?? generatedId(topic, head);
    const keyHash = Number(head.header(KEY_HASH)) || undefined;
    const add = (by: EventMatch["by"]) =>
      search.events.push({ sequence, subject, storedAt, eventId, keyHash, by });
    if (keyHash === undefined) search.lastUnlabeled = Math.max(search.lastUnlabeled, sequence);
    if (eventId === id || head.header(EXTERNAL_HASH) === idHash) add("id");
    else if (isOfKey === undefined) continue;
    else if (isOfKey(subject) || keyHash === hash || eventSubject(topic, subject) === text)
      add("key");
    else if (causeOf(head)?.task === text) add("cause");
  }
}
