import {
  MeshError,
  nextAttempt,
  toMs,
  withRootCause,
  type Backoff,
  type Topic,
} from "@plexus/core";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { NamedSubscribeOptions } from "../../messaging/topics/stored-event.ts";
import type { EventLetters } from "./event-letters.ts";
import { ACK } from "./lane.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";

const GIVE_UP_AGAIN_MS = 1_000;

/** Decides what follows the failure of an event in a named subscription: a postponement, another delivery, or a dead letter. */
export class EventFailures {
  readonly maxDeliveries: number;
  readonly #services: TopicServices;
  readonly #letters: EventLetters;
  readonly #topic: Topic;
  readonly #subscription: string;
  readonly #backoff: Backoff;
  #givenUp = 0;

  constructor(
    services: TopicServices,
    letters: EventLetters,
    topic: Topic,
    options: NamedSubscribeOptions,
  ) {
    const { name, maxDeliveries = 10, retry: { first = "100ms", max = "10s" } = {} } = options;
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
    this.#backoff = { firstMs: toMs(first), maxMs: toMs(max), factor: 2 };
  }

  /** The number of events that this member has given up. */
  get givenUp(): number {
    return this.#givenUp;
  }

  /**
   * Resolves with the reply to the broker, or with the ms for which the member keeps the event before it tries again. Never rejects.
   * @param final true if no further attempt can help
   */
  async answer(event: OpenEvent, error: MeshError, final: boolean): Promise<Uint8Array | number> {
    const topic = this.#topic.name;
    const subscription = this.#subscription;
    const { attempt, history } = event;
    const { sequence } = event.delivery;
    const about = { topic, subscription, sequence, deliveries: attempt };
    const { metrics, log, client: instance } = this.#services.runtime;
    metrics.handlerErrors.with({ topic }).value++;
    // `maxDeliveries` applies to every error, also to one that is not `retryable`.
    const failed = { error, accident: true, attempt, history, answerable: true };
    const policy = { attempts: this.maxDeliveries, backoff: this.#backoff };
    const next = final ? undefined : nextAttempt(failed, Infinity, policy);
    const [code, message] = [error.code, withRootCause(error)];
    const isPostponedAgain = next?.refusals && history.at(-1)?.postponed;
    const entry = { attempt, at: Date.now(), instance, code, message, ...next?.refusals };
    event.history = [...(isPostponedAgain ? history.slice(0, -1) : history), entry];
    if (next) {
      const text = next.refusals
        ? "the event is postponed, which uses up no delivery"
        : "subscriber failed, the event will be delivered again";
      log[isPostponedAgain ? "debug" : "warn"]({ err: error, ...about }, text);
      if (next.refusals) metrics.work.waiting("subscriber", subscription, next);
      await event.note();
      return next.refusals ? next.delayMs : nakAfter(next.delayMs);
    }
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
    metrics.givenUp.with({ topic, subscription }).value++;
    log.error(
      { err: error, ...about, deadLetter },
      "event given up: the subscription continues with the next one",
    );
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
    await this.#services.retryUntilDecided(write, { untilMs: Infinity });
  }
}

function nakAfter(ms: number): Uint8Array {
  return Buffer.from(`-NAK {"delay":${Math.ceil(ms * 1e6)}}`);
}
