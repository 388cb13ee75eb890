import { KINDS, decodePayload, encodePayload, type MeshError, type Topic } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { LetterState } from "../../base/failed-work.ts";
import { eventSubject, readStored } from "../../messaging/topics/read-stored.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { EventLetter } from "../dead-letters/dead-letter.ts";
import { contentOf, inputOwner } from "../tasks/large-values.ts";
import type { Encodable } from "../tasks/message.ts";
import type { OwnerRecords } from "../records/owner-records.ts";
import { LetterQueue, type LetterTask } from "../dead-letters/letter-queue.ts";
import type { RetryConsumer, RetryTaker } from "../dead-letters/retry-consumer.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";
import type { ReadEvent } from "../../messaging/topics/stored-event.ts";

/**
 * The dead letters of a named subscription. Each is stored as a task's dead letter, so a retry queues it as a task. The subscription's
 * members take these tasks from one more lane, which they open when the first retry is queued.
 */
export class EventLetters {
  readonly #topics: TopicServices;
  readonly #records: OwnerRecords;
  readonly #topic: Topic;
  readonly #queue: LetterQueue;

  constructor(topics: TopicServices, records: OwnerRecords, topic: Topic) {
    this.#topics = topics;
    this.#records = records;
    this.#topic = topic;
    this.#queue = new LetterQueue(records.services, records.agent, records.capability);
  }

  /** Returns the consumer of the retries, which delivers them one at a time. */
  retries(ackWaitMs: number, pull: RetryTaker["pull"]): RetryConsumer {
    const isAllowed = () => this.#records.mayRead;
    return this.#queue.retries({ ackWaitMs, atOnce: 1, isAllowed, pull });
  }

  /** Stores an event as a dead letter, and resolves with the letter's id. Resolves with undefined if this process cannot keep records. */
  async store(event: OpenEvent, error: MeshError): Promise<string | undefined> {
    if (!(await this.#records.open())) {
      if (this.#records.limit) throw this.#records.limit; // the event waits for room
      return undefined;
    }
    const id = await event.id();
    const task = this.#taskOf(event, id);
    await event.effects.write(() => this.#queue.store(id, task, error, event.history));
    this.#queue.count(error);
    return id;
  }

  /** Never rejects. A letter that this member has seen stays `pending` if it cannot be read. */
  async stateOf(event: OpenEvent): Promise<LetterState> {
    const read = async () => this.#queue.stateOf(await event.id());
    const state = await this.#records.look(read, () => event.ended).catch(() => undefined);
    return state ?? (event.isHeld ? "pending" : "none");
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
    const id = await retry.id();
    await retry.effects.write(() => this.#queue.conclude(id, outcome, retry.attempt));
  }

  #taskOf({ delivery, partition }: OpenEvent, id: string): LetterTask {
    if (partition === RETRIES) return { bytes: delivery.data };
    const { capability: subscription } = this.#records;
    const { subject, sequence, storedAt, data } = delivery;
    // Keep the id, and each header that decoding reads.
    const headers: Record<string, string> = {};
    const header = (name: string, match?: "insensitive"): string | undefined => {
      const value = delivery.header(name, match);
      return value && (headers[name] = value);
    };
    header("Nats-Msg-Id");
    const envelope = ifReadable(() =>
      readStored(this.#topic, { subject, sequence, storedAt, data, header }),
    );
    const event = { topic: this.#topic.name, subscription, subject, sequence, partition, storedAt };
    const isCopied = this.#records.keepsSecrets();
    const letter: EventLetter = { event, data: isCopied ? data : new Uint8Array(0), headers };
    const shown = isCopied ? envelope : undefined;
    const input =
      (shown && ifReadable(() => encodePayload({ ...letter, decoded: { input: shown.value } }))) ??
      encodePayload(letter);
    return this.#queue.task(id, input, envelope?.lineage);
  }
}
