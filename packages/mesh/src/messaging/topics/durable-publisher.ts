import {
  MeshError,
  brokerSubject,
  escapeKey,
  partitionSubject,
  toMeshError,
  toMs,
  topicPartition,
  topicSubject,
  type EnvelopeFields,
  type Topic,
} from "@plexus/core";
import { refusal, unheard } from "../../runtime/chains/chain-rules.ts";
import { nowMs } from "../../base/clock.ts";
import { eventFollowUp } from "./publish-once.ts";
import { eventFields, type PublishOptions } from "./publisher.ts";
import { currentScope } from "../../runtime/handler-context.ts";
import type { Cell } from "../../base/histogram.ts";
import type { TopicStore } from "../../transport/stores/topic-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { jsonMessage } from "./json-event.ts";
import type { TopicServices } from "./services.ts";
import type { TopicWriter } from "./writer.ts";

const ID = /^[!-~]{1,255}$/;
const MAX_KEY = 1_024;
const DEFAULT_TIMEOUT_MS = 30_000;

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

  publish(value: unknown, options: PublishOptions = {}): Promise<void> {
    try {
      this.#store.assertPartitions(this.#topic);
      const fields = eventFields(this.#runtime, this.#topic, value, options);
      const once = currentScope()?.once;
      const published = once
        ? once(this.#followUp(value, fields, options))
        : this.#publish(value, fields, options);
      return typeof fields.lineage === "object" ? unheard(published) : published;
    } catch (error) {
      return refusal(error);
    }
  }

  #followUp(value: unknown, fields: EnvelopeFields, options: PublishOptions) {
    const kept = { ...fields, payload: Uint8Array.from(fields.payload) };
    return eventFollowUp(this.#services, this.#topic, value, options, (id, copy) =>
      this.#publish(copy, kept, { ...options, id }),
    );
  }

  async #publish(
    value: unknown,
    fields: EnvelopeFields,
    { id, key, timeout }: PublishOptions,
  ): Promise<void> {
    try {
      const topic = this.#topic;
      const payload = fields.payload.slice(); // copy, because the topic's key function may use the encoder too
      if (id !== undefined && !ID.test(id)) {
        throw new MeshError(
          "INVALID_INPUT",
          `Topic ${topic.name}: an id is 1 to 255 printable ASCII characters without spaces.`,
        );
      }
      const allowed = this.#runtime.chains.charge(fields.lineage);
      if (allowed !== undefined) await allowed;
      const part = topicSubject(topic, value);
      const partition = topicPartition(topic, value, part, key);
      const subject = brokerSubject(
        this.#runtime.subjects.mesh,
        topic,
        partitionSubject(topic, part, partition),
      );
      const seq = this.#writer.nextNumber(subject);
      const whole = { ...fields, payload, seq, recipient: storedKey(key) };
      const message =
        topic.subject === undefined
          ? { subject, data: envelopeBytes(whole), headers: {} }
          : jsonMessage(topic, subject, whole);
      this.#writer.assertCapacity(message);
      const timeoutMs = timeout === undefined ? DEFAULT_TIMEOUT_MS : toMs(timeout);
      // A write may be retried only within the broker's deduplication window.
      const deadlineMs = nowMs() + Math.min(timeoutMs, this.#store.dedupeMs(topic));
      await this.#writer.add(message, id ?? fields.id, deadlineMs);
      this.#published.value++;
      this.#runtime.figures.topics.published(topic.name, currentScope()?.agent);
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
