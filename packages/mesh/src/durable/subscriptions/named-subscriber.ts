import {
  checkFrom,
  ignoring,
  MeshError,
  Semaphore,
  settledWithin,
  sleep,
  toTimerMs,
  type Topic,
} from "@plexus/core";
import { drainLimits, type DrainLimits } from "../../base/drain-limits.ts";
import { Lifetime } from "../../base/lifetime.ts";
import type { Cell } from "../../base/metrics/histogram.ts";
import { countEvents } from "../../messaging/topics/event-count.ts";
import { unstatedFrom } from "../../messaging/topics/first-start.ts";
import { READY } from "../../messaging/topics/publisher.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type {
  NamedEventHandler,
  NamedSubscribeOptions,
} from "../../messaging/topics/stored-event.ts";
import type { Subscription } from "../../messaging/topics/subscriber.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { assertCanFetch } from "../../transport/connection/permission-probe.ts";
import { isNoConsumer } from "../../transport/jetstream/error.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import type { ConsumerAddress } from "../../transport/pulling/pull-requests.ts";
import type { From } from "../../transport/stores/cursor-store.ts";
import type { RetryConsumer } from "../dead-letters/retry-consumer.ts";
import { EventLetters } from "./event-letters.ts";
import type { OwnerRecords } from "../records/owner-records.ts";
import { Executions } from "./executions.ts";
import { Intake } from "./intake.ts";
import { ACK, Lane, NAK, type LaneOwner } from "./lane.ts";
import { OpenEvent, RETRIES } from "./open-event.ts";

const MIN_ACK_WAIT_MS = 300;
const HAND_BACK_MS = 500; // time allowed for the last events to return to the broker
const REFUSED_MS = 1_000; // the pause before a member asks again for consumers that were refused
const QUEUED_MS = 1_000; // how long an event waits for a slot before the member returns it to the broker

/** One member of a durable, named subscription. It handles one event per partition at a time. */
export class NamedSubscriber implements Subscription, LaneOwner {
  readonly #life = new Lifetime();
  readonly caughtUp = READY;
  readonly ended = this.#life.ended;
  readonly #services: TopicServices;
  readonly #runtime: Runtime;
  readonly #topic: Topic;
  readonly #name: string;
  readonly #from: From | undefined;
  readonly #where: NamedSubscribeOptions["where"];
  readonly #records: OwnerRecords;
  readonly #retries: RetryConsumer;
  readonly #executions: Executions;
  readonly #ackWaitMs: number;
  readonly #drainLimits: DrainLimits;
  readonly #gate: Semaphore;
  readonly #onEnd: () => void;
  readonly #redeliveredCell: Cell;
  /** The lanes by partition. The lane of retried dead letters comes last, once there is one. */
  #lanes: Lane[] = [];
  /** Undefined if the member has a slot for each partition. */
  #intake: Intake | undefined;
  #ignoreHalts: (() => void) | undefined;
  #beats: NodeJS.Timeout | undefined;
  /** When the topic's stream was created, as the broker last reported it. */
  #born: string | undefined;
  /** A copy of the position in an existing stream, whose owner or limits can delete the consumer. */
  #position: { doneUpTo: number } | undefined;
  /** The events that have outlasted their stream. Their sequences mean nothing in the new one. */
  readonly #outdated = new WeakSet<OpenEvent>();
  #recovering = false;
  #onIdle: (() => void) | undefined;

  constructor(
    records: OwnerRecords,
    services: TopicServices,
    topic: Topic,
    handler: NamedEventHandler<Topic>,
    options: NamedSubscribeOptions,
    onEnd: () => void,
  ) {
    const { name, from, where, ackWait = "5s" } = options;
    const { concurrency = (topic.durable?.partitions ?? 1) + 1 } = options; // one more for retried dead letters
    const ensure = (condition: boolean, text: string): void => {
      if (!condition) throw new MeshError("INVALID_CONTRACT", `Subscription ${name}: ${text}.`);
    };
    if (from !== undefined) checkFrom(from);
    ensure(!("group" in options), "members of a name are a group already");
    ensure(Number.isInteger(concurrency) && concurrency >= 1, "concurrency must be 1 or more");
    this.#ackWaitMs = toTimerMs(ackWait);
    ensure(this.#ackWaitMs >= MIN_ACK_WAIT_MS, `ackWait must be at least ${MIN_ACK_WAIT_MS} ms`);
    this.#services = services;
    this.#runtime = services.runtime;
    this.#topic = topic;
    this.#name = name;
    this.#from = from;
    this.#where = where;
    this.#records = records;
    const letters = new EventLetters(services, records, topic);
    this.#retries = letters.retries(this.#ackWaitMs, (address) => this.#pullRetries(address));
    this.#executions = new Executions(services, letters, topic, handler, options, {
      conclude: (event, answer) => this.#conclude(event, answer),
      postpone: (...given) => this.#postpone(...given),
      handBack: (event) => void this.#handBack(event),
    });
    this.#drainLimits = drainLimits(options.drainTimeout);
    this.#gate = new Semaphore(concurrency);
    this.#onEnd = onEnd;
    const { redelivered } = this.#runtime.metrics;
    this.#redeliveredCell = redelivered.with({ topic: topic.name, subscription: name });
  }

  get received(): number {
    return this.#executions.received;
  }

  /** Events given up by this member. */
  get lost(): number {
    return this.#executions.failures.givenUp;
  }

  /** Starts the subscription. Every event that is published after this resolves will be delivered. */
  async open(): Promise<void> {
    const addresses = await this.#services.retryUntilDecided(() => this.#make());
    this.#lanes = addresses.map((address, i) => new Lane(this, this.#services, address, i));
    if (this.#gate.capacity >= addresses.length) for (const lane of this.#lanes) lane.open();
    else this.#intake = new Intake(this.#lanes, this.#gate, this.#runtime.link);
    this.#intake?.update();
    this.#beats = setInterval(() => this.#beat(), this.#ackWaitMs / 3);
    this.#ignoreHalts = this.#runtime.halts.watch(() => this.#haltsChanged());
    const refusals = await Promise.all(this.#lanes.map((lane) => lane.refusal()));
    const refusal = refusals.find((one) => one !== undefined);
    if (refusal === undefined) return this.#retries.watch();
    await this.unsubscribe();
    throw refusal;
  }

  restored(): void {
    for (const lane of this.#lanes) lane.restored();
    this.#retries.watch();
  }

  unsubscribe(): Promise<void> {
    return this.#life.stop(() => this.#end());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.unsubscribe();
  }

  event(delivery: Delivery, lane: Lane): OpenEvent {
    if (delivery.deliveries > 1) this.#redeliveredCell.value++;
    return new OpenEvent(delivery, lane, this.#records, this.#start);
  }

  admit(event: OpenEvent): void {
    if (this.#executions.draining) return void this.#handBack(event);
    event.state = "queued";
    if (this.#gate.isFull())
      event.timer = setTimeout(() => void this.#passOn(event).catch(() => undefined), QUEUED_MS);
    if (this.#gate.isFull()) this.#spare(event);
    this.#gate.admit(event);
    this.#intake?.update();
  }

  skip(event: OpenEvent): void {
    this.#conclude(event, ACK);
  }

  failed(why: string): void {
    void this.#recover(why);
  }

  /** Called when an event has a slot. */
  readonly #start = (event: OpenEvent): void => {
    if (event.state !== "queued") return this.#gate.release(); // the event was returned while it waited
    clearTimeout(event.timer);
    event.state = "running";
    this.#executions.start(event);
  };

  /** Moves an event to a state without a slot. */
  #leave(event: OpenEvent, state: "postponed" | "leaving" | "ended"): void {
    const hadSlot = event.state === "running";
    event.state = state;
    clearTimeout(event.timer);
    if (hadSlot) this.#gate.release();
    this.#intake?.update(hadSlot);
  }

  #conclude(event: OpenEvent, answer: Uint8Array | undefined): void {
    if (event.ended) return;
    if (answer === ACK) {
      event.effects.unpin();
      this.#advance(event);
    }
    this.#lanes.at(event.partition)!.done(event, answer);
    this.#leave(event, "ended");
    if (this.#life.isStopping && this.#idle) this.#onIdle?.();
  }

  #advance(event: OpenEvent): void {
    if (this.#position && event.partition !== RETRIES && !this.#outdated.has(event))
      this.#position.doneUpTo = event.delivery.sequence;
  }

  /** Keeps an event for later. Heartbeats continue, so the broker counts no delivery. */
  #postpone(event: OpenEvent, ms: number, endWait?: () => void): void {
    event.endWait = endWait;
    if (this.#life.isStopping) return void this.#handBack(event);
    this.#leave(event, "postponed");
    this.#spare(event);
    const wake = async (): Promise<void> => {
      await this.#dropIfRewound(event);
      if (event.state === "postponed") this.admit(event);
    };
    event.timer = setTimeout(() => void wake(), ms);
  }

  /** An operator may have ended a halt, or have continued or stopped a paused loop. */
  #haltsChanged(): void {
    this.#executions.resume();
    for (const event of this.#events) {
      if (event.state !== "postponed" || event.history.at(-1)?.code !== "HALTED") continue;
      clearTimeout(event.timer);
      event.endWait?.();
      this.admit(event);
    }
  }

  /** Keeps further deaths from counting against an event that only waits here. A first delivery is not worth the write. */
  #spare(event: OpenEvent): void {
    if (event.attempt > 1) void event.countDeath(false);
  }

  async #dropIfRewound(event: OpenEvent): Promise<void> {
    if ((await event.isRewound()) && event.state === "postponed") this.#conclude(event, undefined);
  }

  #beat(): void {
    for (const lane of this.#lanes) {
      lane.beat();
      const [first, next] = lane.events;
      if (next && first?.state === "postponed") void this.#dropIfRewound(first);
    }
  }

  /** Leaves an event that has found no slot to the other members. */
  async #passOn(event: OpenEvent): Promise<void> {
    // The bound keeps an event from circling among members that are all busy.
    if (event.delivery.deliveries >= this.#executions.failures.maxDeliveries) return;
    if ((await this.#records.open()) && event.state === "queued") await this.#handBack(event);
  }

  /** Returns an event to the broker, with a note that this delivery does not count. */
  async #handBack(event: OpenEvent): Promise<void> {
    if (event.ended || event.state === "leaving") return;
    this.#leave(event, "leaving");
    if (this.#runtime.link.connected) await event.note(1);
    this.#conclude(event, NAK);
  }

  #pullRetries(address: ConsumerAddress): void {
    const lane = new Lane(this, this.#services, address, RETRIES);
    this.#lanes.push(lane);
    if (this.#intake) this.#intake.add(lane);
    else lane.open();
  }

  /** Creates the subscription's consumers, unless they exist. */
  async #make(): Promise<ConsumerAddress[]> {
    const { store } = this.#services;
    await store.open(this.#topic);
    const { born } = await store.extent(store.source(this.#topic).stream);
    const addresses = await store.subscription(
      this.#topic,
      this.#name,
      await this.#startIn(born),
      this.#where ?? {},
      this.#ackWaitMs,
    );
    if (this.#topic.stream) {
      const { doneUpTo, isNew } = addresses[0]!;
      if (isNew && !this.#position) await this.#warnIfRecreated(born, doneUpTo);
      if (born !== this.#born)
        for (const event of this.#lanes[0]?.events ?? []) this.#outdated.add(event);
      this.#position = { doneUpTo };
    }
    this.#born = born;
    await assertCanFetch(this.#runtime.link, addresses, true);
    await this.#retries.repair();
    return addresses;
  }

  /** Warns if a new consumer skips events of a recreated stream, which has lost all positions. */
  async #warnIfRecreated(born: string, upTo: number): Promise<void> {
    const { js, store } = this.#services;
    const [topic, subscription] = [this.#topic.name, this.#name];
    // A topic gets a stream for its own records only after the existing stream was found.
    const own = await store.extent(store.stream(topic));
    if (Date.parse(born) <= Date.parse(own.born)) return;
    const { stream, subject } = store.source(this.#topic, this.#where);
    const info = await js.info(stream);
    const { events, isExact } = await countEvents(this.#services, info, subject, 0, upTo);
    if (events === 0) return;
    const text = `stream ${stream} was created again at ${born}, and has no position of subscription ${subscription}, which now passes over ${isExact ? "" : "at most "}${events} stored events. To handle them, use plexus topic rewind`;
    this.#runtime.log.warn({ topic, subscription, events }, text);
  }

  /** Where a missing consumer starts. @param born when the topic's stream was created */
  async #startIn(born: string): Promise<From> {
    if (this.#born !== undefined && born !== this.#born) return "all";
    if (this.#position) return { sequence: this.#position.doneUpTo + 1 };
    if (this.#from !== undefined) return this.#from;
    const [name, topic, where] = [this.#name, this.#topic, this.#where];
    const { js, store } = this.#services;
    const { stream } = store.source(topic);
    const info = js.api(`CONSUMER.INFO.${stream}.${store.consumerName(topic, name, 0)}`, {});
    if (await info.catch(ignoring(isNoConsumer))) return "new"; // the consumer keeps its own start
    return unstatedFrom(this.#services, { name, topic, where, siblings: [] });
  }

  /** Recovers from a consumer that does not answer: recreates missing consumers, and pulls again. */
  async #recover(why: string): Promise<void> {
    if (this.#life.isStopping || this.#recovering) return;
    this.#recovering = true;
    const { log, stalls } = this.#runtime;
    const [topic, subscription] = [this.#topic.name, this.#name];
    const operation = { agent: `subscription ${subscription}`, what: `read topic ${topic}` };
    const isOver = () => this.#life.isStopping || this.#services.closed;
    while (!isOver()) {
      try {
        await this.#services.resume(() => this.#make(), isOver);
        log.debug({ topic, subscription, why }, "asking for events again");
        for (const lane of this.#lanes) lane.resume(why.includes("Leadership")); // a new leader may lack recent acks
        break;
      } catch (error) {
        if (isOver()) break;
        // The broker has refused, but an owner can bring a stream back, and an operator a right.
        stalls.failed(operation, error, 0);
        await sleep(REFUSED_MS);
      }
    }
    stalls.succeeded(operation);
    this.#recovering = false;
  }

  get #events(): OpenEvent[] {
    return this.#lanes.flatMap((lane) => lane.events);
  }

  get #idle(): boolean {
    return this.#lanes.every((lane) => lane.idle);
  }

  /** Stops pulling, waits for running handlers and then for their model calls and effects, and returns the other events. */
  async #end(): Promise<void> {
    this.#retries.close();
    await Promise.all(this.#lanes.map((lane) => lane.stop()));
    this.#ignoreHalts?.();
    const handBack = (state: OpenEvent["state"]): void => {
      for (const event of this.#events) if (event.state === state) void this.#handBack(event);
    };
    const idle = new Promise<void>((resolve) => (this.#onIdle = resolve));
    const drained = this.#executions.drain(this.#drainLimits, idle);
    handBack("postponed");
    if (this.#idle) this.#onIdle?.();
    if (!(await settledWithin(idle, this.#drainLimits.workMs))) handBack("queued");
    const inTime = await drained;
    const finish = () => this.#finish(inTime, idle);
    await this.#runtime.heldKeys.afterRelease(this.#executions.held, finish);
  }

  async #finish(inTime: boolean, idle: Promise<void>): Promise<void> {
    if (!inTime) {
      await Promise.all(this.#events.map((event) => this.#handBack(event)));
      await settledWithin(idle, HAND_BACK_MS);
    }
    clearInterval(this.#beats);
    await this.#runtime.link.settle(); // make sure that the broker has received every acknowledgement
    await settledWithin(this.#records.flush(), HAND_BACK_MS);
    this.#onEnd();
  }
}
