import { ChurnSet, MeshError, startReplayed, toMeshError, type Topic } from "@plexus/core";
import { lacksField, warnOfDropped } from "../../base/dropped-fields.ts";
import type { Cell } from "../../base/histogram.ts";
import { eventSubject, readStored } from "../../messaging/topics/read-stored.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type {
  NamedEventHandler,
  NamedSubscribeOptions,
} from "../../messaging/topics/stored-event.ts";
import { eventValue } from "../../messaging/topics/subscriber.ts";
import { isThenable, runInScope } from "../../runtime/handler-context.ts";
import { noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { EventFailures } from "./event-failures.ts";
import type { EventLetters } from "./event-letters.ts";
import { EventScope, type ReadEvent } from "./event-scope.ts";
import { ACK } from "./lane.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";

/** The ways in which an event gives up its slot. */
interface Outcomes {
  conclude(event: OpenEvent, answer: Uint8Array): void;
  postpone(event: OpenEvent, ms: number): void;
  handBack(event: OpenEvent): void;
}

/** An event that has parsed, with the arguments of its handler. */
interface Execution {
  readonly event: OpenEvent;
  readonly scope: EventScope;
  readonly value: unknown;
  handling?: PromiseLike<unknown>;
}

const LAG_MS = 100; // time for the end of a halt to reach other processes

/** Runs a named subscription's handler for the events that have a slot. */
export class Executions {
  readonly failures: EventFailures;
  received = 0;
  draining = false;
  readonly #runtime: Runtime;
  readonly #letters: EventLetters;
  readonly #topic: Topic;
  readonly #name: string;
  readonly #handler: NamedEventHandler<Topic>;
  readonly #outcomes: Outcomes;
  readonly #receivedCell: Cell;
  readonly #running = new ChurnSet<Execution>();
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
    this.#runtime = services.runtime;
    this.#letters = letters;
    this.#topic = topic;
    this.#name = options.name;
    this.#handler = handler;
    this.#outcomes = outcomes;
    this.#receivedCell = this.#runtime.metrics.received.with({ topic: topic.name });
  }

  /** Runs the handler. A first delivery needs no request to the broker. */
  start(event: OpenEvent): void {
    if (event.repeated || this.#admit(event))
      this.#repeat(event).catch((error: unknown) => this.#fail(event, error));
    else this.#run(this.#parse(event));
  }

  /** Asks the quarantine whether the event may begin. Returns a promise if it must wait. */
  #admit(event: OpenEvent): Promise<void> | undefined {
    if (event.state !== "running") return undefined;
    const { attempt, lastFailed, delivery, records } = event;
    event.permit ??= this.#runtime.quarantine.admit({
      // Without notes, each failure of the handler would pass for a death.
      deaths: records.refused ? 0 : Math.max(0, attempt - 1 - lastFailed),
      limit: this.failures.maxDeliveries - lastFailed,
      describe: () =>
        `event ${delivery.sequence} of ${this.#topic.name} for ${records.subscription}`,
      countDeath: (counts) => event.countDeath(counts),
    });
    return event.permit.pending;
  }

  obeyHalts(): void {
    const reason = this.#runtime.halts.stopProcess();
    if (reason) for (const { scope } of this.#running) scope.cancel(reason);
    this.#goOn();
  }

  /** Hands back the events that a halt holds, now and from now on. */
  drain(): void {
    this.draining = true;
    for (const event of this.#halted.splice(0)) this.#outcomes.handBack(event);
  }

  /** Cancels each handler and hands its event back, as soon as that wastes no model call and no running effect. */
  handOn(): void {
    for (const { event, scope } of this.#running) {
      scope.handOn(() => {
        if (event.state !== "running") return;
        scope.cancel(subscriptionEnded());
        this.#outcomes.handBack(event);
      });
    }
  }

  /** Cancels all handlers, and resolves when they have ended. */
  async cancel(): Promise<void> {
    const running = [...this.#running];
    for (const { scope } of running) scope.cancel(subscriptionEnded());
    for (const { handling } of running) await handling;
  }

  async #repeat(event: OpenEvent): Promise<void> {
    await event.load();
    await this.#admit(event);
    if (event.state !== "running") return;
    if (!event.counts) await event.countDeath(true);
    let read: ReadEvent | undefined;
    if (event.partition === RETRIES) {
      try {
        read = await this.#letters.read(event);
      } catch (error) {
        return this.#fail(event, error, !toMeshError(error).retryable);
      }
      if (read === undefined) return this.#outcomes.conclude(event, ACK);
    }
    const execution = this.#parse(event, read);
    if (execution && event.attempt > this.failures.maxDeliveries) {
      const text = `It was delivered ${event.attempt - 1} times, and its handler never ended.`;
      return this.#fail(event, new MeshError("AGENT_LOST", text), true);
    }
    if (event.hasEffects) await execution?.scope.load();
    this.#run(execution);
  }

  /** Decodes and validates an event. If that fails, fails the event and returns undefined. */
  #parse(event: OpenEvent, read?: ReadEvent): Execution | undefined {
    const { delivery: message, partition } = event;
    const topic = this.#topic;
    try {
      read ??= {
        envelope: readStored(topic, message),
        message,
        subject: eventSubject(topic, message.subject),
        partition,
      };
      const value = eventValue(topic, read.envelope);
      const given = read.envelope.value;
      if (lacksField(given, value)) {
        const parsing = { owner: topic.name, name: this.#name, schema: topic.schema, given };
        warnOfDropped(this.#runtime.log, { ...parsing, once: true }, value);
      }
      return { event, value, scope: new EventScope(event, read) };
    } catch (error) {
      if (read === undefined) noteBadMessage(this.#runtime, toMeshError(error), message.subject);
      // A Plexus publisher has validated the value, so during a deploy another member may know its schema.
      const mayFitOthers = read && topic.subject === undefined && partition !== RETRIES;
      void this.#fail(event, error, !mayFitOthers);
      return undefined;
    }
  }

  #run(execution: Execution | undefined): void {
    if (execution?.event.state !== "running") return;
    const { event, scope, value } = execution;
    const { halts, figures, spans } = this.#runtime;
    if (halts.ofProcess) return this.#hold(event);
    this.received++;
    figures.topics.received(this.#topic.name);
    this.#receivedCell.value++;
    try {
      const traced = spans?.around(this.#handler, scope, "event", this.#topic);
      const result = event.permit!.run(() =>
        startReplayed(() => runInScope(scope, traced ?? this.#handler, value, scope)),
      );
      if (!isThenable(result)) return this.#returned(execution);
      this.#running.add(execution);
      const ended = this.#runtime.metrics.work.running("subscriber", this.#name);
      execution.handling = result.then(
        () => {
          ended();
          return this.#returned(execution);
        },
        (error: unknown) => {
          ended();
          return this.#threw(execution, error);
        },
      );
    } catch (error) {
      this.#threw(execution, error);
    }
  }

  #returned(execution: Execution): void {
    const { event, scope } = execution;
    this.#running.delete(execution);
    if (event.state !== "running") return; // the event was handed back
    scope.returned();
    if (scope.broken) return this.#threw(execution, scope.broken);
    if (event.partition !== RETRIES) return this.#outcomes.conclude(event, ACK);
    this.#letters.conclude(event, { value: undefined }).then(
      () => this.#outcomes.conclude(event, ACK),
      (error: unknown) => this.#fail(event, error),
    );
  }

  #threw(execution: Execution, thrown: unknown): void {
    const { event, scope } = execution;
    this.#running.delete(execution);
    if (scope.canceled) return this.#outcomes.handBack(event); // a cancellation is not a failure of the handler
    if (event.attempt < this.failures.maxDeliveries) scope.yieldToRetry();
    scope.threw(thrown);
    const error = scope.broken ?? toMeshError(thrown);
    if (error.code !== "HALTED") return void this.#fail(event, error, error === scope.broken);
    this.#hold(event);
    // The halt has already ended, but the refusing process may not know that yet, so retry shortly.
    if (!this.#runtime.halts.explain(error)) setTimeout(() => this.#goOn(), LAG_MS).unref();
  }

  async #fail(event: OpenEvent, error: unknown, final = false): Promise<void> {
    if (event.state !== "running") return;
    const answer = await this.failures.answer(event, toMeshError(error), final);
    if (typeof answer === "number") this.#outcomes.postpone(event, answer);
    else this.#outcomes.conclude(event, answer);
  }

  /** Holds an event during a halt. Heartbeats continue, so the halt uses up no deliveries. */
  #hold(event: OpenEvent): void {
    if (this.draining) this.#outcomes.handBack(event);
    else this.#halted.push(event);
  }

  #goOn(): void {
    for (const event of this.#halted.splice(0)) this.start(event);
  }
}

function subscriptionEnded(): MeshError {
  return new MeshError("CANCELED", "The subscription has ended.");
}
