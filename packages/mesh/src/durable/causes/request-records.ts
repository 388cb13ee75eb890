import { MeshError, isMeshError, needing, subjectMatches, type Topic } from "@plexus/core";
import { ifReadable, ignoring } from "../../base/expected-errors.ts";
import { KEY_HASH, causeOf, type Cause } from "../../messaging/topics/event-labels.ts";
import {
  headsBackward,
  readHeads,
  type EventHead,
  type EventSource,
} from "../../messaging/topics/header-scan.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { keyInSubject, readStored } from "../../messaging/topics/read-stored.ts";
import type { Topics } from "../../messaging/topics/topics.ts";
import type { Published } from "../../runtime/sends/task-ledger.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { TaskRouter } from "../tasks/isolation/task-router.ts";
import { idOf } from "../listeners/event-reader.ts";
import { PositionLog } from "../listeners/position-log.ts";
import { hashKey } from "../listeners/position.ts";
import type { StoredSubscription } from "../listeners/status.ts";
import { positionSubject } from "../listeners/subscription.ts";
import { cascadeIdOf } from "../listeners/task-lineage.ts";
import { expensesId, readExpense } from "../tasks/flow/expenses.ts";
import { storedEffects } from "../tasks/search/task-causes.ts";
import type { FoundEvent } from "../tasks/search/task-index.ts";
import { findEvents } from "./find-events.ts";
import { readTask, shardsOf, type StoredTask } from "./stored-task.ts";
import { endedGroupOf, taskIdsOf, type Place } from "./task-ids.ts";
import { readableTopic } from "./topic-search.ts";

export type Listener = Record<"agent" | "capability" | "topic", string>;

/** Lists the listeners, and reads their positions. */
export interface Listeners {
  list(topic: string): Promise<Listener[]>;
  read(topic: string, name: string): Promise<StoredSubscription>;
}

export type StoredEvent = NonNullable<Awaited<ReturnType<RequestRecords["event"]>>>;

const SKEW_MS = 60_000; // how far the clock of a host may be ahead of the broker's
const MAX_SCANNED = 100_000;
const BATCH_SPAN = 16;
/** The most events of a topic that are read to find those of a command or of a group. */
const NEARBY = 1_000;
const MAX_SEARCHES = 20;

/** Reads the records of one request. It notes in `missing` what it cannot read, and continues. */
export class RequestRecords {
  readonly missing = new Set<string>();
  /** The errors of the reads that have failed. */
  readonly failures: MeshError[] = [];
  readonly #topics: Topics;
  readonly #tasks: TaskRouter;
  readonly #listeners: Listeners;
  readonly #cache = new Map<string, Promise<unknown>>();
  #searches = 0;
  #needsWholeInbox = false;
  /** The topics and agents that could not be read. */
  readonly unreadable = new Set<string>();

  constructor(topics: Topics, tasks: TaskRouter, listeners: Listeners) {
    this.#topics = topics;
    this.#tasks = tasks;
    this.#listeners = listeners;
  }

  /** The stored listeners, and the hosted ones whose streams this role may not see. */
  listeners(): Promise<Listener[]> {
    return this.#once("listeners", async () => {
      const { directory } = this.#topics.services.runtime;
      const hosted = [...directory.peers()].flatMap(({ info: { agent, listens = {} } }) =>
        Object.entries(listens).map(([capability, { topic }]) => ({ agent, capability, topic })),
      );
      const all = [...(await this.#listeners.list("*")), ...hosted];
      return [...new Map(all.map((one) => [JSON.stringify(one), one])).values()];
    });
  }

  topicNames(): Promise<string[]> {
    return this.#once("topics", async () => {
      const listed = await ifAllowed(this.#topics.services, "STREAM.LIST", () =>
        this.#topics.list({ skipSilent: true }),
      );
      return [...new Set([...(await this.listeners()), ...(listed ?? [])].map((one) => one.topic))];
    });
  }

  /** @param agent undefined if it is not known */
  task(id: string, agent: string | undefined): Promise<StoredTask | undefined> {
    return this.#ofAgent(agent ?? "another agent", async () => {
      if (agent) return readTask(this.#tasks.services(agent), id);
      const found = await this.#tasks.inAllStreams(async (one) => [await readTask(one, id)]);
      return found.find(Boolean);
    });
  }

  async event(name: string, sequence: number) {
    const source = await this.#source(name);
    if (source === undefined) return undefined;
    const { topic, stream, subject } = source;
    const read = () => this.#topics.services.js.next(stream, subject, sequence);
    const message = await this.read(`Topic ${name}`, read, name);
    if (message?.sequence !== sequence) return undefined;
    const envelope = ifReadable(() => readStored(topic, message));
    const keyHash = Number(message.header(KEY_HASH)) || undefined;
    const cascade = cascadeIdOf(name, { message, envelope });
    return { ...message, topic, envelope, cascade, keyHash, eventId: idOf(message, envelope) };
  }

  /** The event that a task of `agent.capability` has handled. The listener may be gone by now. */
  async handledBy(name: string, { sequence, storedAt }: Place): Promise<StoredEvent | undefined> {
    const own = (await this.listeners()).filter((one) => `${one.agent}.${one.capability}` === name);
    const names = own.length > 0 ? own.map((one) => one.topic) : await this.topicNames();
    for (const topic of names) {
      const event = await this.event(topic, sequence);
      if (event?.storedAt === storedAt) return event;
    }
    if (!names.some((one) => this.unreadable.has(one)))
      this.missing.add(`The event of a task of ${name} has expired, so its causes are unknown.`);
    return undefined;
  }

  /** The events that a task has published on a topic, oldest first. */
  async publishedBy(task: string, [name, count, last, since]: Published, most: number) {
    const { services } = this.#topics;
    const source = await this.#source(name);
    if (source === undefined) return [];
    const newest = await this.event(name, last);
    if (count === 1 && newest && causeOf(newest)?.task === task) return [newest];
    const range = { first: Math.max(1, last - MAX_SCANNED), last, span: count + BATCH_SPAN };
    const sequences: number[] = [];
    await this.read(`Topic ${name}`, async () => {
      for await (const heads of headsBackward(services, source, range)) {
        for (const head of heads) if (causeOf(head)?.task === task) sequences.push(head.sequence);
        if (sequences.length >= count || heads.some((one) => one.storedAt < since - SKEW_MS)) break;
      }
    });
    if (sequences.length < count)
      this.missing.add(
        `Events of ${name} have expired, or were dropped as copies of earlier ones.`,
      );
    return this.#events(name, sequences.toReversed().slice(0, most));
  }

  /** Searches all topics, shortly after a time, for events that no ledger lists. */
  async publishedAfter(time: number, isWanted: (cause: Cause) => boolean): Promise<StoredEvent[]> {
    if (this.#searches++ >= MAX_SEARCHES) return [];
    const isOwn = (head: EventHead) => {
      const cause = causeOf(head);
      return cause !== undefined && isWanted(cause);
    };
    const found = await Array.fromAsync(await this.topicNames(), async (name) => {
      const source = await this.#source(name);
      const since = () =>
        this.#topics.services.js.since(source!.stream, source!.subject, new Date(time));
      const first = source && (await this.read(`Topic ${name}`, since));
      return first ? this.nearby(name, first.sequence, isOwn) : [];
    });
    return found.flat();
  }

  /** The wanted events among those that follow a sequence closely. */
  async nearby(name: string, from: number, isWanted: (head: EventHead) => boolean) {
    const source = await this.#source(name);
    const read = () => readHeads(this.#topics.services, source!, from, from + NEARBY);
    const heads = (await this.read(`Topic ${name}`, read)) ?? [];
    return this.#events(
      name,
      heads.filter(isWanted).map(({ sequence }) => sequence),
    );
  }

  /** A listener's tasks for an event, or else the reason why it has none. */
  handling(listener: Listener, event: StoredEvent) {
    const { agent, capability, topic } = listener;
    const name = `${agent}.${capability}`;
    const tasks = this.#tasks.services(agent);
    const whole = () => this.#once(`log ${name} ${topic}`, () => this.#listeners.read(topic, name));
    const read = async (ids: string[]) =>
      (await Promise.all(ids.map((id) => readTask(tasks, id)))).filter((one) => one !== undefined);
    return this.#ofAgent(agent, async (): Promise<StoredTask[] | FoundEvent> => {
      const naming = await this.#once(`naming ${name} ${topic}`, async () => {
        const log = new PositionLog(tasks, positionSubject(tasks, agent, capability, topic));
        return (await log.naming()) ?? (await whole()).position.progress;
      });
      const own = await read(taskIdsOf(name, naming, event));
      if (own.length > 0 || !subjectMatches(naming.subject, event.subject)) return own;
      // A position may be large, so it is asked first only if it has been read anyway.
      const known = this.#cache.has(`log ${name} ${topic}`) && outcomeOf(await whole(), event);
      if (known && known.outcome !== "unknown") return known;
      const reader = { ...listener, tasks, topics: this.#topics.services };
      const groups = await read(await endedGroupOf(reader, naming, event));
      if (groups.length > 0) return groups;
      const stored = await whole();
      const key = event.keyHash ?? hashKey(keyInSubject(event.topic, event.subject));
      const open = await read([stored.position.keys.get(key)?.task?.id ?? []].flat());
      if (open[0]?.status.handles?.ids?.includes(event.eventId)) return open;
      return outcomeOf(stored, event) ?? [];
    });
  }

  /** Gives up after the first task whose shards are unknown, because the whole inbox is then read anyway. */
  shards(task: StoredTask): Promise<readonly string[] | undefined> {
    return this.#once(`shards ${task.status.id}`, async () => {
      if (this.#needsWholeInbox) return undefined;
      const shards = await shardsOf(task).catch(ignoring("UNAUTHORIZED"));
      this.#needsWholeInbox ||= shards === undefined;
      return shards;
    });
  }

  /** The model calls of a cascade that are recorded apart from the ledgers of its tasks. */
  async expenses(cascade: string) {
    const read = () =>
      this.#tasks.inAllStreams(
        async (one) =>
          (await noneWithoutStream(storedEffects(one, expensesId(cascade), Infinity))) ?? [],
      );
    const stored = (await this.read("The cost of model calls outside tasks", read)) ?? [];
    return stored.flatMap(({ data }) => readExpense(data) ?? []);
  }

  /** The model calls that name a task as their payer. */
  async expensesOf({ services, status: { id, agent } }: StoredTask) {
    const read = () => noneWithoutStream(storedEffects(services, expensesId(id), Infinity));
    const stored = (await this.read(`The effects of ${agent}`, read)) ?? [];
    return stored.flatMap(({ data }) => readExpense(data) ?? []);
  }

  /** True if the sweep may have deleted the expenses that a task has caused at this time. */
  async hasSwept({ services: { store }, status: { agent } }: StoredTask, at: number) {
    const read = () => this.read(`The results of ${agent}`, () => store.expiredUntil());
    return at <= ((await this.#once(`age ${store.results}`, read)) ?? 0);
  }

  /** The names of the subscriptions that select an event's subject. */
  async subscriptions({ topic: { name }, subject }: StoredEvent): Promise<string[]> {
    const what = `The subscriptions of ${name}`;
    const all = await this.#once(what, () =>
      this.read(what, () => this.#topics.named.filters(name)),
    );
    return (all ?? []).flatMap((one) =>
      one.filters.some((filter) => subjectMatches(filter, subject)) ? one.name : [],
    );
  }

  /** @param name the topic or agent that is not asked again if the broker refuses */
  async read<T>(what: string, read: () => Promise<T>, name = what): Promise<T | undefined> {
    if (this.unreadable.has(name)) return undefined;
    try {
      return await read();
    } catch (error) {
      if (!isMeshError(error) || !this.#topics.services.runtime.link.connected) throw error;
      if (error.code === "UNAUTHORIZED") this.unreadable.add(name);
      this.failures.push(error);
      this.missing.add(`${what} cannot be read: ${error.message}`);
      return undefined;
    }
  }

  #ofAgent<T>(agent: string, read: () => Promise<T>): Promise<T | undefined> {
    const refused = needing({ right: "reads", kind: "agent", name: agent }, "read them");
    return this.read(`The tasks of ${agent}`, () => read().catch(refused), `agent ${agent}`);
  }

  async #events(name: string, sequences: number[]): Promise<StoredEvent[]> {
    const events = await Array.fromAsync(sequences, (sequence) => this.event(name, sequence));
    return events.filter((one) => one !== undefined);
  }

  #source(name: string): Promise<(EventSource & { topic: Topic }) | undefined> {
    const read = async () => {
      const topic = await readableTopic(this.#topics, name);
      if (topic) return { topic, ...this.#topics.services.store.source(topic) };
      throw new MeshError("UNAUTHORIZED", "This role needs it in subscribes.");
    };
    return this.#once(`topic ${name}`, () => this.read(`Topic ${name}`, read, name));
  }

  #once<T>(key: string, read: () => Promise<T>): Promise<T> {
    return this.#cache.getOrInsertComputed(key, read) as Promise<T>;
  }
}

/** The state of an event in a position. Undefined if its listener does not take the event. */
function outcomeOf(stored: StoredSubscription, event: StoredEvent): FoundEvent | undefined {
  if (stored.log.copyOf !== undefined) return undefined;
  const events = [{ ...event, by: "id" as const }];
  const search = { topic: event.topic, events, first: 1, lastUnlabeled: 0 };
  return findEvents(stored, search, "").events.find(({ sequence }) => sequence === event.sequence);
}
