import { READY } from "./publisher.ts";

import {
  BoundedMap,
  ChurnSet,
  KINDS,
  MeshError,
  Semaphore,
  brokerSubject,
  canceledError,
  settledWithin,
  toTimerMs,
  token,
  topicPattern,
  isThenable,
  validate,
  Scope,
  ON_WAIT,
  type Duration,
  type Envelope,
  type Topic,
  type Waiting,
} from "@plexus/core";
import type { z } from "zod";
import { Lifetime } from "../../base/lifetime.ts";
import { nowUs } from "../../base/clock.ts";
import { runInScope, HandlerContext, type Context } from "../../runtime/handler-context.ts";
import { explain } from "../../base/schema-issues.ts";
import type { Cell, HistogramCell } from "../../base/metrics/histogram.ts";
import { askWithheld } from "../../transport/connection/forbidden-subjects.ts";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";
import type { Headers, LinkSubscription } from "../../transport/connection/link.ts";

import { newId, noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { visitFrame } from "../../runtime/visit-frame.ts";
import { EventOrder } from "./event-order.ts";
import { jsonEnvelope } from "./json-event.ts";
import { SeenEvents } from "./seen-events.ts";

/** The context argument of an event handler. */
export interface EventContext extends Context {
  /** The part of the event's NATS subject after `<mesh>.evt.`, or the whole subject if the topic has its own. */
  readonly subject: string;
  /** When the event was published, in microseconds since the epoch by the publisher's clock. */
  readonly sentAt: number;
  /** The event's number within its publisher and subject, from 1. */
  readonly seq: number;
}

/** Options of a subscription. */
export interface SubscribeOptions<Parameter extends string = string> {
  /** Members of a group share the events: each goes to one of them. */
  readonly group?: string;
  /** Only events whose parameters have these values, selected by the broker. */
  readonly where?: { readonly [P in Parameter]?: string | number };
  /** Events handled at a time. Default 1: one after the other, in order. */
  readonly concurrency?: number;
  /** Events that may wait for the handler; more are dropped and counted as lost. Default 65,536. */
  readonly queue?: number;
  /** How long unsubscribing waits for received events to be handled, before it cancels the handlers. Default 30 s. */
  readonly drainTimeout?: Duration;
}

/** A running subscription. Disposing it handles the events already received, and then ends it. */
export interface Subscription extends AsyncDisposable {
  /**
   * For a replay, resolves when all events that were stored at its start are handled. Rejects if the replay fails first, or with
   * `CANCELED` if it is stopped first. For other subscriptions, resolves at once.
   */
  readonly caughtUp: Promise<void>;
  /** Resolves when the subscription has stopped. Rejects with the reason if a replay cannot continue, such as `UNAUTHORIZED`. */
  readonly ended: Promise<void>;
  /** Events handled so far. */
  readonly received: number;
  /** Events known to be lost: gaps in a publisher's numbering, and events dropped because of a slow handler, a halt or shutdown. */
  readonly lost: number;
  unsubscribe(): Promise<void>;
}

const DEFAULT_QUEUE = 65_536;

/** The value of an event that has arrived. Throws `INVALID_INPUT`. */
export function eventValue(topic: Topic, input: unknown): unknown {
  const parsed = validate(topic.schema, input);
  if (parsed.success) return parsed.data;
  throw new MeshError("INVALID_INPUT", `Topic ${topic.name}: ${explain(parsed.error)}`);
}

const TERMS = { deadlineMs: Infinity, onWait: ON_WAIT.request };

/** An event that is queued or being handled. It is also the context that the handler receives. */
class Delivery extends HandlerContext implements EventContext, Waiting {
  readonly subject: string;
  readonly sentAt: number;
  readonly seq: number;
  readonly envelope: Envelope;
  readonly #subscriber: Subscriber;

  constructor(subscriber: Subscriber, runtime: Runtime, envelope: Envelope, subject: string) {
    super(new Scope(envelope, TERMS), runtime.log);
    this.#subscriber = subscriber;
    this.subject = subject;
    this.sentAt = envelope.sentAt;
    this.seq = envelope.seq;
    this.envelope = envelope;
  }

  start(): void {
    this.#subscriber.handle(this);
  }
}

/** The subscribing side of one topic. */
export class Subscriber implements Subscription {
  readonly #runtime: Runtime;
  readonly #topic: Topic;
  readonly #handler: (value: unknown, context: EventContext) => unknown;
  readonly #gate: Semaphore;
  readonly #subscription: LinkSubscription;
  /** True once the broker has accepted the subscription. */
  confirmed = false;
  readonly #grouped: boolean;
  readonly #prefix: number;
  readonly #order: EventOrder<Envelope>;
  readonly #seen = new SeenEvents();
  /** For durable JSON topics, when each recent `Nats-Msg-Id` first arrived. The stream stores no repeat of it either. */
  readonly #seenUs = new BoundedMap<string, number>(10_000);
  readonly #receivedCell: Cell;
  readonly #latency: HistogramCell;
  readonly #drainTimeoutMs: number;
  readonly #onEnd: () => void;
  readonly #running = new ChurnSet<Delivery>();
  readonly #life = new Lifetime();
  readonly caughtUp = READY;
  readonly ended = this.#life.ended;
  readonly #ignoreHalts: () => void;
  #received = 0;
  #lost = 0;
  // These fields describe the NATS message, a batch of events, that is being read.
  #subject = "";
  #topicSubject = "";
  #arrivedUs = 0;
  readonly #visit = (envelope: Envelope): void => this.#arrive(envelope);

  constructor(
    runtime: Runtime,
    topic: Topic,
    handler: (value: unknown, context: EventContext) => unknown,
    options: SubscribeOptions,
    onEnd: () => void,
  ) {
    const { concurrency = 1, queue = DEFAULT_QUEUE, group } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new MeshError("INVALID_CONTRACT", `concurrency must be 1 or more, not ${concurrency}.`);
    }
    this.#runtime = runtime;
    this.#topic = topic;
    this.#handler = handler;
    this.#drainTimeoutMs = toTimerMs(options.drainTimeout ?? "30s");
    this.#onEnd = onEnd;
    this.#gate = new Semaphore(concurrency, queue);
    this.#grouped = group !== undefined;
    this.#order = new EventOrder({
      deliver: (envelope, subject) => this.#admit(envelope, subject),
      lose: (count) => this.#lose(count, "gap"),
      // A single broker keeps the order. Held events enter the queue at once, and must leave room for those that follow.
      capacity: () => (runtime.link.clustered ? (queue - this.#gate.queued) / 4 : 0),
      afterArrivals: (work) => runtime.link.afterArrivals(work),
    });
    const subject = brokerSubject(runtime.subjects.mesh, topic, topicPattern(topic, options.where));
    this.#prefix = topic.subject ? 0 : runtime.subjects.event("").length;
    this.#receivedCell = runtime.metrics.received.with({ topic: topic.name });
    this.#latency = runtime.metrics.eventLatency;
    this.#ignoreHalts = runtime.halts.watch(() =>
      runtime.halts.cancelStopped(this.#running, runtime.halts.stopProcess()),
    );
    const about = { topic: topic.name };
    this.#subscription = subscribeWithRetry(
      runtime.link,
      subject,
      (data, from, _reply, headers) => {
        this.#subject = from;
        this.#topicSubject = from.slice(this.#prefix);
        this.#arrivedUs = nowUs();
        if (topic.subject) this.#arriveAsJson(data, headers);
        else visitFrame(runtime, data, this.#visit, from);
      },
      {
        ...(group === undefined ? {} : { queue: token("Group", group) }),
        onRefused: (error) => {
          if (!this.confirmed) return; // the initial refusal is reported to the caller of subscribe
          runtime.log.error({ err: error, ...about }, "a subscription gets no events any more");
        },
        onRestored: () => runtime.log.warn(about, "a subscription gets events again"),
      },
    );
    void this.#warnOfGaps(subject);
  }

  async #warnOfGaps(subject: string): Promise<void> {
    const { link, log } = this.#runtime;
    const denied = await askWithheld(link, subject);
    if (denied.length === 0 || this.refusal) return;
    const text = `a subscription misses events: this user of the broker is denied ${denied.join(", ")}`;
    log.warn({ topic: this.#topic.name, denied }, text);
  }

  /** The error with which the broker refused the subscription, if any. */
  get refusal(): MeshError | undefined {
    return this.#subscription.refusal;
  }

  get received(): number {
    return this.#received;
  }

  get lost(): number {
    return this.#lost;
  }

  unsubscribe(): Promise<void> {
    return this.#life.stop(() => this.#end());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.unsubscribe();
  }

  /** Runs the handler for one event; the gate has given it a slot. */
  handle(delivery: Delivery): void {
    if (this.#runtime.halts.ofProcess) {
      this.#lose(1, "halted");
      this.#gate.release();
      return;
    }
    if (this.#runtime.halts.skips(delivery, this.#topic.name)) return this.#gate.release();
    let value: unknown;
    try {
      value = eventValue(this.#topic, delivery.envelope.value);
    } catch (error) {
      noteBadMessage(this.#runtime, error, delivery.subject);
      this.#gate.release();
      return;
    }
    this.#received++;
    this.#runtime.figures.topics.received(this.#topic.name);
    this.#receivedCell.value++;
    try {
      const { scope } = delivery;
      const traced = this.#runtime.spans?.around(this.#handler, scope, "event", this.#topic);
      const result = runInScope(scope, traced ?? this.#handler, value, delivery);
      if (isThenable(result) && result !== READY) {
        this.#running.add(delivery);
        result.then(
          () => this.#done(delivery),
          (error: unknown) => this.#failed(delivery, error),
        );
      } else this.#gate.release();
    } catch (error) {
      this.#failed(delivery, error);
    }
  }

  #done(delivery: Delivery): void {
    this.#running.delete(delivery);
    delivery.scope.end();
    this.#gate.release();
  }

  #failed(delivery: Delivery, error: unknown): void {
    const topic = this.#topic.name;
    this.#runtime.metrics.handlerErrors.with({ topic }).value++;
    this.#runtime.log.warn({ err: error, topic, trace: delivery.traceId }, "subscriber failed");
    this.#done(delivery);
  }

  #arrive(envelope: Envelope): void {
    if (envelope.kind !== KINDS.event) {
      noteBadMessage(this.#runtime, new MeshError("BAD_MESSAGE", "Not an event."), this.#subject);
      return;
    }
    this.#latency.observe(Math.max(0, this.#arrivedUs - envelope.sentAt) / 1e6);
    if (this.#topic.durable && !this.#seen.add(envelope, this.#runtime.link.clustered)) return;
    // A group member sees only a share of the numbers.
    if (this.#grouped || envelope.seq === 0) this.#admit(envelope, this.#topicSubject);
    else this.#order.arrive(envelope, this.#topicSubject);
  }

  #arriveAsJson(data: Uint8Array, headers: Headers | undefined): void {
    const [topic, subject, now] = [this.#topic, this.#subject, this.#arrivedUs];
    const header = (name: string, match?: "insensitive") => headers?.get(name, match);
    const id = header("Nats-Msg-Id");
    if (id && topic.durable) {
      if (now - (this.#seenUs.get(id) ?? 0) < topic.durable.dedupeMs * 1_000) return;
      this.#seenUs.set(id, now);
    }
    try {
      this.#admit(jsonEnvelope(topic, { subject, data, header }, newId(), now), this.#topicSubject);
    } catch (error) {
      noteBadMessage(this.#runtime, error, subject);
    }
  }

  #admit(envelope: Envelope, subject: string): void {
    const delivery = new Delivery(this, this.#runtime, envelope, subject);
    if (!this.#gate.admit(delivery)) this.#lose(1, "slow_consumer");
  }

  #lose(count: number, reason: string): void {
    const topic = this.#topic.name;
    this.#lost += count;
    const cell = this.#runtime.metrics.lost.with({ topic, reason });
    if (cell.value === 0) this.#runtime.log.warn({ topic, reason, count }, "events lost");
    cell.value += count;
  }

  async #end(): Promise<void> {
    await this.#subscription.drain();
    this.#order.flush();
    this.#ignoreHalts();
    if (!(await settledWithin(this.#gate.idle(), this.#drainTimeoutMs))) {
      this.#lose(this.#gate.clear(), "shutdown");
      const reason = canceledError("The subscription has ended.");
      for (const { scope } of this.#running) scope.cancel(reason);
    }
    this.#onEnd();
  }
}

/** A handler for a topic's events. */
export type EventHandler<T extends Topic> = (
  value: z.output<T["schema"]>,
  context: EventContext,
) => unknown;
