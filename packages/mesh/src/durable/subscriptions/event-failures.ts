import {
  MeshError,
  STREAM_FULL,
  isMeshError,
  patienceOf,
  resolveRetry,
  withRootCause,
  keptOf,
  outageOf,
  isDoubtful,
  type Patience,
  type NextAttempt,
  type Topic,
} from "@plexus/core";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { NamedSubscribeOptions } from "../../messaging/topics/stored-event.ts";
import type { EventLetters } from "./event-letters.ts";
import { ACK } from "./lane.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";
import type { ItemFacts } from "../../runtime/executor/work-item.ts";

const GIVE_UP_AGAIN_MS = 1_000;

/** Stores the failures of a named subscription's events. */
export class EventFailures {
  readonly maxDeliveries: number;
  readonly #services: TopicServices;
  readonly #letters: EventLetters;
  readonly #topic: Topic;
  readonly #subscription: string;
  readonly patience: Patience;
  #givenUp = 0;

  constructor(
    services: TopicServices,
    letters: EventLetters,
    topic: Topic,
    options: NamedSubscribeOptions,
  ) {
    const {
      name,
      maxDeliveries = 10,
      retry: { first = "100ms", max = "10s", wait } = {},
    } = options;
    if (!Number.isInteger(maxDeliveries) || maxDeliveries < 1) {
      throw new MeshError(
        "INVALID_CONTRACT",
        `Subscription ${name}: maxDeliveries must be 1 or more.`,
      );
    }
    this.#services = services;
    this.#letters = letters;
    this.#topic = topic;
    this.#subscription = name;
    this.maxDeliveries = maxDeliveries;
    this.patience = patienceOf("nobody", {
      ...resolveRetry({ first, max, ...(wait !== undefined && { wait }) }),
      attempts: maxDeliveries,
      statesAttempts: options.maxDeliveries !== undefined,
    });
  }

  /** The number of events that this member has given up. */
  get givenUp(): number {
    return this.#givenUp;
  }

  facts({ attempt, delivery: { sequence } }: OpenEvent): ItemFacts {
    const [topic, subscription] = [this.#topic.name, this.#subscription];
    return {
      title: `event ${sequence} of ${topic} for ${subscription}`,
      fields: { topic, subscription, sequence, deliveries: attempt },
      answerable: true,
      patience: this.patience,
    };
  }

  /** Adds a failure to the event's history. Consecutive postponements become one entry. */
  add(event: OpenEvent, error: MeshError, next: Partial<NextAttempt> = {}): void {
    const { refusals } = next;
    const { attempt, history } = event;
    const { metrics, client: instance } = this.#services.runtime;
    metrics.handlerErrors.with({ topic: this.#topic.name }).value++;
    const [code, message] = [error.code, withRootCause(error)];
    const earlier = refusals && history.at(-1)?.postponed ? history.slice(0, -1) : history;
    const why = { ...keptOf(next), ...(!refusals && outageOf(error) && { outage: true as const }) };
    event.history = [...earlier, { attempt, at: Date.now(), instance, code, message, ...why }];
  }

  /** Stores the dead letter. Resolves with the reply to the broker, and never rejects. */
  async giveUp(event: OpenEvent, error: MeshError): Promise<Uint8Array> {
    const { metrics, log } = this.#services.runtime;
    const [{ attempt }, about] = [event, this.facts(event).fields];
    const { sequence } = event.delivery;
    const [code, message] = [error.code, withRootCause(error)];
    this.add(event, error);
    let deadLetter;
    try {
      deadLetter = await this.#letters.store(event, error);
      if (event.partition !== RETRIES) await this.#note(sequence, attempt, error);
      else await this.#letters.conclude(event, { error: new MeshError(code, message) });
    } catch (cause) {
      log.warn({ err: cause, ...about }, "an event could not be given up yet");
      return nakAfter(GIVE_UP_AGAIN_MS);
    }
    this.#givenUp++;
    metrics.givenUp.with({ topic: this.#topic.name, subscription: this.#subscription }).value++;
    event.isHeld = isDoubtful(error) && deadLetter !== undefined && event.partition !== RETRIES;
    if (event.isHeld) await event.note(1);
    const next = event.isHeld
      ? "its partition waits until the dead letter is retried or discarded"
      : "the subscription continues with the next one";
    log.error({ err: error, ...about, deadLetter }, `event given up: ${next}`);
    return ACK;
  }

  /** Records at the broker, idempotently, that the subscription has skipped an event. */
  async #note(sequence: number, deliveries: number, error: MeshError): Promise<void> {
    const { js, store } = this.#services;
    const subscription = this.#subscription;
    const { code, message } = error.toJSON();
    const note = Buffer.from(JSON.stringify({ sequence, deliveries, code, message }));
    // This id cannot collide with users' event ids, which have no spaces.
    const headers = { "Nats-Msg-Id": `skip ${subscription} ${sequence}` };
    const subject = store.skipped(this.#topic.name, subscription);
    const write = async (): Promise<number> => {
      await store.open(this.#topic);
      return js.publish(subject, note, { headers });
    };
    await this.#services.retryUntilDecided(write, { untilMs: Infinity }).catch((cause: unknown) => {
      // A full topic may get room only once this subscription has gone on, so it goes without.
      if (!isMeshError(cause) || cause.details !== STREAM_FULL) throw cause;
    });
  }
}

export function nakAfter(ms: number): Uint8Array {
  return Buffer.from(`-NAK {"delay":${Math.ceil(ms * 1e6)}}`);
}
