import { MeshError, defined, statedLimits, topic, type Restore, type Topic } from "@plexus/core";
import { givenEventId } from "../../base/event-task-id.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { restoresOf } from "../../transport/stores/stream-restores.ts";
import { z } from "zod";
import { eventValue, type Subscription } from "./subscriber.ts";
import { orderedAnswers } from "../../transport/jetstream/ordered-write.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { newest } from "../../transport/jetstream/newest-messages.ts";
import { TopicStatus, type TopicInfo } from "../../transport/stores/topic-status.ts";
import type { ListOptions } from "../../transport/streams/stream-list.ts";
import { TopicStore } from "../../transport/stores/topic-store.ts";
import { NamedControl } from "./named-control.ts";
import type { Keeper, NamedSubscriptions, NamedMember, TopicServices } from "./services.ts";
import { TopicReader } from "./reader.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import {
  isNamed,
  type NamedSubscribeOptions,
  type NewestEvents,
  type ReplayOptions,
  type NamedEventHandler,
  type StoredEventHandler,
  type StoredEventValue,
} from "./stored-event.ts";
import { DurablePublisher } from "./durable-publisher.ts";
import { StoreClient } from "../../runtime/store-client.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { isExpiryMarker, readStored } from "./read-stored.ts";
import { TopicWriter } from "./writer.ts";

const PATIENCE_MS = 30_000; // how long to retry while the broker is unreachable or the cluster has no leader

/** One process's access to durable topics: publishing, subscribing and status queries. */
export class Topics {
  readonly named: NamedControl;
  readonly #services: TopicServices;
  readonly #status: TopicStatus;
  /** One writer per topic, shared by all contracts of that name, so that this process's events stay in order. */
  readonly #writers = new Map<string, TopicWriter>();
  /** The `durable` settings of the most recently used contract of each name. */
  readonly #declared = new Map<string, Topic["durable"]>();
  /** The named subscriptions, which acknowledge their events. */
  readonly #subscribers = new Set<NamedMember>();
  readonly #subscriptions: NamedSubscriptions;
  readonly #keeper: Keeper;

  constructor(runtime: Runtime, subscriptions: NamedSubscriptions, keeper: Keeper) {
    this.#keeper = keeper;
    this.#subscriptions = subscriptions;
    const { link, subjects, client } = runtime;
    const inbox = `${subjects.inbox(client)}.evtjs`;
    const js = new JetStream(link, inbox, orderedAnswers(inbox));
    const store = new TopicStore(
      link,
      subjects,
      (text) => runtime.log.warn({}, text),
      (subject) => this.#streamsOn(subject),
      keeper.watch,
    );
    this.#services = new StoreClient(runtime, js, store, {
      reopen: async () => store.forget(),
      patienceMs: PATIENCE_MS,
      overlapping: true,
    });
    this.#status = new TopicStatus(link, subjects, store);
    this.named = new NamedControl(this.#services, this.#status, subscriptions);
  }

  get services(): TopicServices {
    return this.#services;
  }

  publisher(contract: Topic): DurablePublisher {
    const { name, durable } = contract;
    const key = `${name} ${durable?.partitions} ${contract.subject} ${contract.stream}`; // so that a contract with the wrong partitions or place does not block the right one
    const writer = this.#writers.getOrInsertComputed(
      key,
      () => new TopicWriter(this.#services, contract, this.#keeper),
    );
    this.#declare(contract);
    return new DurablePublisher(this.#services, contract, writer);
  }

  async subscribe(
    contract: Topic,
    handler: NamedEventHandler<Topic>,
    options: NamedSubscribeOptions | ReplayOptions,
    onEnd: (subscription: Subscription) => void,
  ): Promise<Subscription> {
    if (contract.durable === undefined) {
      throw new MeshError(
        "INVALID_CONTRACT",
        `Topic ${contract.name} is not declared durable: a subscription can have no "name" and no "from".`,
      );
    }
    this.#declare(contract);
    if (!isNamed(options)) {
      const reader: TopicReader = new TopicReader(
        this.#services,
        contract,
        handler as StoredEventHandler<Topic>,
        options,
        () => onEnd(reader),
      );
      await reader.open();
      return reader;
    }
    const subscriber = this.#subscriptions.member(
      this.#services,
      contract,
      handler,
      options,
      () => {
        this.#subscribers.delete(subscriber);
        onEnd(subscriber);
      },
    );
    await subscriber.open();
    this.#subscribers.add(subscriber);
    await this.named.watch(contract.name, options.name, () => this.#subscribers.has(subscriber));
    return subscriber;
  }

  /** The last stored event whose parameters have these values. */
  async last(
    contract: Topic,
    where: Readonly<Record<string, string | number | undefined>>,
  ): Promise<StoredEventValue | undefined> {
    this.#declare(contract);
    const { store, js } = this.#services;
    const { stream, subject } = store.source(contract, where);
    const found = await this.#services.retryUntilDecided(async () => {
      await store.open(contract);
      const last = await js.last(stream, subject);
      if (last === undefined || !isExpiryMarker(last)) return last;
      const [event] = await newest(js, stream, {
        subject,
        limit: 1,
        singly: true,
        pick: (message) => (isExpiryMarker(message) ? undefined : message),
      });
      return event;
    });
    if (found === undefined) return undefined;
    const envelope = readStored(contract, found);
    return {
      value: eventValue(contract, envelope.value),
      eventId: givenEventId(found.header("Nats-Msg-Id")) ?? envelope.id,
      sequence: found.sequence,
      storedAt: found.storedAt,
    };
  }

  /** The newest stored events that match, the newest first. Unreadable events are left out. */
  newest(contract: Topic, { where, matches, ...range }: NewestEvents<unknown>) {
    this.#declare(contract);
    const { store, js } = this.#services;
    const { stream, subject } = store.source(contract, where);
    const pick = (message: StoredMessage) => {
      const value = ifReadable(() => eventValue(contract, readStored(contract, message).value));
      const { sequence } = message;
      return value !== undefined && matches(value) ? { value, sequence } : undefined;
    };
    return this.#services.retryUntilDecided(async () => {
      await store.open(contract);
      const read = (singly: boolean) => newest(js, stream, { ...range, subject, pick, singly });
      const inPages = await ifAllowed(this.#services, `DIRECT.GET.${stream}`, () => read(false));
      return (inPages ?? (await read(true))).toReversed();
    });
  }

  /** The connections that have published a topic's events, among at most `count` events from a sequence on. */
  async senders(contract: Topic, from: number, count: number): Promise<string[]> {
    const { store, js } = this.#services;
    const { stream, subject } = store.source(contract);
    return (await js.batch(stream, subject, from, count)).flatMap((message) => {
      try {
        return readStored(contract, message).sender;
      } catch {
        return []; // not an event, which the topic's subscribers report
      }
    });
  }

  async restores(contract: Topic): Promise<readonly Restore[]> {
    this.#declare(contract);
    const { store } = this.#services;
    return this.#services.retryUntilDecided(async () => {
      await store.open(contract);
      return restoresOf(this.#services, store.source(contract).stream);
    });
  }

  /** Applies a contract's `dedupe`, even if another contract has opened the topic before. */
  applyDedupe(contract: Topic): Promise<number> {
    const { store } = this.#services;
    return this.#services.retryUntilDecided(async () => {
      await store.open(contract);
      // The first round changes the stream, and the second reads what the broker has accepted.
      for (let round = 0; round < 2; round++) {
        if (store.dedupeMs(contract) >= contract.durable!.dedupeMs) break;
        store.forget(contract.name);
        await store.open(contract);
      }
      return store.dedupeMs(contract);
    });
  }

  list(options?: ListOptions): Promise<TopicInfo[]> {
    return this.#ask(() => this.#status.topics(options));
  }

  /** Builds a contract for a durable topic from the broker's description, for processes that lack the real contract. */
  async find(name: string): Promise<Topic> {
    const { partitions, keepMs, maxBytes, dedupeMs, subject, stream } = await this.#ask(() =>
      this.#status.topic(name),
    );
    const found = topic(name as "any", {
      schema: z.any(),
      ...defined({ subject, stream }),
      durable: stream !== undefined || {
        partitions,
        keep: keepMs,
        dedupe: dedupeMs,
        ...(maxBytes === undefined ? {} : { maxBytes }),
      },
    });
    // State no limits, so that this copy never undoes a later change of them.
    return { ...found, durable: { ...found.durable!, stated: [] } };
  }

  connectionLost(): void {
    this.#services.js.connectionLost();
  }

  connectionRestored(): void {
    this.#services.store.forget();
    for (const subscriber of this.#subscribers) subscriber.restored();
  }

  /** Resolves when every published event is stored or has timed out. */
  async settled(): Promise<void> {
    await Promise.all([...this.#writers.values()].map((writer) => writer.settled()));
  }

  close(): void {
    this.#services.close();
    for (const writer of this.#writers.values()) writer.close();
  }

  async #streamsOn(subject: string): Promise<string[]> {
    const ask = () =>
      this.#services.js.api<{ streams: string[] | null }>("STREAM.NAMES", { subject });
    return (await ifAllowed(this.#services, "STREAM.NAMES", ask))?.streams ?? [];
  }

  /** Warns if two contracts of one topic differ. A connection sets up each stream once, so the second contract has no effect. */
  #declare({ name, durable }: Topic): void {
    const before = this.#declared.get(name);
    if (!before || (durable && statedLimits(durable).length > 0)) this.#declared.set(name, durable);
    if (before && durable && statedLimits(durable).some((one) => before[one] !== durable[one]))
      this.#services.runtime.log.warn(
        { topic: name },
        `two contracts of topic ${name} differ in keep, maxBytes or dedupe: the first one counts`,
      );
  }

  /** Retries a request while a cluster that has just lost a node does not answer, but fails without a connection. */
  #ask<T>(request: () => Promise<T>): Promise<T> {
    const { link } = this.#services.runtime;
    return this.#services.retryUntilDecided(request, { unneeded: () => !link.connected });
  }
}
