import {
  KINDS,
  MeshError,
  brokerSubject,
  currentWork,
  decodeCopy,
  escapeKey,
  fillDefaults,
  isMeshError,
  partitionSubject,
  readLineage,
  toMeshError,
  toMs,
  topicKey,
  topicPartition,
  topicSubject,
  watchId,
  plainHops,
  isSecret,
  type Heritage,
  type EnvelopeFields,
  type Topic,
  type Work,
  type FollowUp,
} from "@plexus/core";
import { afterStallCheck, senderOf } from "../../runtime/send-once.ts";
import { refusal, unheard } from "../../runtime/chains/chain-rules.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import { HEADER_ID, tenantSuffix } from "../../base/event-task-id.ts";
import { eventFields, eventPayload, type PublishOptions } from "./publisher.ts";
import type { Cell } from "../../base/metrics/histogram.ts";
import { assertCanPublish } from "../../transport/connection/permission-probe.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import { storedIds } from "../../transport/jetstream/stored-ids.ts";
import type { TopicStore } from "../../transport/stores/topic-store.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { EmittedEvent } from "../../runtime/sends/emitted-event.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { jsonMessage } from "./json-event.ts";
import type { TopicServices } from "./services.ts";
import type { TopicWriter } from "./writer.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { labelsOf, type Labels } from "./event-labels.ts";

const MAX_KEY = 1_024;
const DEFAULT_TIMEOUT_MS = 30_000;
/** Room for the lineage, the trace and the parent, which an emitted event gets only when it is published. */
const LATER_FIELDS_BYTES = 1_024;

/** Publishes to one durable topic: encodes each value and hands it to the topic's writer. */
export class DurablePublisher {
  readonly #services: TopicServices;
  readonly #runtime: Runtime;
  readonly #store: TopicStore;
  readonly #topic: Topic;
  readonly #writer: TopicWriter;
  readonly #published: Cell;

  constructor(services: TopicServices, topic: Topic, writer: TopicWriter) {
    const { runtime, store } = (this.#services = services);
    this.#runtime = runtime;
    this.#store = store;
    this.#topic = topic;
    this.#writer = writer;
    this.#published = runtime.metrics.published.with({ topic: topic.name });
  }

  /** Opens a topic without parameters, and throws `UNAUTHORIZED` if this role may only read it. */
  async assertUsable(): Promise<void> {
    await this.#open();
    const topic = this.#topic;
    const { link, subjects } = this.#runtime;
    const first = partitionSubject(topic, topicSubject(topic, {}), 0);
    await assertCanPublish(link, [brokerSubject(subjects.mesh, topic, first)]);
  }

  #open(): Promise<void> {
    return this.#services.retryUntilDecided(() => this.#store.open(this.#topic));
  }

  publish(value: unknown, options: PublishOptions = {}): Promise<void> {
    try {
      const work = currentWork();
      this.#store.assertPartitions(this.#topic);
      // A follow-up is recognized by `value`, because each execution makes other defaults.
      const whole = fillDefaults(this.#topic.schema, value)?.value ?? value;
      const given = eventFields(work, this.#runtime, this.#topic, whole, options);
      // Copy the payload, because the topic's key function may use the encoder too.
      const fields = { ...given, payload: new Uint8Array(given.payload) };
      const id = options.id === undefined ? undefined : this.#headerId(options.id);
      const subject = this.#subject(value, whole, options.key);
      // The key function may change its value. If it throws, a listener reports that.
      const labeled = {
        ...options,
        orderKey:
          options.key ?? ifReadable(() => this.#topic.key?.(decodeCopy(fields.payload) as never)),
      };
      const suffix = this.#suffix(fields, options);
      const storedId = id && id + suffix;
      const once = senderOf(work, id, work.task?.followUps(id));
      const sending = once
        ? once(work, this.#followUp(work, value, subject, fields, id, labeled, suffix))
        : afterStallCheck(work, () => this.#publish(work, subject, fields, storedId, labeled));
      // `ReusedIds` warns of an id that is used on two subjects.
      const use = storedId && {
        name: `publish ${this.#topic.name}`,
        target: subject,
        id: storedId,
        value: [value, options.key],
        copy: whole === value ? () => [decodeCopy(fields.payload), labeled.key] : undefined,
      };
      const published = use ? watchId(work, this.#runtime.log, use, sending) : sending;
      return plainHops(fields.lineage) === undefined ? unheard(published) : published;
    } catch (error) {
      return refusal(error);
    }
  }

  /** Validates and encodes an event that is published later. Throws `INVALID_INPUT`, `UNENCODABLE` or `MESSAGE_TOO_LARGE`. */
  prepare(
    value: unknown,
    key: string | undefined,
  ): Pick<EmittedEvent, "subject" | "payload" | "filled"> {
    const { name } = this.#topic;
    this.#store.assertPartitions(this.#topic);
    const filled = fillDefaults(this.#topic.schema, value);
    const whole = filled?.value ?? value;
    const payload = new Uint8Array(eventPayload(this.#topic, whole, this.#runtime.log));
    const subject = this.#subject(value, whole, key);
    const sender = this.#runtime.client;
    const fields = { kind: KINDS.event, id: newId(), sender, name, sentAt: nowUs(), payload };
    this.#writer.assertSize(this.#message(subject, fields, key), LATER_FIELDS_BYTES);
    return { subject, payload, filled: filled?.fields };
  }

  /** Publishes an admitted event in the running handler's trace. The contract must accept any value. */
  publishEmitted(
    work: Work,
    event: EmittedEvent,
    id: string,
    lineage: Heritage | undefined,
  ): Promise<void> {
    const fields = eventFields(work, this.#runtime, this.#topic, null, { detached: true });
    return this.#publish(
      work,
      event.subject,
      { ...fields, payload: event.payload, lineage },
      id,
      event,
      true,
    );
  }

  /**
   * Returns those of the ids that are stored on a subject. Undefined if the broker would still drop a copy of each.
   * @param since the earliest time at which one can have been published, in ms since the epoch
   */
  async forgottenIds(
    work: Work,
    subject: string,
    ids: ReadonlySet<string>,
    since: number,
  ): Promise<ReadonlyMap<string, number> | undefined> {
    const [services, topic] = [this.#services, this.#topic];
    await this.#open();
    // The other half of the window is left for the retries of the write.
    const isRecent = Date.now() - since < this.#store.dedupeMs(topic) / 2;
    if (isRecent && this.#store.remembersIds(topic)) return undefined;
    const { stream } = this.#store.source(topic);
    const source = { stream, subject, singly: topic.stream !== undefined };
    try {
      const found = await services.retryUntilDecided(() =>
        storedIds(services.js, source, ids, since),
      );
      for (const one of found.values()) work.task?.ledger?.published(topic.name, one, since);
      return found;
    } catch (error) {
      if (!isMeshError(error, "UNAUTHORIZED")) throw error;
      const text = `an interrupted publish is repeated and may be stored twice, because this role may not read topic ${topic.name}. Add the topic to its subscribes, or give the topic a longer dedupe`;
      this.#runtime.log.warn({ topic: topic.name, event: [...ids][0] }, text);
      return new Map();
    }
  }

  #followUp(
    work: Work,
    value: unknown,
    subject: string,
    fields: EnvelopeFields,
    id: string | undefined,
    options: PublishOptions,
    suffix: string,
  ): FollowUp<void> {
    const topic = this.#topic;
    return {
      name: `publish ${topic.name}`,
      target: `${topicSubject(topic, value)} ${options.key ?? topicKey(topic, value) ?? ""}`,
      value,
      id,
      owner: { suffix, plain: () => this.#followUp(work, value, subject, fields, id, options, "") },
      secret: isSecret(topic),
      cure: "Write context.emit(Topic, value), or give the publish an id: { id: `${context.id}:name:${item.id}` }.",
      send: (own) => this.#publish(work, subject, fields, own + suffix, options),
      find: async (own, since) => {
        const found = await this.forgottenIds(work, subject, new Set([own + suffix]), since);
        return found?.has(own + suffix) ? { result: undefined } : undefined;
      },
    };
  }

  /** A plain JSON event has no tenant, and the id of an outside sender is a hash with its tenant. */
  #suffix({ lineage }: EnvelopeFields, { id, external }: PublishOptions): string {
    if (id === undefined || external || this.#topic.subject !== undefined) return "";
    return typeof lineage === "object" ? tenantSuffix(readLineage(lineage).tenant) : "";
  }

  /** Returns an id as the broker's header holds it. Throws `INVALID_INPUT`. */
  #headerId(id: string): string {
    if (HEADER_ID.test(id)) return id;
    if (typeof id === "string" && id !== "") return escapeKey(id);
    throw new MeshError("INVALID_INPUT", `Topic ${this.#topic.name}: an id is a non-empty string.`);
  }

  /** @param whole the value with its stored defaults, from which readers compute the key too */
  #subject(value: unknown, whole: unknown, key: string | undefined): string {
    const topic = this.#topic;
    const part = topicSubject(topic, value);
    const partition = topicPartition(topic, whole, part, key);
    const { mesh } = this.#runtime.subjects;
    return brokerSubject(mesh, topic, partitionSubject(topic, part, partition));
  }

  #message(subject: string, fields: EnvelopeFields, key: string | undefined): Outgoing {
    const whole = { ...fields, seq: this.#writer.nextNumber(subject), recipient: storedKey(key) };
    if (this.#topic.subject !== undefined) return jsonMessage(this.#topic, subject, whole);
    return { subject, data: envelopeBytes(whole), headers: {} };
  }

  async #publish(
    work: Work,
    subject: string,
    fields: EnvelopeFields,
    id: string | undefined,
    options: PublishOptions & Labels,
    isCharged = false,
  ): Promise<void> {
    const { key, timeout } = options;
    const scope = work.request;
    try {
      const topic = this.#topic;
      const allowed = isCharged ? undefined : this.#runtime.chains.charge(work, fields.lineage);
      if (allowed !== undefined) await allowed;
      const message = this.#message(subject, fields, key);
      Object.assign(message.headers, labelsOf(options, scope?.cause));
      this.#writer.assertCapacity(message);
      const timeoutMs = timeout === undefined ? DEFAULT_TIMEOUT_MS : toMs(timeout);
      // A write may be retried only within the broker's deduplication window.
      const deadlineMs = nowMs() + Math.min(timeoutMs, this.#store.dedupeMs(topic));
      const isStated = options.id !== undefined;
      const sequence = await this.#writer.add(message, id ?? fields.id, deadlineMs, isStated);
      if (sequence > 0) work.task?.ledger?.published(topic.name, sequence, fields.sentAt / 1_000);
      if (id !== undefined) this.#writer.reusedIds.confirmed(id, subject);
      this.#published.value++;
      this.#runtime.figures.topics.published(topic.name, scope?.agent);
    } catch (error) {
      throw toMeshError(error);
    }
  }
}

/** The `key` option as it is stored with the event. A very long key is replaced by its hash. */
function storedKey(key: string | undefined): string | undefined {
  if (typeof key !== "string") return undefined;
  return key.length > MAX_KEY ? escapeKey(key) : key;
}
