import { MeshError, settledWithin, unescapeKey, type From } from "@plexus/core";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { getMessage, type ConsumerInfo } from "../../transport/jetstream/broker-api.ts";
import { brokerTime } from "../../transport/jetstream/broker-time.ts";
import { pullSubject } from "../../transport/pulling/pull-requests.ts";
import { NS_PER_MS } from "../../transport/stores/cursor-store.ts";
import type { TopicLag, TopicStatus } from "../../transport/stores/topic-status.ts";
import {
  isComplete,
  isWorking,
  openFrom,
  subscriptionsIn,
  sum,
  timeOf,
  type Named,
} from "./consumers.ts";
import { countEvents } from "./event-count.ts";
import { tallyEveryMs } from "./expiry.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { NamedLag } from "./named-lag.ts";
import { deleteConsumer, finishRewind, planRewind } from "./rewind.ts";
import type { NamedSubscriptions, TopicServices } from "./services.ts";
import type { EventCount, StuckKey, SubscriptionControl } from "./subscription-control.ts";

const SLOW_MS = 60_000;
const FIRST_LOOK_MS = 2_000; // a cluster that has lost a node takes longer to list consumers, which must not delay a subscriber
const ABANDONED_MS = 30_000; // by then the operator of a rewind has stopped retrying

/** An operator's access to named subscriptions, each of which has one broker consumer per partition. */
export class NamedControl implements SubscriptionControl {
  readonly #services: TopicServices;
  readonly #status: TopicStatus;
  readonly #subscriptions: NamedSubscriptions;
  readonly #lag: NamedLag;

  constructor(services: TopicServices, status: TopicStatus, subscriptions: NamedSubscriptions) {
    this.#subscriptions = subscriptions;
    this.#services = services;
    this.#status = status;
    this.#lag = new NamedLag(services);
  }

  lag(topic: string): Promise<TopicLag[]> {
    return this.#ask(async () =>
      Promise.all((await this.#list(topic)).map((named) => this.#lag.read(named))),
    );
  }

  /** The subjects that each subscription of a topic selects. */
  async filters(topic: string): Promise<{ name: string; filters: string[] }[]> {
    return (await this.#ask(() => this.#list(topic))).map(({ subscription, consumers }) => ({
      name: subscription,
      filters: consumers.map(({ config }) => config.filter_subject ?? ">"),
    }));
  }

  /** True if a process waits for the subscription's events, or is handling one. */
  async hasMember(topic: string, subscription: string): Promise<boolean> {
    const { consumers } = await this.#ask(() => this.#find(topic, subscription));
    return consumers.some((one) => one.num_waiting > 0 || isWorking(one));
  }

  async stuck(topic: string, subscription: string, limit: number): Promise<StuckKey[]> {
    const stuck: StuckKey[] = [];
    for (const one of (await this.#ask(() => this.#find(topic, subscription))).consumers) {
      const event = one.num_ack_pending > 0 && (await this.#ask(() => this.#lag.oldest(one)));
      if (!event) continue;
      const now = timeOf(one.ts);
      const since = Math.max(...[event.time, one.created, one.ack_floor.last_active].map(timeOf));
      const partition = Number(one.name.split("+p").at(-1));
      const why = await this.#subscriptions
        .records(topic, subscription)
        .whyWaiting(partition, event.seq);
      if (!why && one.num_redelivered === 0 && now - since < SLOW_MS) continue;
      stuck.push({
        key: keyOf(one, event.subject),
        sequence: event.seq,
        ageMs: now - timeOf(event.time),
        waiting: one.num_pending,
        state: one.num_redelivered > 0 ? "retrying" : "slow",
        waitsFor: one.num_redelivered > 0 ? "retry" : "slow handler",
        ...why,
      });
    }
    return stuck.toSorted((a, b) => a.sequence - b.sequence).slice(0, limit);
  }

  async pause(topic: string, subscription: string): Promise<void> {
    await this.#setPause(topic, subscription, { pause_until: brokerTime(Infinity) });
  }

  async resume(topic: string, subscription: string): Promise<void> {
    const { link } = this.#services.runtime;
    // A resumed consumer sleeps until its next pull request, which members send only every 10 s. This one expires before it gets an event.
    const wake = Buffer.from('{"batch":1,"expires":1}');
    for (const { stream_name: stream, name: consumer } of await this.#setPause(
      topic,
      subscription,
      {},
    ))
      link.publish(pullSubject(link, { stream, consumer }), wake, this.#services.nextInbox("evt"));
  }

  async rewind(topic: string, subscription: string, to: Exclude<From, "new">): Promise<void> {
    const { js } = this.#services;
    const plan = await this.#ask(async () => {
      const named = await this.#settled(topic, subscription);
      const sequence = await this.#sequenceOf(named, to);
      if (sequence > named.stream.state.last_seq) return undefined;
      return planRewind(js, named, sequence, (await this.#lag.read(named)).expired);
    });
    if (!plan) return;
    await this.#ask(() => finishRewind(js, plan));
    await this.#ask(async () => this.#lag.record(await this.#find(topic, subscription)));
  }

  countRewind(topic: string, subscription: string, to: Exclude<From, "new">): Promise<EventCount> {
    return this.#ask(async () => {
      const named = await this.#settled(topic, subscription);
      const { stream, consumers } = named;
      const after = (await this.#sequenceOf(named, to)) - 1;
      const counts = await Promise.all(
        consumers.map((one) =>
          countEvents(this.#services, stream, one.config.filter_subject!, after, openFrom(one) - 1),
        ),
      );
      const events = counts.map((count) => count.events);
      // A count that is not exact includes the events of the other partitions.
      const isExact = counts.every((count) => count.isExact);
      return { events: isExact ? sum(events, Number) : Math.max(...events), isExact };
    });
  }

  async #sequenceOf({ stream }: Named, to: Exclude<From, "new">): Promise<number> {
    if (to === "all") return 1;
    if ("sequence" in to) return to.sequence;
    const query = { start_time: brokerTime(new Date(to.time)), next_by_subj: ">" };
    return (await getMessage(this.#services.js, stream.config.name, query))?.seq ?? Infinity;
  }

  /**
   * Moves a paused subscription past the events that the listener which replaced it has handled.
   * @param handled the encoded ranges of those that lie after `sequence`
   */
  async advance(
    topic: string,
    subscription: string,
    sequence: number,
    handled?: string,
  ): Promise<void> {
    const { js } = this.#services;
    const plan = await this.#ask(async () => {
      const named = await this.#settled(topic, subscription);
      if (!named.consumers.every(({ paused }) => paused)) return undefined;
      return planRewind(js, named, sequence, 0, { handled });
    });
    if (plan) await this.#ask(() => finishRewind(js, plan));
  }

  async remove(topic: string, subscription: string, isReplaced = false): Promise<void> {
    const { stream, consumers, plan } = await this.#ask(() => this.#find(topic, subscription));
    if (consumers.some((one) => one.num_waiting > 0 || (isWorking(one) && !isReplaced)))
      throw new MeshError(
        "CONFLICT",
        `A process runs subscription ${subscription}, and would create it again. Stop that process first.`,
      );
    for (const { name } of plan ? [plan, ...consumers] : consumers)
      await this.#ask(() => deleteConsumer(this.#services.js, stream.config.name, name));
    await this.#subscriptions.records(topic, subscription).remove();
  }

  /** For as long as a member runs, counts and logs the events that expire, and finishes a rewind whose operator has died. */
  async watch(topic: string, subscription: string, runs: () => boolean): Promise<void> {
    const {
      js,
      store,
      runtime: { log },
    } = this.#services;
    let keepMs = 0;
    const look = async (isFirst: boolean): Promise<void> => {
      const named = await this.#find(topic, subscription);
      const { plan, stream } = named;
      keepMs = stream.config.max_age / NS_PER_MS;
      if (plan && (isFirst || timeOf(plan.ts) - timeOf(plan.created) > ABANDONED_MS))
        await finishRewind(js, plan);
      if (isFirst && named.consumers.some(({ paused }) => paused)) {
        const text = `subscription ${subscription} of topic ${topic} is paused, and gets no events until plexus topic resume. If a listener has replaced it, remove that first with plexus topic remove`;
        log.warn({ topic, subscription }, text);
      }
      const expired = await this.#lag.record(named);
      if (expired > 0)
        log.warn(
          { topic, subscription, expired },
          `topic ${topic} deleted ${expired} events before subscription ${subscription} had handled them`,
        );
    };
    const repeat = async (isFirst: boolean): Promise<void> => {
      if (!runs() || this.#services.closed) return;
      await ifAllowed(this.#services, `CONSUMER.LIST.${store.stream(topic)}`, () =>
        look(isFirst),
      ).catch((err: unknown) =>
        logBackgroundFailure(
          log,
          { err, topic, subscription },
          "expired events could not be counted",
        ),
      );
      setTimeout(() => void repeat(false), tallyEveryMs(keepMs)).unref();
    };
    await settledWithin(repeat(true), FIRST_LOOK_MS);
  }

  #setPause(topic: string, subscription: string, body: object): Promise<readonly ConsumerInfo[]> {
    return this.#ask(async () => {
      const { consumers } = await this.#settled(topic, subscription);
      await Promise.all(
        consumers.map(({ stream_name, name }) =>
          this.#services.js.api(`CONSUMER.PAUSE.${stream_name}.${name}`, body),
        ),
      );
      return consumers;
    });
  }

  async #list(topic: string): Promise<Named[]> {
    return subscriptionsIn(topic, ...(await this.#status.consumers(topic)));
  }

  async #find(topic: string, subscription: string): Promise<Named> {
    const found = (await this.#list(topic)).find((one) => one.subscription === subscription);
    if (found) return found;
    throw new MeshError("NO_SUBSCRIPTION", `Topic ${topic} has no subscription ${subscription}.`);
  }

  /** The subscription with all its consumers, after finishing an earlier rewind. Until then it throws an error that `#ask` retries. */
  async #settled(topic: string, subscription: string): Promise<Named> {
    const named = await this.#find(topic, subscription);
    if (isComplete(named)) return named;
    if (named.plan) await finishRewind(this.#services.js, named.plan);
    throw new MeshError(
      "NOT_CONNECTED",
      `The broker reports only ${named.consumers.length} partitions of subscription ${subscription}.`,
    );
  }

  /** Retries a request while a cluster that has just lost a node does not answer, but fails without a connection. */
  #ask<T>(request: () => Promise<T>): Promise<T> {
    const { link } = this.#services.runtime;
    return this.#services.retryUntilDecided(request, { unneeded: () => !link.connected });
  }
}

/** Names an event by the topic's parameters, or else by its partition. An operator lacks the contract's `key` function. */
function keyOf({ name, config }: ConsumerInfo, subject: string): string {
  const filter = config.filter_subject!.split(".");
  const values = subject.split(".").filter((_, at) => filter[at] === "*");
  return (
    values.map((value) => unescapeKey(value) ?? value).join(".") ||
    `partition ${name.split("+p").at(-1)}`
  );
}
