import { canceledError, type Topic, type MeshError } from "@plexus/core";
import type { Cell } from "../../base/metrics/histogram.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type {
  NamedEventHandler,
  NamedSubscribeOptions,
} from "../../messaging/topics/stored-event.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { EventFailures } from "./event-failures.ts";
import type { EventLetters } from "./event-letters.ts";
import type { OpenEvent } from "./open-event.ts";
import { EVENT_GATES, EventItem, failure, type Member, type Outcomes } from "./event-item.ts";
import { Executor } from "../../runtime/executor/executor.ts";
import type { DrainLimits } from "../../base/drain-limits.ts";

const LAG_MS = 100; // time for the end of a halt to reach other processes

/** Runs a named subscription's handler for the events that have a slot. */
export class Executions implements Member {
  readonly failures: EventFailures;
  received = 0;
  draining = false;
  readonly runtime: Runtime;
  readonly letters: EventLetters;
  readonly topic: Topic;
  readonly name: string;
  readonly handler: NamedEventHandler<Topic>;
  readonly outcomes: Outcomes;
  readonly #receivedCell: Cell;
  readonly #executor: Executor<EventItem>;
  /** The events whose handlers have called a halted agent. */
  readonly #halted: OpenEvent[] = [];

  constructor(
    services: TopicServices,
    letters: EventLetters,
    topic: Topic,
    handler: NamedEventHandler<Topic>,
    options: NamedSubscribeOptions,
    outcomes: Outcomes,
  ) {
    this.failures = new EventFailures(services, letters, topic, options);
    this.runtime = services.runtime;
    this.letters = letters;
    this.topic = topic;
    this.name = options.name;
    this.handler = handler;
    this.outcomes = outcomes;
    this.#executor = new Executor<EventItem>(this.runtime, {
      name: "subscriber",
      owner: this.name,
      halts: "process",
      isStoppable: true,
      awaitsCanceled: true,
      gates: EVENT_GATES,
    });
    this.#receivedCell = this.runtime.metrics.received.with({ topic: topic.name });
  }

  /** Runs the handler. A first delivery needs no request to the broker. */
  start(event: OpenEvent): void {
    const item = new EventItem(this, event);
    this.#executor.execute(item).catch((thrown: unknown) => {
      if (!item.released) void this.#executor.fail(item, failure(thrown, false));
    });
  }

  /** Starts the events again that a halted agent has refused. */
  resume(): void {
    for (const event of this.#halted.splice(0)) this.start(event);
  }

  /** Hands back the events that a halt holds, and drains the executor. */
  drain(limits: DrainLimits, idle: Promise<unknown>): Promise<boolean> {
    this.draining = true;
    for (const event of this.#halted.splice(0)) this.outcomes.handBack(event);
    return this.#executor.drain(canceledError("The subscription has ended."), limits, idle);
  }

  get held(): Promise<unknown> | undefined {
    return this.#executor.held;
  }

  countReceived(): void {
    this.received++;
    this.runtime.figures.topics.received(this.topic.name);
    this.#receivedCell.value++;
  }

  /** Keeps an event during a halt. Heartbeats continue, so the halt uses up no deliveries. */
  awaitResume(event: OpenEvent, refusal: MeshError): void {
    if (this.draining) this.outcomes.handBack(event);
    else this.#halted.push(event);
    // The halt has ended, but the refusing process may not know that yet, so retry shortly.
    if (!this.runtime.halts.explain(refusal)) setTimeout(() => this.resume(), LAG_MS).unref();
  }
}
