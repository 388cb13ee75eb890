import {
  ByteCache,
  MeshError,
  copyFrame,
  decodeCopy,
  toMeshError,
  validate,
  type Envelope,
} from "@plexus/core";
import { lacksField, warnOfDropped } from "../../base/dropped-fields.ts";
import { givenEventId } from "../../base/event-task-id.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { keyInSubject, keyOfEvent, readStored } from "../../messaging/topics/read-stored.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { Kept } from "../../transport/connection/guard.ts";
import { sharedInfo } from "../../transport/jetstream/shared-info.ts";
import { contentOf, inputOwner } from "../tasks/large-values.ts";
import { UNREADABLE } from "../tasks/message.ts";
import { hashKey } from "./position.ts";
import { announcements, type ListenerSubscription } from "./subscription.ts";
import {
  warnOfChangedParameter,
  warnOfVaryingValue,
} from "../../messaging/topics/value-warnings.ts";
import { EXTERNAL_ID } from "../../messaging/topics/event-labels.ts";

/** A stored message, decoded as far as possible. */
export interface ReadEvent {
  readonly message: Omit<Kept, "header">;
  readonly id: string;
  readonly externalId?: string | undefined;
  readonly envelope: Envelope | undefined;
  /** Each access decodes a new copy, because a key function or a transform may change its own. */
  readonly value: unknown;
  /** Undefined if the key is not known. */
  readonly key: string | undefined;
  /** The reason why the message has no value or no key. */
  readonly problem?: string | undefined;
}

export const MAX_TEXT = 255; // limits the texts in a task's headers
export const FETCHES_AT_ONCE = 32;
const FETCH_BYTES = 512 * 1024; // limits the fetches at once of large events
const CACHE_BYTES = 32 * 1024 * 1024;
const SLOW_KEYS_BYTES = CACHE_BYTES / 4;
const EVENT_BYTES = 1_280; // the memory that a decoded event takes besides its data
const LARGE_BYTES = 4_096; // a larger event is taken from the cache only if its topic still has it

/** True for the key of an event that does not parse. Such an event has a key of its own, so it neither waits nor holds anything up. */
export function isMalformed(key: number): boolean {
  return key < 0;
}

/** The id that an event was published with, if it is known. */
export function idOf(message: Kept, envelope: Envelope | undefined): string {
  return (givenEventId(message.header("Nats-Msg-Id")) || (envelope?.id ?? "")).slice(0, MAX_TEXT);
}

/** A class, because V8 makes an object literal with a getter slow to create and to collect. */
class DecodedEvent implements ReadEvent {
  readonly message;
  readonly id;
  readonly externalId;
  readonly envelope;
  readonly key;
  readonly problem;

  constructor(stored: Kept, envelope?: Envelope, key?: string, problem?: string) {
    const { subject, sequence, storedAt, data } = stored;
    this.message = { subject, sequence, storedAt, data };
    this.id = idOf(stored, envelope);
    this.externalId = stored.header(EXTERNAL_ID)?.slice(0, MAX_TEXT);
    this.envelope = envelope;
    this.key = key;
    this.problem = problem;
  }

  get value(): unknown {
    return this.envelope && decodeCopy(this.envelope.payload);
  }
}

/** Fetches and decodes a subscription's events, and finds their keys. */
export class EventReader {
  /** Set when the topic has lost its events after this sequence. */
  lostAfter: number | undefined;
  readonly #subscription: ListenerSubscription;
  readonly #cache = new ByteCache<number, ReadEvent>({ maxBytes: CACHE_BYTES });
  /** The events that were read from the topic again after their delivery. */
  readonly #fetched = new WeakSet<ReadEvent>();
  /** The size of the last decoded event, which serves as an estimate for the next ones. */
  #lastBytes = 0;

  constructor(subscription: ListenerSubscription) {
    this.#subscription = subscription;
  }

  /** How many events to fetch together. More would be fetched before a batch has room for them. */
  get fetchesAtOnce(): number {
    return Math.min(FETCHES_AT_ONCE, Math.ceil(FETCH_BYTES / this.#lastBytes));
  }

  /**
   * Caches a new event. A large one must not evict older events, whose turns come first. A small
   * one of a slow key gets less room, because fetching it again costs little beside its handler.
   */
  remember(event: ReadEvent, isSlow: boolean): void {
    const { sequence, data } = event.message;
    const bytes = this.#bytesOf(event);
    const forSmall = isSlow ? SLOW_KEYS_BYTES : Infinity;
    if (this.#cache.bytes + bytes <= (data.length > LARGE_BYTES ? CACHE_BYTES : forSmall))
      this.#cache.set(sequence, event, bytes);
  }

  #bytesOf({ message }: ReadEvent): number {
    const copies = this.#subscription.on.topic.subject === undefined ? 1 : 2; // JSON is encoded anew
    return EVENT_BYTES + copies * message.data.length;
  }

  forget(sequence: number): void {
    this.#cache.delete(sequence);
  }

  /** Returns an event. If the topic has deleted it, returns the lowest later sequence that the topic may still have. */
  async fetch(sequence: number): Promise<ReadEvent | number> {
    const cached = this.#cache.get(sequence);
    if (cached && cached.message.data.length <= LARGE_BYTES) return cached;
    const { topics, on } = this.#subscription;
    const { stream, subject } = topics.store.source(on.topic);
    if (cached && (await this.#isKept(cached, stream))) return cached;
    const direct = this.#lastBytes > LARGE_BYTES ? await this.#direct(sequence) : undefined;
    const found = direct ?? (await topics.js.next(stream, subject, sequence));
    if (found?.sequence === sequence) {
      const event = this.decode(found);
      this.#cache.set(sequence, event, this.#bytesOf(event)); // it may have to wait for a later batch
      this.#fetched.add(event);
      return event;
    }
    if (found) return found.sequence;
    // A new leader may not have applied the event yet, so ask again once it has reached the sequence.
    const { first_seq: first, last_seq: last } = (await topics.js.info(stream)).state;
    if (this.lostAfter !== undefined) return sequence + 1;
    if (last >= sequence && !(await topics.js.next(stream, subject, sequence)))
      return Math.max(first, sequence + 1);
    throw new MeshError("NOT_CONNECTED", `Stream ${stream} has not reached event ${sequence}.`);
  }

  /** A stream with gaps does not say where they are, so one fetch must show that it has the event. */
  async #isKept(event: ReadEvent, stream: string): Promise<boolean> {
    const { state } = await sharedInfo(this.#subscription.topics.js, stream);
    const { sequence } = event.message;
    if (sequence < state.first_seq || sequence > state.last_seq) return false;
    return !state.num_deleted || this.#fetched.has(event);
  }

  /** Reads an event from any replica, if it can. The leader's answer is a third larger, as base64. */
  #direct(sequence: number): Promise<Kept | undefined> {
    const { topics, on } = this.#subscription;
    const { stream, subject } = topics.store.source(on.topic);
    const read = () => topics.js.at(stream, subject, sequence);
    return ifAllowed(topics, `DIRECT.GET.${stream}`, read).catch(() => undefined);
  }

  /** Yields events in order, until one of them is deleted. */
  async *each(sequences: readonly number[]): AsyncGenerator<ReadEvent> {
    for (const left = [...sequences]; left.length > 0;) {
      const some = left.splice(0, this.fetchesAtOnce);
      for (const found of await Promise.all(some.map((one) => this.fetch(one)))) {
        if (typeof found === "number") return;
        yield found;
      }
    }
  }

  /** The key under which the position lists a new event. Warns if the schema alters the event. */
  keyOf({ message, envelope, value, key, problem }: ReadEvent): number {
    const { contract, capability, on, tasks } = this.#subscription;
    const parsed = problem === undefined ? this.#parse(value) : undefined;
    if (parsed && envelope) {
      warnOfChangedParameter(tasks.runtime.log, on.topic, value, parsed.data);
      warnOfVaryingValue(tasks.runtime.log, on.topic, envelope.payload);
    }
    if (parsed && lacksField(value, parsed.data) && this.hostsAgree()) {
      const parsing = { owner: contract.name, name: capability, schema: on.topic.schema };
      warnOfDropped(tasks.runtime.log, { ...parsing, given: value, once: true }, parsed.data);
    }
    if (parsed || (key !== undefined && on.afterDeadLetter === "wait")) return hashKey(key ?? "");
    // During a deploy another host may accept an event that this schema refuses, so the event keeps its place in the order.
    return problem === undefined && !this.hostsAgree() ? hashKey(key ?? "") : -message.sequence;
  }

  /** Finds the key of a retried event anew, because its input or the topic's key function may have been corrected. */
  async retried(task: Kept, event: HandledEvent): Promise<Pick<ReadEvent, "key" | "problem">> {
    const { topics, tasks, contract, on } = this.#subscription;
    const { stream, subject } = topics.store.source(on.topic);
    const found = await topics.js.next(stream, subject, event.sequence);
    const isKept = found?.sequence === event.sequence && found.storedAt === event.storedAt;
    const stored = isKept ? this.decode(found) : undefined;
    const { id, payload } = readEnvelope(task.data);
    const input = await contentOf(tasks, contract.name, inputOwner(id), payload).then(
      (bytes) => ifReadable(() => decodeCopy(bytes)),
      () => undefined, // the host reports an input that it cannot read
    );
    const value: unknown = on.gather && !this.accepts(input) ? [input].flat()[0] : input;
    const problem = task.header(UNREADABLE);
    const unchanged = { key: (stored?.key ?? event.key) || undefined, ...(problem && { problem }) };
    if (!this.accepts(value) || (problem && stored?.problem)) return unchanged;
    if (!stored && event.key !== "") return { key: event.key }; // it may have been published with a key
    const envelope = stored?.envelope ?? ({} as Envelope);
    try {
      return { key: keyOfEvent(on.topic, isKept ? found : task, value, envelope) };
    } catch {
      return unchanged;
    }
  }

  /** Decodes a message. The result does not refer to the socket's buffer, so it can be cached. */
  decode(received: Kept): ReadEvent {
    const { topic } = this.#subscription.on;
    const { subject, sequence, storedAt } = received;
    const data = copyFrame(received.data);
    this.#lastBytes = data.length;
    const stored = { subject, sequence, storedAt, data, header: received.header.bind(received) };
    let envelope: Envelope | undefined;
    let key, problem;
    try {
      const read = readStored(topic, stored);
      const value = decodeCopy(read.payload);
      envelope = read;
      key = keyOfEvent(topic, stored, value, envelope);
    } catch (error) {
      key = topic.key ? undefined : keyInSubject(topic, subject);
      const text = `Event ${sequence} of ${topic.name} cannot be read: ${toMeshError(error).message}`;
      // The schema explains an invalid value better than the key function's exception does.
      if (!envelope || this.accepts(decodeCopy(envelope.payload)))
        problem = text.replaceAll(/\s+/g, " ").slice(0, MAX_TEXT);
    }
    return new DecodedEvent(stored, envelope, key, problem);
  }

  accepts(value: unknown): boolean {
    return this.#parse(value) !== undefined;
  }

  /** True if all hosts have the same schema of the topic. */
  hostsAgree(): boolean {
    const hosts = announcements(this.#subscription);
    return hosts.every(({ schema }) => schema === hosts[0]!.schema);
  }

  #parse(value: unknown): { readonly data: unknown } | undefined {
    try {
      const parsed = validate(this.#subscription.on.topic.schema, value);
      return parsed.success ? parsed : undefined;
    } catch {
      return undefined; // a refinement or a transform has thrown
    }
  }
}
