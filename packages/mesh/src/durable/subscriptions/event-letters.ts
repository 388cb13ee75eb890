import {
  DEFAULT_TENANT,
  KINDS,
  decodePayload,
  encodePayload,
  resolveDurability,
  type MeshError,
  type Topic,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { ifReadable, unlessConflict } from "../../base/expected-errors.ts";
import { eventSubject, readStored } from "../../messaging/topics/read-stored.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { ConsumerAddress } from "../../transport/jetstream/pull-requests.ts";
import { laneName, type TaskLane } from "../../transport/stores/task-lane.ts";
import type { EventLetter } from "../tasks/dead-letter.ts";
import { contentOf, inputOwner, taskWithInput } from "../tasks/large-values.ts";
import {
  HISTORY,
  MESSAGE,
  ORIGIN,
  REASON,
  formatHistory,
  resultFields,
  type Encodable,
} from "../tasks/message.ts";
import { stackHeader } from "../workers/failure.ts";
import type { EventRecords } from "./event-records.ts";
import type { ReadEvent } from "./event-scope.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";

/**
 * The dead letters of a named subscription. Each is stored as a task's dead letter, so a retry queues it as a task. The subscription's
 * members take these tasks from one more lane, which they open when the first retry is queued.
 */
export class EventLetters {
  readonly #topics: TopicServices;
  readonly #records: EventRecords;
  readonly #topic: Topic;
  readonly #lane: TaskLane;
  #watching: LinkSubscription | undefined;
  #closed = false;

  constructor(topics: TopicServices, records: EventRecords, topic: Topic) {
    const { agent, subscription: capability } = records;
    this.#topics = topics;
    this.#records = records;
    this.#topic = topic;
    this.#lane = { agent, capability, priority: "normal", tenant: DEFAULT_TENANT };
  }

  /** Calls `onRetry` if a retry is queued, and whenever one is. Call it again after a reconnection. Never rejects. */
  async watch(onRetry: () => void): Promise<void> {
    const { js, store, runtime } = this.#records.services;
    const filter = store.filter(this.#lane);
    const queued = () => noneWithoutStream(js.last(store.tasks, filter));
    const look = async (): Promise<void> => {
      await queued(); // a process that may not read the queue stops here
      if (this.#closed) return;
      this.#watching ??= runtime.link.stream(filter, onRetry, () => (this.#watching = undefined));
      if (await queued()) onRetry();
    };
    await this.#records
      .look(look, () => this.#closed)
      .catch((err: unknown) => logBackgroundFailure(runtime.log, { err }, "retries are not seen"));
  }

  close(): void {
    this.#closed = true;
    this.#watching?.unsubscribe();
  }

  /** Creates the consumer of the retries, which delivers them one at a time. */
  async consumer(ackWaitMs: number): Promise<ConsumerAddress> {
    const { store } = this.#records.services;
    const lane = this.#lane;
    await store.open();
    await store.settleLane(lane, { ...resolveDurability(true), ackWaitMs, tenantConcurrency: 1 });
    return { stream: store.tasks, consumer: laneName(lane), filter: store.filter(lane) };
  }

  /** Stores an event as a dead letter, and resolves with the letter's id. Resolves with undefined if this process cannot keep records. */
  async store(event: OpenEvent, error: MeshError): Promise<string | undefined> {
    if (!(await this.#records.open())) return undefined;
    const { services } = this.#records;
    const { subjects, metrics } = services.runtime;
    const { agent, capability, priority, tenant } = this.#lane;
    const id = await event.id();
    const { bytes, blob } = this.#taskOf(event, id);
    const headers = {
      [REASON]: error.code,
      [MESSAGE]: event.history.at(-1)!.message,
      ...stackHeader(
        { owner: { services, agent }, delivered: { data: bytes }, key: undefined },
        error,
      ),
      [HISTORY]: formatHistory(event.history),
      [ORIGIN]: subjects.task(agent, capability, priority, tenant, id),
    };
    const write = async (): Promise<number> => {
      await blob?.keep();
      const options = { headers, expect: { sequence: 0 } };
      return services.js.publish(subjects.dead(agent, capability, id), bytes, options);
    };
    await unlessConflict(event.write(write)); // a conflict means that the dead letter is already stored
    metrics.deadLetters.with({ agent, capability, reason: error.code }).value++;
    return id;
  }

  /** Decodes a retried dead letter. Resolves with undefined if the retry has already ended or was canceled. */
  async read(retry: OpenEvent): Promise<ReadEvent | undefined> {
    const { services, agent } = this.#records;
    const topic = this.#topic;
    const task = readEnvelope(retry.delivery.data);
    const { id, sender, sentAt, lineage } = task;
    if (await services.retryUntilDecided(() => services.store.result(id))) return undefined;
    const content = await contentOf(services, agent, inputOwner(id), task.payload);
    const { event, data, headers, decoded, edited } = decodePayload(content) as EventLetter;
    const { js, store } = this.#topics;
    // Prefer the topic's copy, because only its signature proves the event's principal.
    const find = () => js.next(store.source(topic).stream, event.subject, event.sequence);
    const found = await this.#records.look(find, () => retry.ended);
    const isKept = found?.sequence === event.sequence && found.storedAt === event.storedAt;
    const copy = { ...event, data: Uint8Array.from(data), header: (name: string) => headers[name] };
    const message = isKept ? found : copy;
    const fields = { kind: KINDS.event, id, sender, sentAt, name: topic.name };
    const envelope = edited
      ? readEnvelope(
          Uint8Array.from(envelopeBytes({ ...fields, payload: encodePayload(decoded!.input) })),
        )
      : readStored(topic, message);
    // The retry's lineage lacks the hops and the time limit that may have stopped the event.
    Object.defineProperty(envelope, "lineage", { value: lineage });
    return {
      envelope,
      message,
      subject: eventSubject(topic, event.subject),
      partition: event.partition,
    };
  }

  /** Records how a retry has ended, which settles the handle that `deadLetters.retry()` returned. */
  async conclude(retry: OpenEvent, outcome: Encodable): Promise<void> {
    const { js, store, runtime } = this.#records.services;
    const { client, subjects } = runtime;
    const id = await retry.id();
    const task = { id, client, name: `${this.#lane.agent}.${this.#lane.capability}` };
    const bytes = envelopeBytes(resultFields(task, client, outcome, retry.attempt));
    await unlessConflict(
      retry.write(() => js.publish(subjects.done(id), bytes, store.unended(id))),
    );
  }

  #taskOf({ delivery, partition }: OpenEvent, id: string): ReturnType<typeof taskWithInput> {
    if (partition === RETRIES) return { bytes: delivery.data };
    const { services, agent, subscription } = this.#records;
    const { subject, sequence, storedAt, data } = delivery;
    // Keep the id, and each header that decoding reads.
    const headers: Record<string, string> = {};
    const header = (name: string): string | undefined => {
      const value = delivery.header(name);
      return value && (headers[name] = value);
    };
    header("Nats-Msg-Id");
    const envelope = ifReadable(() =>
      readStored(this.#topic, { subject, sequence, storedAt, data, header }),
    );
    const event = { topic: this.#topic.name, subscription, subject, sequence, partition, storedAt };
    const letter: EventLetter = { event, data, headers };
    const input =
      (envelope &&
        ifReadable(() => encodePayload({ ...letter, decoded: { input: envelope.value } }))) ??
      encodePayload(letter);
    const fields = {
      kind: KINDS.task_delegation,
      id,
      sender: services.runtime.client,
      recipient: agent,
      name: subscription,
      sentAt: nowUs(),
      lineage: envelope?.lineage,
    };
    const task = { id, name: `${agent}.${subscription}`, key: undefined };
    return taskWithInput(services, task, input, (payload) => envelopeBytes({ ...fields, payload }));
  }
}
