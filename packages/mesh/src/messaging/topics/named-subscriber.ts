import {
  checkFrom,
  ChurnSet,
  MeshError,
  Semaphore,
  isMeshError,
  settledWithin,
  toMeshError,
  toTimerMs,
  token,
  type Topic,
} from "@plexus/core";
import { isThenable, runInScope } from "../../runtime/handler-context.ts";
import { EventFailures } from "./event-failures.ts";
import { eventValue, type Subscription } from "./subscriber.ts";
import type { Cell } from "../../base/histogram.ts";
import { assertCanFetch } from "../../transport/connection/permission-probe.ts";
import type { Delivery } from "../../transport/jetstream/delivery.ts";
import type { ConsumerAddress } from "../../transport/jetstream/pull-requests.ts";
import { ContinuousPull } from "../../transport/jetstream/continuous-pull.ts";
import type { From } from "../../transport/stores/cursor-store.ts";
import { noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import {
  StoredEvent,
  type NamedSubscribeOptions,
  type StoredEventContext,
} from "./stored-event.ts";
import { ACK, Lane, NAK, type LaneOwner } from "./lane.ts";
import { readStored } from "./read-stored.ts";
import type { TopicServices } from "./services.ts";
import { READY } from "./publisher.ts";

const OPTIONS = { window: 256 }; // messages requested per partition; the broker still sends one at a time
const MIN_ACK_WAIT_MS = 300;
const HAND_BACK_MS = 500; // time allowed for canceled handlers to end
const LAG_MS = 100; // time for the end of a halt to reach other processes

/** One member of a durable, named subscription. It handles one event per partition at a time. */
export class NamedSubscriber implements Subscription, LaneOwner {
  readonly caughtUp = READY;
  readonly #services: TopicServices;
  readonly #runtime: Runtime;
  readonly #topic: Topic;
  readonly #handler: (value: unknown, context: StoredEventContext) => unknown;
  readonly #name: string;
  readonly #from: From;
  readonly #where: NamedSubscribeOptions["where"];
  readonly #failures: EventFailures;
  readonly #ackWaitMs: number;
  readonly #drainTimeoutMs: number;
  readonly #gate: Semaphore;
  readonly #prefix: number;
  readonly #onEnd: () => void;
  readonly #receivedCell: Cell;
  readonly #redeliveredCell: Cell;
  readonly #running = new ChurnSet<StoredEvent>();
  /** Events whose turn has come, held back until a halt ends. */
  #halted: StoredEvent[] = [];
  #ignoreHalts: (() => void) | undefined;
  #lanes: Lane[] = [];
  #beats: NodeJS.Timeout | undefined;
  #received = 0;
  #recovering = false;
  #ended: Promise<void> | undefined;
  #onIdle: (() => void) | undefined;

  constructor(
    services: TopicServices,
    topic: Topic,
    handler: (value: unknown, context: StoredEventContext) => unknown,
    options: NamedSubscribeOptions,
    onEnd: () => void,
  ) {
    const { name, from = "new", where, ackWait = "5s" } = options;
    const { concurrency = topic.durable?.partitions ?? 1 } = options;
    const ensure = (condition: boolean, text: string): void => {
      if (!condition) throw new MeshError("INVALID_CONTRACT", `Subscription ${name}: ${text}.`);
    };
    checkFrom(from);
    ensure(!("group" in options), "members of a name are a group already");
    ensure(Number.isInteger(concurrency) && concurrency >= 1, "concurrency must be 1 or more");
    this.#ackWaitMs = toTimerMs(ackWait);
    ensure(this.#ackWaitMs >= MIN_ACK_WAIT_MS, `ackWait must be at least ${MIN_ACK_WAIT_MS} ms`);
    this.#services = services;
    this.#runtime = services.runtime;
    this.#topic = topic;
    this.#handler = handler;
    this.#name = token("Subscription", name);
    this.#from = from;
    this.#where = where;
    this.#failures = new EventFailures(services, topic, options);
    this.#drainTimeoutMs = toTimerMs(options.drainTimeout ?? "30s");
    this.#gate = new Semaphore(concurrency);
    this.#prefix = topic.subject ? 0 : this.#runtime.subjects.event("").length;
    this.#onEnd = onEnd;
    const { received, redelivered } = this.#runtime.metrics;
    this.#receivedCell = received.with({ topic: topic.name });
    this.#redeliveredCell = redelivered.with({ topic: topic.name, subscription: name });
  }

  get received(): number {
    return this.#received;
  }

  /** Events given up by this member. */
  get lost(): number {
    return this.#failures.givenUp;
  }

  /** Starts the subscription. Every event that is published after this resolves will be delivered. */
  async open(): Promise<void> {
    const { link } = this.#runtime;
    const addresses = await this.#services.retryUntilDecided(() => this.#make());
    const inbox = this.#services.nextInbox("evt");
    this.#lanes = addresses.map((address, partition) => {
      const lane = new Lane(this, partition);
      lane.pull = new ContinuousPull(link, `${inbox}.p${partition}`, address, OPTIONS, {
        take: (delivery) => lane.take(delivery),
        failed: (why) => void this.#recover(why),
      });
      return lane;
    });
    this.#beats = setInterval(() => {
      for (const lane of this.#lanes) lane.beat();
    }, this.#ackWaitMs / 3);
    this.#ignoreHalts = this.#runtime.halts.watch(() => this.#obeyHalts());
    const refusals = await Promise.all(this.#lanes.map((lane) => lane.pull!.refusal()));
    const refusal = refusals.find((one) => one !== undefined);
    if (refusal === undefined) return;
    await this.unsubscribe();
    throw refusal;
  }

  restored(): void {
    for (const lane of this.#lanes) lane.restored();
  }

  unsubscribe(): Promise<void> {
    return (this.#ended ??= this.#end());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.unsubscribe();
  }

  event(delivery: Delivery, partition: number): StoredEvent {
    if (delivery.deliveries > 1) this.#redeliveredCell.value++;
    const place = { subject: delivery.subject.slice(this.#prefix), partition };
    const { log } = this.#runtime;
    return new StoredEvent(readStored(this.#topic, delivery), delivery, place, log, (event) =>
      this.#start(event),
    );
  }

  admit(event: StoredEvent): void {
    this.#gate.admit(event);
  }

  async unreadable(delivery: Delivery, lane: Lane, error: MeshError): Promise<void> {
    noteBadMessage(this.#runtime, error, delivery.subject);
    lane.answer(delivery, await this.#failures.answer(delivery, error));
    lane.pull?.release(delivery);
  }

  answer(ack: string, answer: Uint8Array): boolean {
    return this.#runtime.link.publish(ack, answer);
  }

  /** Runs the handler for an event that is next in its partition and has a slot. */
  #start(event: StoredEvent): void {
    if (this.#runtime.halts.ofProcess) {
      this.#hold(event);
      return;
    }
    if (event.deliveries > this.#failures.maxDeliveries) {
      const text = `It was delivered ${event.deliveries - 1} times, and its handler never ended.`;
      this.#concludeFailed(event, new MeshError("AGENT_LOST", text));
      return;
    }
    try {
      const value = eventValue(this.#topic, event.envelope);
      this.#received++;
      this.#runtime.figures.topics.received(this.#topic.name);
      this.#receivedCell.value++;
      const traced = this.#runtime.spans?.around(this.#handler, event, "event", this.#topic);
      const result = runInScope(event, traced ?? this.#handler, value, event);
      if (!isThenable(result)) this.#conclude(event, ACK);
      else {
        this.#running.add(event);
        result.then(
          () => this.#conclude(event, ACK),
          (error: unknown) => this.#concludeFailed(event, error),
        );
      }
    } catch (error) {
      this.#concludeFailed(event, error);
    }
  }

  #concludeFailed(event: StoredEvent, thrown: unknown): void {
    if (event.canceled) {
      this.#conclude(event, NAK); // a cancellation is not a failure of the handler
      return;
    }
    const error = toMeshError(thrown);
    if (error.code !== "HALTED") {
      void this.#failures.answer(event, error).then((answer) => this.#conclude(event, answer));
      return;
    }
    this.#hold(event);
    // The halt has already ended, but the refusing process may not know that yet, so retry shortly.
    if (!this.#runtime.halts.explain(error)) setTimeout(() => this.#goOn(), LAG_MS).unref();
  }

  /** Holds an event during a halt. Heartbeats continue, so the halt uses up no deliveries. On shutdown the event is handed back. */
  #hold(event: StoredEvent): void {
    this.#running.delete(event);
    if (this.#ended) this.#conclude(event, NAK);
    else this.#halted.push(event);
  }

  #obeyHalts(): void {
    const reason = this.#runtime.halts.stopProcess();
    if (reason) for (const event of this.#running) event.cancel(reason);
    this.#goOn();
  }

  #goOn(): void {
    for (const event of this.#halted.splice(0)) this.#start(event);
  }

  #conclude(event: StoredEvent, answer: Uint8Array): void {
    this.#running.delete(event);
    this.#lanes[event.partition]?.done(event, answer);
    this.#gate.release();
    if (this.#ended && this.#idle) this.#onIdle?.();
  }

  /** Creates the subscription's consumers, unless they exist. */
  async #make(): Promise<ConsumerAddress[]> {
    const { store } = this.#services;
    await store.open(this.#topic);
    const addresses = await store.subscription(
      this.#topic,
      this.#name,
      this.#from,
      this.#where ?? {},
      this.#ackWaitMs,
    );
    await assertCanFetch(this.#runtime.link, addresses, true);
    return addresses;
  }

  /** Recovers from a consumer that does not answer: recreates missing consumers, and pulls again. */
  async #recover(why: string): Promise<void> {
    if (this.#ended || this.#recovering) return;
    this.#recovering = true;
    const { log } = this.#runtime;
    const about = { topic: this.#topic.name, subscription: this.#name, why };
    try {
      await this.#services.resume(
        () => this.#make(),
        () => this.#ended !== undefined,
      );
      log.debug(about, "asking for events again");
      for (const lane of this.#lanes) {
        if (why.includes("Leadership")) lane.remember(); // the consumers have a new leader, which may lack recent acks
        lane.pull?.resume();
      }
    } catch (error) {
      if (this.#ended || isMeshError(error, "CANCELED")) return;
      log.error({ err: error, ...about }, "a subscription gets no events any more");
    } finally {
      this.#recovering = false;
    }
  }

  get #idle(): boolean {
    return this.#lanes.every((lane) => lane.idle);
  }

  async #end(): Promise<void> {
    await Promise.all(this.#lanes.map((lane) => lane.stop()));
    this.#ignoreHalts?.();
    for (const event of this.#halted.splice(0)) this.#conclude(event, NAK);
    if (!(await this.#idleWithin(this.#drainTimeoutMs))) {
      const reason = new MeshError("CANCELED", "The subscription has ended.");
      for (const lane of this.#lanes) lane.handBack(reason);
      await settledWithin(this.#gate.idle(), HAND_BACK_MS);
    }
    clearInterval(this.#beats);
    await this.#runtime.link.settle(); // make sure that the broker has received every acknowledgement
    this.#onEnd();
  }

  /** Resolves true once no event is being handled, or false after `ms`. */
  #idleWithin(ms: number): Promise<boolean> {
    if (this.#idle) return Promise.resolve(true);
    return settledWithin(new Promise<void>((idle) => (this.#onIdle = idle)), ms);
  }
}
