import { ChurnSet, canceledError, type Topic, type MeshError } from "@plexus/core";
import { keepResults } from "../../runtime/attempts/run-handler.ts";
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
import { EventAttempt, type Member, type Outcomes } from "./event-attempt.ts";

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
  readonly running = new ChurnSet<EventAttempt>();
  /** Events whose turn has come, held back until a halt ends. */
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
    this.#receivedCell = this.runtime.metrics.received.with({ topic: topic.name });
  }

  /** Runs the handler. A first delivery needs no request to the broker. */
  start(event: OpenEvent): void {
    new EventAttempt(this, event).start();
  }

  obeyHalts(): void {
    const { halts } = this.runtime;
    const scopes = Array.from(this.running, ({ scope }) => scope);
    halts.cancelStopped(scopes, halts.stopProcess());
    this.#goOn();
  }

  /** Hands back the events that a halt holds, now and from now on. */
  drain(): void {
    this.draining = true;
    for (const event of this.#halted.splice(0)) this.outcomes.handBack(event);
  }

  /** Cancels each handler and hands its event back, as soon as that wastes no model call and no running effect. */
  handOn(): void {
    for (const { event, scope } of this.running) {
      scope.handOn(() => {
        if (event.state !== "running") return;
        scope.cancel(subscriptionEnded());
        const keeping = keepResults(scope, scope.canceled);
        if (keeping) void keeping.then(() => this.outcomes.handBack(event));
        else this.outcomes.handBack(event);
      });
    }
  }

  /** Cancels all handlers, and resolves when they have ended. */
  async cancel(): Promise<void> {
    const running = [...this.running];
    for (const { scope } of running) scope.cancel(subscriptionEnded());
    for (const { handling } of running) await handling;
  }

  countReceived(): void {
    this.received++;
    this.runtime.figures.topics.received(this.topic.name);
    this.#receivedCell.value++;
  }

  /** Keeps an event during a halt. Heartbeats continue, so the halt uses up no deliveries. */
  awaitResume(event: OpenEvent, refusal?: MeshError): void {
    if (this.draining) this.outcomes.handBack(event);
    else this.#halted.push(event);
    // The halt has ended, but the refusing process may not know that yet, so retry shortly.
    if (refusal && !this.runtime.halts.explain(refusal))
      setTimeout(() => this.#goOn(), LAG_MS).unref();
  }

  #goOn(): void {
    for (const event of this.#halted.splice(0)) this.start(event);
  }
}

function subscriptionEnded(): MeshError {
  return canceledError("The subscription has ended.");
}
