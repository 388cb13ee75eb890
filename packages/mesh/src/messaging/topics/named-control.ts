import type { ConsumerInfo } from "@nats-io/jetstream";
import { MeshError, type From } from "@plexus/core";
import { brokerTime } from "../../transport/jetstream/broker-time.ts";
import type { TopicLag, TopicStatus } from "../../transport/stores/topic-status.ts";
import type { TopicServices } from "./services.ts";
import type { StuckKey, SubscriptionControl } from "./subscription-control.ts";

/** An operator's access to named subscriptions, each of which has one broker consumer per partition. */
export class NamedControl implements SubscriptionControl {
  readonly #services: TopicServices;
  readonly #status: TopicStatus;

  constructor(services: TopicServices, status: TopicStatus) {
    this.#services = services;
    this.#status = status;
  }

  lag(topic: string): Promise<TopicLag[]> {
    return this.#ask(() => this.#status.lag(topic));
  }

  async stuck(topic: string, subscription: string, limit: number): Promise<StuckKey[]> {
    const stuck: StuckKey[] = [];
    for (const one of await this.#consumers(topic, subscription)) {
      const event = one.num_redelivered > 0 && (await this.#status.oldest(one));
      if (!event) continue;
      const { subject: key, sequence, storedAt } = event;
      stuck.push({
        key,
        sequence,
        ageMs: Date.now() - storedAt,
        waiting: one.num_pending,
        state: "retrying",
      });
    }
    return stuck.toSorted((a, b) => a.sequence - b.sequence).slice(0, limit);
  }

  async pause(topic: string, subscription: string): Promise<void> {
    for (const one of await this.#consumers(topic, subscription))
      await this.#request("PAUSE", one, { pause_until: brokerTime(Infinity) });
  }

  async resume(topic: string, subscription: string): Promise<void> {
    for (const one of await this.#consumers(topic, subscription)) await this.#request("PAUSE", one);
  }

  async rewind(topic: string, subscription: string, to: Exclude<From, "new">): Promise<void> {
    for (const one of await this.#consumers(topic, subscription)) {
      const place =
        to === "all"
          ? { sequence: 1 }
          : "sequence" in to
            ? to
            : await this.#services.js.since(one.stream_name, ">", new Date(to.time));
      if (place && place.sequence <= one.ack_floor.stream_seq)
        await this.#request("RESET", one, { seq: place.sequence });
    }
  }

  async remove(topic: string, subscription: string): Promise<void> {
    const consumers = await this.#consumers(topic, subscription);
    if (consumers.some((one) => one.num_waiting > 0))
      throw new MeshError(
        "CONFLICT",
        `A process runs subscription ${subscription}. Stop it first.`,
      );
    for (const one of consumers) await this.#request("DELETE", one);
  }

  #consumers(topic: string, subscription: string): Promise<ConsumerInfo[]> {
    return this.#ask(() => this.#status.consumers(topic, subscription));
  }

  #request(verb: string, { stream_name, name }: ConsumerInfo, body = {}): Promise<unknown> {
    return this.#ask(() => this.#services.js.api(`CONSUMER.${verb}.${stream_name}.${name}`, body));
  }

  /** Retries a request while a cluster that has just lost a node does not answer, but fails without a connection. */
  #ask<T>(request: () => Promise<T>): Promise<T> {
    const { link } = this.#services.runtime;
    return this.#services.retryUntilDecided(request, { unneeded: () => !link.connected });
  }
}
