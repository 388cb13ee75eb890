import {
  MeshError,
  WorkTimeout,
  followers,
  toMeshError,
  withFacts,
  type WorkOutcome,
  type Envelope,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { invalidOutput } from "../../messaging/calls/handler-success.ts";
import type { Served } from "../../messaging/calls/served-call.ts";
import { VERBATIM, deadlineOf } from "../tasks/message.ts";
import type { GroupPart } from "./group-parts.ts";
import type { EndingOwner } from "../outcomes/ending-run.ts";
import { TaskScope, type Execution } from "./scope.ts";
import { TaskOutbox } from "./task-outbox.ts";
import { emitPrefix, type EmittedEvent } from "../../runtime/sends/emitted-event.ts";
import { runHandler, orCanceled } from "../../runtime/attempts/run-handler.ts";

/** True for a handler that only waits for work recorded elsewhere, such as a workflow run. Executing it again repeats nothing. */
export function onlyFollows({ handler }: Served): boolean {
  return followers.has(handler);
}

/** One call of a task's handler. */
export class Attempt {
  readonly scope: TaskScope;
  /** The promise of an asynchronous handler, which may still be pending after the attempt has ended. */
  handling: unknown;
  readonly #owner: EndingOwner;
  readonly #served: Served;
  readonly #execution: Execution;
  readonly #envelope: Envelope;
  readonly #forgettable: boolean;

  constructor(
    owner: EndingOwner,
    execution: Execution,
    served: Served,
    envelope: Envelope,
    part?: GroupPart,
  ) {
    const { services, agent } = owner;
    this.scope = new TaskScope(
      services,
      execution,
      envelope,
      deadlineOf(envelope, execution.delivered, services.store.clock),
      services.runtime.log,
      part,
    );
    this.scope.agent = agent;
    this.scope.hosted = served;
    this.#owner = owner;
    this.#served = served;
    this.#execution = execution;
    this.#envelope = envelope;
    this.#forgettable = execution.key !== undefined;
  }

  /** Runs the handler and publishes what it has emitted. If an earlier execution's handler has succeeded, only publishes. */
  async run(input: unknown): Promise<WorkOutcome> {
    const { scope } = this;
    try {
      let outbox = this.#execution.records && TaskOutbox.find(scope.records);
      if (outbox === undefined) {
        const outcome = await this.#handle(input);
        const events = scope.takeEmitted();
        const logging = "value" in outcome && scope.storeSendLog();
        if (logging) await logging;
        if (events === undefined || "error" in outcome) return outcome;
        outbox = await this.#store(outcome.value, events);
      }
      const value = await outbox.publish(this.#owner.services.runtime.emitted, scope);
      if (this.#execution.delivered.header(VERBATIM)) outbox.pack(this.#envelope.payload);
      return { value };
    } catch (error) {
      return { error: toMeshError(error) };
    }
  }

  /** Stores the outbox as if it were a last effect, so that an execution that has lost its task stores none. */
  #store(value: unknown, events: readonly EmittedEvent[]): Promise<TaskOutbox> {
    const { scope } = this;
    // A key whose result has expired gives its id to a new task, maybe within the topic's deduplication window.
    const prefix = emitPrefix(
      scope.event ? scope.context.id : `${scope.id}.${this.#envelope.sentAt}`,
    );
    return this.#execution.ownership.effect(() => {
      if (scope.canceled) throw scope.canceled;
      return TaskOutbox.store(scope.records, prefix, value, events);
    });
  }

  /** Runs the handler until it ends. On cancellation or timeout, returns at once without waiting for the handler. */
  async #handle(input: unknown): Promise<WorkOutcome> {
    const { scope } = this;
    const served = this.#served;
    const { services, agent } = this.#owner;
    const timers = this.#startTimers();
    const handler: Served["handler"] = served.capability.on
      ? (given) => scope.withFollowUps(() => served.handler(given, scope.context))
      : served.handler;
    try {
      const traced = services.runtime.spans?.around(
        handler,
        scope,
        "task",
        { name: agent, forgettable: this.#forgettable },
        served.name,
        this.#owner.metrics(served.name).duration,
      );
      const ending = runHandler(scope, traced ?? handler, input, (handling) => {
        this.handling = handling;
        return orCanceled(scope, handling);
      });
      const outcome = ending instanceof Promise ? await ending : ending;
      // A handler whose command has found no host is not at fault for its timeout.
      const { absence, canceled, broken } = scope;
      const isTimedOut = canceled?.code === "TIMEOUT" && canceled.retryable;
      if (absence && isTimedOut && !broken && "error" in outcome) return { error: absence };
      const error = "value" in outcome && invalidOutput(served, outcome.value);
      return error ? { error } : outcome;
    } finally {
      for (const timer of timers) timer.clear();
    }
  }

  /** The capability's timeout pauses while the handler waits for a person or a child. The deadline does not. */
  #startTimers(): WorkTimeout[] {
    const { scope } = this;
    const finalMs = scope.deadlineMs;
    const expire = (retryable: boolean) => () => scope.cancel(this.#late(retryable));
    const timers = finalMs < Infinity ? [new WorkTimeout(finalMs - nowMs(), expire(false))] : [];
    if (this.#served.capability.timeout === undefined) return timers;
    const timeout = new WorkTimeout(this.#served.timeoutMs, expire(true));
    const moveDeadline = (): void => {
      if (scope.ended) return;
      scope.deadlineMs = scope.limitMs = Math.min(finalMs, nowMs() + timeout.leftMs);
    };
    moveDeadline();
    const pause = (): Disposable => {
      timeout.pause();
      moveDeadline();
      return { [Symbol.dispose]: () => (timeout.resume(), moveDeadline()) };
    };
    scope.pauseTimeout = pause; // through a variable, as in `TaskScope.withFollowUps`
    return [...timers, timeout];
  }

  #late(retryable: boolean): MeshError {
    // If the handler only waits for work that continues elsewhere, postpone the task so that it does not use up an attempt.
    const putOff = retryable && onlyFollows(this.#served) && { details: { retryAfterMs: 0 } };
    const text = `${this.#served.name} did not end in time.`;
    const error = new MeshError("TIMEOUT", text, { retryable, ...putOff });
    return retryable ? withFacts(error, { expiredTimeoutMs: this.#served.timeoutMs }) : error;
  }
}
