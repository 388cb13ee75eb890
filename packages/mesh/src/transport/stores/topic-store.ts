import { randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import {
  AckPolicy,
  RetentionPolicy,
  type ConsumerConfig,
  type ConsumerInfo,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import {
  MeshError,
  brokerSubject,
  isMeshError,
  parameterPattern,
  partitionSubject,
  statedLimits,
  topicPattern,
  type ResolvedDurableTopic,
  type Subjects,
  type Topic,
} from "@plexus/core";
import type { Link } from "../connection/link.ts";
import type { ConsumerAddress } from "../pulling/pull-requests.ts";
import { streamProblems, takesAll, type Concern } from "../streams/existing-stream.ts";
import { restoresIn } from "../jetstream/restore-mark.ts";
import { tryUpdate } from "../streams/streams.ts";
import { CursorStore, NS_PER_MS, type From } from "./cursor-store.ts";
import {
  limitsOf,
  migrationOf,
  retainedMs,
  settingsFor,
  wantedLimits,
  type TopicLimits,
} from "./topic-limits.ts";
import {
  aboutStream,
  assertPlace,
  existingStream,
  overlapError,
  placeMetadata,
  placeOf,
} from "./topic-place.ts";

const OVERLAP = 10_065;
/** The metadata key for the topic's name, on its stream and its consumers. */
export const TOPIC = "plexus-topic";
/** The stream metadata key for the topic's number of partitions. */
export const PARTITIONS = "plexus-partitions";
/** The consumer metadata key for the name of a subscription. */
export const SUBSCRIPTION = "plexus-subscription";
/** The consumer metadata key for a value that is new after each rewind. Recorded effects count only within one epoch. */
export const EPOCH = "plexus-epoch";
const MAX_WAITING = 8_192; // in effect, the most members that a subscription can have

/** The consumer of one partition of a named subscription. */
interface PartitionConsumer extends ConsumerAddress {
  readonly epoch: string | undefined;
  readonly restoredUpTo: number;
  /** The sequence up to which the subscription needs no event any more. */
  readonly doneUpTo: number;
  /** True if the subscription did not exist before this call. */
  readonly isNew: boolean;
}

/** The file-backed streams of durable topics, one per topic, and the consumers of named subscriptions. */
export class TopicStore extends CursorStore {
  readonly #link: Link;
  readonly #subjects: Subjects;
  readonly #opened = new Map<string, Promise<void>>();
  /** The first contract of each topic that this process has used. */
  readonly #used = new Map<string, Topic>();
  /** The settings of the stream that holds each open topic's events. */
  readonly #configs = new Map<string, StreamConfig>();
  readonly #warned = new Set<string>();
  readonly #warn: (text: string) => void;
  readonly #streamsOn: (subject: string) => Promise<string[]>;
  readonly #onOpen: (stream: string, limits: TopicLimits) => void;

  /**
   * @param streamsOn names the streams that take a subject, as far as this user may know them
   * @param onOpen gets the stream of each opened topic that stores its own events
   */
  constructor(
    link: Link,
    subjects: Subjects,
    warn: (text: string) => void = () => undefined,
    streamsOn: (subject: string) => Promise<string[]> = async () => [],
    onOpen: (stream: string, limits: TopicLimits) => void = () => undefined,
  ) {
    super(link);
    this.#link = link;
    this.#streamsOn = streamsOn;
    this.#onOpen = onOpen;
    this.#warn = warn;
    this.#subjects = subjects;
  }

  /** The mesh's own stream of a topic. If the topic lies over an existing stream, it holds only the records of subscriptions. */
  stream(topic: string): string {
    return `${this.#subjects.mesh}-evt-${oneToken(topic)}`;
  }

  /** The stream that holds a topic's events, and the subject filter for those of all partitions that match `where`. */
  source(
    topic: Topic,
    where?: Readonly<Record<string, string | number | undefined>>,
  ): { stream: string; subject: string } {
    return {
      stream: topic.stream ?? this.stream(topic.name),
      subject: brokerSubject(this.#subjects.mesh, topic, topicPattern(topic, where)),
    };
  }

  /** The name prefix of a topic's consumers. Other topics, meshes and programs may have consumers on an existing stream. */
  consumerPrefix(topic: string, stream: string): string {
    const own = this.stream(topic);
    return stream === own ? "" : `${own}~`;
  }

  consumerName(topic: Topic, subscription: string, partition: number): string {
    const prefix = this.consumerPrefix(topic.name, this.source(topic).stream);
    return `${prefix}${subscription}+p${partition}`;
  }

  /** The subject that records the events that a subscription has given up. */
  skipped(topic: string, subscription: string): string {
    return this.#subjects.skipped(oneToken(topic), subscription);
  }

  /** Makes sure that the topic's stream exists. Throws `INVALID_CONTRACT` if it is there with other partitions. */
  async open(topic: Topic): Promise<void> {
    const { name } = topic;
    this.assertPartitions(topic);
    let opened = this.#opened.get(name);
    if (opened === undefined) {
      opened = this.#open(topic, requireDurable(topic));
      this.#opened.set(name, opened);
      opened.catch((error: unknown) => {
        this.forget(name);
        if (isMeshError(error, "INVALID_CONTRACT")) this.#used.delete(name);
      });
    }
    return opened;
  }

  /** Throws `INVALID_CONTRACT` if this process has used the topic with other partitions, or another subject or stream. */
  assertPartitions(topic: Topic): void {
    const { name } = topic;
    const used = this.#used.get(name);
    if (used === topic) return;
    const { partitions } = requireDurable(topic);
    if (used === undefined) return void this.#used.set(name, topic);
    const known = used.durable!.partitions;
    if (known !== partitions) throw otherPartitions(name, known, partitions);
    assertPlace(topic, used);
  }

  /** How long the broker remembers the ids of a topic's events: less than was declared, if the server has a limit. */
  dedupeMs(topic: Topic): number {
    const windowNs = this.#configs.get(topic.name)?.duplicate_window;
    return windowNs ? windowNs / NS_PER_MS : (topic.durable?.dedupeMs ?? Infinity);
  }

  /** The size limit of an open topic's stream for one message with its headers. */
  maxMessageBytes(topic: Topic): number {
    const limit = this.#configs.get(topic.name)?.max_msg_size ?? -1;
    return limit > 0 ? limit : Infinity;
  }

  /** False if an open topic's stream has no duplicate window. */
  remembersIds(topic: Topic): boolean {
    return Boolean(this.#configs.get(topic.name)?.duplicate_window);
  }

  /** Warns once of each setting of an open topic's existing stream that puts events at risk. */
  warnOfSettings(topic: Topic, concern: Concern, pattern: string, takers: string[] = []): void {
    if (topic.stream === undefined) return;
    const config = this.#configs.get(topic.name)!;
    for (const problem of streamProblems(concern, { config, pattern, takers })) {
      const text = aboutStream(topic, problem);
      if (!this.#warned.has(text)) this.#warn(text);
      this.#warned.add(text);
    }
  }

  /** Whether to use ordered writes. A single-replica stream stages each atomic batch in separate files, which takes milliseconds. */
  prefersOrdered(topic: Topic, areSlow: boolean): boolean {
    const config = this.#configs.get(topic.name);
    if (areSlow && config?.allow_atomic) return false;
    return config?.allow_batched === true && config.num_replicas === 1;
  }

  /** Throws `INVALID_CONTRACT` if an open topic's stream confirms no write. */
  assertWritable({ name, stream }: Topic): void {
    if (!this.#configs.get(name)?.no_ack) return;
    const text = `Topic ${name} can only be read: stream ${stream} has no_ack, and confirms no event.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }

  /** Makes the next `open()` check this topic's stream, or all streams, again, because the broker may have lost them. */
  forget(topic?: string): void {
    if (topic === undefined) this.#opened.clear();
    else this.#opened.delete(topic);
  }

  /**
   * Creates the consumers of a named subscription, one per partition, unless they exist. The first consumer fixes the start position, and
   * any process that creates the others, later or concurrently, copies the position from it.
   */
  async subscription(
    topic: Topic,
    name: string,
    from: From,
    where: Readonly<Record<string, string | number | undefined>>,
    ackWaitMs: number,
  ): Promise<PartitionConsumer[]> {
    const { stream, subject } = this.source(topic, where);
    this.warnOfSettings(topic, "subscription", subject);
    const { partitions } = requireDurable(topic);
    const pattern = parameterPattern(topic, where);
    const make = async (
      i: number,
      start: Partial<ConsumerConfig>,
      epoch?: string,
    ): Promise<ConsumerInfo> => {
      const config = {
        durable_name: this.consumerName(topic, name, i),
        filter_subject: brokerSubject(
          this.#subjects.mesh,
          topic,
          partitionSubject(topic, pattern, i),
        ),
        ack_policy: AckPolicy.Explicit,
        ack_wait: ackWaitMs * NS_PER_MS,
        max_deliver: -1, // subscribers count deliveries themselves, so that they can report giving up
        max_ack_pending: 1, // one event at a time, which keeps the order across members
        max_waiting: MAX_WAITING,
        metadata: { [TOPIC]: topic.name, [SUBSCRIPTION]: name, ...(epoch && { [EPOCH]: epoch }) },
        ...start,
      };
      const made =
        (await this.streams.addConsumer(stream, config)) ??
        (await this.streams.updateConsumer(stream, config.durable_name, {
          ack_wait: config.ack_wait,
        }));
      if (made.config.filter_subject === config.filter_subject) return made;
      throw new MeshError(
        "INVALID_CONTRACT",
        `Subscription ${name} to topic ${topic.name} exists with another "where".`,
      );
    };
    // A subscription that is removed and created again must not find the effects of the removed one.
    const newEpoch = randomUUID();
    const first = await make(0, await this.start(stream, from), newEpoch);
    const { deliver_policy, opt_start_seq, opt_start_time } = first.config;
    const start = {
      deliver_policy,
      ...(opt_start_seq === undefined ? {} : { opt_start_seq }),
      ...(opt_start_time === undefined ? {} : { opt_start_time }),
    };
    const others = Array.from({ length: partitions - 1 }, (_, i) =>
      make(i + 1, start, first.config.metadata?.[EPOCH]),
    );
    const all = [first, ...(await Promise.all(others))];
    return all.map((info) => ({
      stream,
      consumer: info.name,
      filter: info.config.filter_subject!,
      epoch: info.config.metadata?.[EPOCH],
      isNew: info.config.metadata?.[EPOCH] === newEpoch,
      doneUpTo: info.delivered.stream_seq - info.num_ack_pending,
      restoredUpTo: restoresIn(this.#configs.get(topic.name) ?? {}).at(-1)?.sequence ?? 0,
    }));
  }

  async #open(topic: Topic, durable: ResolvedDurableTopic): Promise<void> {
    this.streams.assertJetStream();
    const { name } = topic;
    const stream = this.stream(name);
    const metadata = {
      [TOPIC]: name,
      [PARTITIONS]: String(durable.partitions),
      ...placeMetadata(topic),
    };
    const { subject } = this.source(topic);
    const existing =
      topic.stream === undefined ? undefined : await existingStream(this.streams, topic);
    let info: StreamInfo;
    try {
      info = await this.streams.make(
        {
          name: stream,
          subjects: [...(existing ? [] : [subject]), this.skipped(name, "*")],
          retention: RetentionPolicy.Limits,
          allow_atomic: true,
          allow_batched: true,
          ...settingsFor(wantedLimits(durable), metadata),
        },
        durable.maxBytes !== undefined,
      );
    } catch (error) {
      if (isMeshError(error, "LIMIT_EXCEEDED") && durable.maxBytes !== undefined) {
        const text = `Topic ${name} cannot have its stream of ${durable.maxBytes} bytes (maxBytes). ${error.message}`;
        throw new MeshError(error.code, text, { cause: error, details: error.details });
      }
      if (!isMeshError(error) || error.details !== OVERLAP) throw error;
      throw await overlapError(this.streams, topic, error);
    }
    const there = info.config.metadata?.[PARTITIONS];
    if (there !== undefined && there !== String(durable.partitions)) {
      throw otherPartitions(name, Number(there), durable.partitions);
    }
    assertPlace(topic, placeOf(info.config));
    this.#configs.set(name, (existing ?? info).config);
    const isShared = existing && !takesAll(existing.config, subject);
    this.warnOfSettings(topic, "topic", subject, isShared ? await this.#streamsOn(subject) : []);
    const found = limitsOf(info.config);
    const wanted = wantedLimits(durable, found);
    if (statedLimits(durable).includes("dedupeMs") && wanted.dedupeMs < durable.dedupeMs)
      this.#warn(
        `topic ${name} keeps events, and so their ids, for less than its dedupe: state a longer keep`,
      );
    if (!isDeepStrictEqual(found, wanted)) await this.#change(info.config, found, wanted);
    else await this.#migrate(info.config);
    if (existing === undefined) this.#onOpen(stream, wanted);
  }

  /** A user who may not migrate a stream still uses it, as it did before the upgrade. */
  async #migrate(config: StreamConfig): Promise<void> {
    const migration = migrationOf(config);
    if (!migration || (await tryUpdate(this.#link, config.name, migration))) return;
    const text = `stream ${config.name} still deletes unhandled events, and this user may not change that. An admin does it with plexus auth push, or plexus auth provision.`;
    if (!this.#warned.has(text)) this.#warn(text);
    this.#warned.add(text);
  }

  /** Updates a stream's limits. The contract that was declared last wins, if its user and the broker's limits allow the change. */
  async #change(config: StreamConfig, found: TopicLimits, wanted: TopicLimits): Promise<void> {
    const { name: stream, metadata } = config;
    // Fall back to changing only the ages if the broker's limits refuse the rest.
    const ages = { ...found, keepMs: wanted.keepMs, deadlineMs: wanted.deadlineMs };
    for (const change of [wanted, ages]) {
      try {
        return await this.streams.update(stream, settingsFor(change, metadata));
      } catch (error) {
        const isDenied = isMeshError(error, "UNAUTHORIZED");
        if (!isDenied && !isMeshError(error, "LIMIT_EXCEEDED")) throw error;
        const keptMs = retainedMs(found);
        const less = [
          found.maxBytes > 0 &&
            found.maxBytes < wanted.maxBytes &&
            `holds only ${found.maxBytes} bytes`,
          found.dedupeMs < wanted.dedupeMs && `remembers ids for only ${found.dedupeMs / 1_000} s`,
          isDenied && keptMs > retainedMs(wanted) && `keeps events for ${keptMs / 1_000} s`,
          isDenied && found.deadlineMs !== wanted.deadlineMs && "has another deleteUnhandledAfter",
        ].filter(Boolean);
        if (change === wanted && less.length > 0)
          this.#warn(
            `stream ${stream} ${less.join(" and ")}, against its topic's contract. ${error.message}`,
          );
        if (!isDenied) continue;
        if (keptMs >= retainedMs(wanted)) return;
        const text = `Stream ${stream} keeps events for ${keptMs / 1_000} s, less than its topic's keep, and this user may not change that. ${error.message}`;
        throw new MeshError("UNAUTHORIZED", text, { details: error.details });
      }
    }
  }
}

/** A topic's name as one token of a subject or of a stream's name. */
function oneToken(topic: string): string {
  return topic.replaceAll(".", "+");
}

function requireDurable({ name, durable }: Topic): ResolvedDurableTopic {
  if (durable) return durable;
  throw new MeshError(
    "INVALID_CONTRACT",
    `Topic ${name} is not declared durable: nothing is stored.`,
  );
}

function otherPartitions(topic: string, there: number, wanted: number): MeshError {
  const text = `Topic ${topic} is stored in ${there} partitions, not in ${wanted}: keys would move.`;
  return new MeshError("INVALID_CONTRACT", text);
}
