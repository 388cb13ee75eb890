import type { ConsumerInfo, StreamInfo } from "@nats-io/jetstream";
import { MeshError, type OutsideTopic, type Subjects } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import type { ListOptions } from "../streams/stream-list.ts";
import { Streams } from "../streams/streams.ts";
import { expiresAfterMs, limitsOf } from "./topic-limits.ts";
import { placeOf } from "./topic-place.ts";
import { PARTITIONS, TOPIC, type TopicStore } from "./topic-store.ts";

/** A gateway looks up in this topic who owns a task, long after the event was stored. */
export const GATEWAY_TASKS = "gateway-tasks.{owner}.{id}";

/** A durable topic as the broker describes it. For a topic over an existing stream, the figures are those of that whole stream. */
export interface TopicInfo extends OutsideTopic {
  readonly topic: string;
  readonly partitions: number;
  /** The number of stored events, and their size in bytes. */
  readonly events: number;
  readonly bytes: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** When the oldest and the newest event were stored, in milliseconds since the epoch. Undefined if the topic is empty. */
  readonly firstAt: number | undefined;
  readonly lastAt: number | undefined;
  /** How long a handled event stays. */
  readonly keepMs: number;
  /** The age at which the broker deletes events that are not handled, if there is one. */
  readonly deleteUnhandledAfterMs: number | undefined;
  readonly maxBytes: number | undefined;
  readonly dedupeMs: number;
  /** The number of consumers, of both named subscriptions and running replays. */
  readonly consumers: number;
}

/** The progress of a named subscription or of a listening capability. */
export interface TopicLag {
  readonly topic: string;
  /** The subscription's name. A listening capability has the name `agent.capability`. */
  readonly subscription: string;
  /** The agent of a listening capability. */
  readonly agent?: string;
  /** The named subscription whose position a listening capability has taken over. */
  readonly replaces?: string;
  /** The listening capability that has taken over this subscription, which then has no runnable, oldest or expired events. */
  readonly replacedBy?: string;
  /** Events that are running or could run now: at most one for each key, or for each partition of a named subscription. */
  readonly runnable: number;
  /** The age of the oldest event that has not been handled, or 0 if there is none. */
  readonly oldestMs: number;
  /** For a listener, `oldestMs` without the keys that sleep or wait for a person. A key that has done so counts from its wake-up. */
  readonly stalledMs?: number;
  /** Events that the topic deleted before they were handled. */
  readonly expired: number;
  /** Events of a listening capability that an operator or a debounce has skipped before they had a task. */
  readonly skipped?: number;
  readonly paused: boolean;
  readonly partitions: number;
  /** Events that were not delivered yet. */
  readonly pending: number;
  /** Events being handled, or waiting to be delivered again. */
  readonly ackPending: number;
  /** How many of the `ackPending` events have been delivered more than once. */
  readonly redelivered: number;
  /** Events that were skipped after failing too often. Each is counted for as long as the topic keeps events. */
  readonly givenUp: number;
  /** When an event was last delivered or acknowledged: milliseconds since the epoch. */
  readonly lastActive: number | undefined;
}

const API_TIMEOUT_MS = 6_000; // a cluster waits 4 s for a lost node's answer
const NS_PER_MS = 1_000_000;

/** Queries the broker about durable topics and their subscriptions. */
export class TopicStatus {
  readonly #link: Link;
  readonly #streams: Streams;
  readonly #subjects: Subjects;
  readonly #store: TopicStore;

  constructor(link: Link, subjects: Subjects, store: TopicStore) {
    this.#link = link;
    this.#streams = new Streams(link, API_TIMEOUT_MS);
    this.#subjects = subjects;
    this.#store = store;
  }

  /** The durable topics of the mesh, by name. */
  async topics(options?: ListOptions): Promise<TopicInfo[]> {
    this.#assertBroker();
    const found = await this.#streams.list(this.#subjects.skipped("*", "*"), options);
    const own = found.filter(
      ({ config }) => config.name === this.#store.stream(topicOf(config) ?? ""),
    );
    const topics = await Promise.all(own.map(({ config }) => this.topic(topicOf(config)!)));
    return topics.toSorted((a, b) => (a.topic < b.topic ? -1 : 1));
  }

  /** One durable topic. Throws `NO_TOPIC`. */
  async topic(name: string): Promise<TopicInfo> {
    const own = await this.#info(name);
    const place = placeOf(own.config);
    const existing =
      place.stream === undefined ? undefined : await this.#streams.info(place.stream);
    return { ...describeTopic(existing ?? own), topic: name, ...place };
  }

  /** The stream that holds a topic's events and, read after it, the topic's consumers. Throws `NO_TOPIC`. */
  async consumers(topic: string): Promise<[StreamInfo, ConsumerInfo[]]> {
    const own = await this.#info(topic);
    const { stream = own.config.name } = placeOf(own.config);
    const info = stream === own.config.name ? own : await this.#streams.info(stream);
    if (!info) return [own, []]; // its owner has deleted it
    info.state.subjects = own.state.subjects ?? {}; // given-up events are always noted in the topic's own stream
    const prefix = this.#store.consumerPrefix(topic, stream);
    const isPartition = (name: string) => name.startsWith(prefix) && /\+p\d+$/.test(name);
    const all = await this.#streams.consumers(stream, isPartition);
    return [info, all.filter(({ name }) => name.startsWith(prefix))];
  }

  async #info(topic: string): Promise<StreamInfo> {
    this.#assertBroker();
    // The name becomes part of a subject, in which a space or a line break would corrupt the request.
    const info =
      /^[\w.{}$-]{1,255}$/.test(topic) &&
      (await this.#streams.info(this.#store.stream(topic), this.#store.skipped(topic, "*")));
    if (info) return info;
    throw new MeshError(
      "NO_TOPIC",
      `There is no durable topic ${topic} in mesh ${this.#subjects.mesh}.`,
    );
  }

  /** Fails at once without a connection, because a request would only time out. */
  #assertBroker(): void {
    if (!this.#link.connected) throw new MeshError("NOT_CONNECTED", "There is no broker to ask.");
    this.#streams.assertJetStream();
  }
}

function topicOf({ metadata }: { metadata?: Record<string, string> }): string | undefined {
  return metadata?.[TOPIC];
}

function describeTopic({ config, state }: StreamInfo): TopicInfo {
  const skipped = Object.values(state.subjects ?? {}).reduce((sum, count) => sum + count, 0);
  const events = state.messages - skipped;
  return {
    topic: topicOf(config) ?? "",
    partitions: Number(config.metadata?.[PARTITIONS] ?? 1),
    events,
    bytes: state.bytes,
    firstSequence: state.first_seq,
    lastSequence: state.last_seq,
    firstAt: events > 0 ? Date.parse(state.first_ts) : undefined,
    lastAt: events > 0 ? Date.parse(state.last_ts) : undefined,
    keepMs: limitsOf(config).keepMs,
    deleteUnhandledAfterMs: expiresAfterMs(config),
    maxBytes: config.max_bytes > 0 ? config.max_bytes : undefined,
    dedupeMs: config.duplicate_window / NS_PER_MS,
    consumers: state.consumer_count,
  };
}
