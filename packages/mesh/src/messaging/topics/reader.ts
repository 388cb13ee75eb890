import {
  canceledError,
  checkFrom,
  ChurnSet,
  Semaphore,
  settledWithin,
  toMeshError,
  toTimerMs,
  isThenable,
  ON_WAIT,
  Scope,
  type Topic,
  type MeshError,
} from "@plexus/core";
import { Lifetime } from "../../base/lifetime.ts";
import { runInScope } from "../../runtime/handler-context.ts";
import { eventValue, type Subscription } from "./subscriber.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import { noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { StreamCursor } from "../../runtime/stream-cursor.ts";
import { StoredEvent, type ReplayOptions, type StoredEventContext } from "./stored-event.ts";
import { eventSubject, isExpiryMarker, readStored } from "./read-stored.ts";
import type { TopicServices } from "./services.ts";

const WINDOW = 512; // the most events that are requested or waiting for the handler

/**
 * Reads a durable topic in order from a given point, and continues with new events. It acknowledges nothing: it keeps its position only in
 * memory, and restarts from there if a delivery is missing.
 */
export class TopicReader implements Subscription {
  readonly #life = new Lifetime();
  readonly caughtUp = this.#life.caughtUp;
  readonly ended = this.#life.ended;
  readonly #runtime: Runtime;
  readonly #topic: Topic;
  readonly #handler: (value: unknown, context: StoredEventContext) => unknown;
  readonly #drainTimeoutMs: number;
  readonly #gate = new Semaphore(1);
  readonly #onEnd: () => void;
  readonly #running = new ChurnSet<StoredEvent>();
  readonly #ignoreHalts: () => void;
  /** The next event, held back while this process is halted. */
  #halted: StoredEvent | undefined;
  /** How many of the initially stored events are still unhandled. Infinity until all of them have arrived. */
  #left = Infinity;
  /** The number of events that have arrived and are not handled yet. */
  #inHand = 0;
  readonly #showsStopped: boolean;
  readonly #cursor: StreamCursor;
  #received = 0;

  constructor(
    services: TopicServices,
    topic: Topic,
    handler: (value: unknown, context: StoredEventContext) => unknown,
    options: ReplayOptions,
    onEnd: () => void,
  ) {
    checkFrom(options.from);
    this.#runtime = services.runtime;
    this.#topic = topic;
    this.#handler = handler;
    this.#drainTimeoutMs = toTimerMs(options.drainTimeout ?? "30s");
    this.#onEnd = onEnd;
    this.#showsStopped = options.showsStopped === true;
    const { store } = services;
    const { from, where = {} } = options;
    const source = {
      open: () => store.open(topic),
      ...store.source(topic, where),
    };
    const events = {
      caughtUp: () => this.#await(this.#inHand),
      take: (delivery: Delivery) => this.#take(delivery),
      failed: (error: MeshError) => void this.#fail(error),
    };
    this.#cursor = new StreamCursor(services, source, from, events, WINDOW);
    this.#ignoreHalts = this.#runtime.halts.watch(() => {
      if (!this.#showsStopped) this.#runtime.halts.cancelStopped(this.#running);
      this.#goOn();
    });
  }

  get received(): number {
    return this.#received;
  }

  get lost(): number {
    return 0;
  }

  async open(): Promise<void> {
    try {
      await this.#cursor.open();
    } catch (error) {
      await this.unsubscribe();
      throw error;
    }
  }

  unsubscribe(): Promise<void> {
    return this.#life.stop(() => this.#end());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.unsubscribe();
  }

  #await(events: number): void {
    this.#left = events;
    if (events === 0) this.#life.catchUp();
  }

  #take(delivery: Delivery): void {
    if (isExpiryMarker(delivery)) return this.#cursor.release(delivery);
    this.#inHand++;
    const subject = eventSubject(this.#topic, delivery.subject);
    const last = subject.slice(subject.lastIndexOf(".p") + 2);
    const several = (this.#topic.durable?.partitions ?? 1) > 1;
    const place = { subject, partition: several ? Number(last) : 0 };
    const { log } = this.#runtime;
    try {
      const envelope = readStored(this.#topic, delivery);
      const scope = new Scope(envelope, { deadlineMs: Infinity, onWait: ON_WAIT.submitted });
      const event = new StoredEvent(scope, log, { envelope, message: delivery, ...place });
      this.#gate.admit({ start: () => this.#start(event) });
    } catch (error) {
      noteBadMessage(this.#runtime, error, delivery.subject);
      this.#handled(delivery);
    }
  }

  #start(event: StoredEvent): void {
    if (this.#life.isStopping) {
      this.#gate.release();
      return;
    }
    if (this.#runtime.halts.ofProcess) {
      this.#halted = event;
      return;
    }
    if (!this.#showsStopped && this.#runtime.halts.skips(event, this.#topic.name))
      return this.#done(event);
    try {
      const value = eventValue(this.#topic, event.envelope.value);
      this.#received++;
      this.#runtime.figures.topics.received(this.#topic.name);
      const { scope } = event;
      const traced = this.#runtime.spans?.around(this.#handler, scope, "event", this.#topic);
      const result = runInScope(scope, traced ?? this.#handler, value, event);
      if (!isThenable(result)) this.#done(event);
      else {
        this.#running.add(event);
        result.then(
          () => this.#done(event),
          (error: unknown) => this.#failed(event, error),
        );
      }
    } catch (error) {
      this.#failed(event, error);
    }
  }

  #goOn(): void {
    const event = this.#halted;
    this.#halted = undefined;
    if (event) this.#start(event);
  }

  /** Logs a handler's failure and continues, because a reader has no redelivery. */
  #failed(event: StoredEvent, error: unknown): void {
    const topic = this.#topic.name;
    const { metrics, log } = this.#runtime;
    metrics.handlerErrors.with({ topic }).value++;
    log.warn(
      { err: toMeshError(error), topic, sequence: event.sequence },
      "replay's handler failed",
    );
    this.#done(event);
  }

  #done(event: StoredEvent): void {
    this.#running.delete(event);
    this.#handled(event.delivery);
    this.#gate.release();
  }

  #handled(delivery: Delivery): void {
    this.#inHand--;
    this.#cursor.release(delivery);
    if (this.#left > 0) this.#await(this.#left - 1);
  }

  /** Ends the reader, once it has handled the events that have arrived. */
  async #fail(error: MeshError): Promise<void> {
    const about = { err: error, topic: this.#topic.name };
    this.#runtime.log.error(about, "a replay gets no events any more");
    await this.#gate.idle();
    this.#life.fail(error);
    await this.unsubscribe();
  }

  async #end(): Promise<void> {
    this.#ignoreHalts();
    this.#goOn();
    await this.#cursor.end();
    if (!(await settledWithin(this.#gate.idle(), this.#drainTimeoutMs))) {
      const reason = canceledError("The subscription has ended.");
      for (const { scope } of this.#running) scope.cancel(reason);
    }
    this.#onEnd();
  }
}
