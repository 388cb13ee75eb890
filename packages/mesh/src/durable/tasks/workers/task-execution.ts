import {
  followers,
  handlerOnWait,
  patienceOf,
  toMeshError,
  type Patience,
  type WorkOutcome,
} from "@plexus/core";
import type { Logger } from "../../../base/log.ts";
import { DurableContext } from "../../../messaging/calls/capability-context.ts";
import { invalidOutput } from "../../../messaging/calls/handler-success.ts";
import type { HandledEvent, ListenerContext } from "../../../messaging/calls/listener-context.ts";
import type { AnyHandler, Served } from "../../../messaging/calls/served-call.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";
import type { Begin } from "../../../runtime/executor/work-item.ts";
import { emitPrefix, type EmittedEvent } from "../../../runtime/sends/emitted-event.ts";
import { StatedAttempts } from "../../../runtime/sends/stated-attempts.ts";
import { VERBATIM, deadlineOf, isUnattended } from "../message.ts";
import { tenantOfTask } from "../placement.ts";
import { callerOf, policyOf, waitsOutOutages } from "../retry.ts";
import { EffectRecords } from "../../records/effect-records.ts";
import type { GatedRun } from "./gates.ts";
import type { GroupPart } from "./group-parts.ts";
import { TaskHandler, type HandledTask } from "./task-handler.ts";
import { TaskOutbox } from "./task-outbox.ts";

type Run = GatedRun & HandledTask & { progress(fraction: number, note: string | undefined): void };

/** True for a handler that only waits for work recorded elsewhere, such as a workflow run. Executing it again repeats nothing. */
export function onlyFollows({ handler }: Served): boolean {
  return followers.has(handler);
}

/** The argument of a task's handler. */
class TaskHandlerContext extends DurableContext implements ListenerContext {
  readonly #run: Run;
  readonly #handler: TaskHandler;
  readonly #id: string;

  constructor(run: Run, handler: TaskHandler, id: string) {
    super(handler.execution.scope, run.owner.services.runtime, run.served);
    this.#run = run;
    this.#handler = handler;
    this.#id = id;
  }

  /** Handlers derive the ids of their follow-ups from this, so each part of a group has its own. */
  override get id(): string {
    return this.#id;
  }

  get event(): HandledEvent | undefined {
    return this.#handler.event;
  }

  override get log(): Logger {
    return this.#run.owner.services.runtime.spans?.keeping(super.log, this.scope) ?? super.log;
  }

  override progress(fraction: number, note?: string): void {
    this.#run.progress(Math.min(1, Math.max(0, fraction)), note);
  }
}

/** One call of a task's handler, and the publication of what it emits. */
export class TaskExecution {
  readonly execution: Execution<TaskHandler>;
  readonly #run: Run;
  readonly #records: EffectRecords;
  readonly #context: TaskHandlerContext;

  constructor(run: Run, begin: Begin, part: GroupPart | undefined) {
    const { envelope, delivered, served, durability } = run;
    const { services, agent } = run.owner;
    const records = part?.records ?? (run.records ??= new EffectRecords(services, run, envelope));
    const patience = patienceOf("nobody", policyOf(delivered, durability.retry));
    const unattended =
      served.capability.on !== undefined || // also if the task was submitted without an event
      isUnattended(delivered) ||
      waitsOutOutages(delivered, durability.retry);
    const call = { records, event: part?.event, statedAttempts: statedAttemptsOf(run, patience) };
    this.execution = begin({
      message: envelope,
      agent,
      tenant: tenantOfTask(envelope, run.address.tenant),
      onWait: handlerOnWait(patience, unattended),
      timing: {
        name: served.name,
        deadlineMs: deadlineOf(envelope, delivered, services.store.clock),
        timeoutMs: served.capability.timeout === undefined ? undefined : served.timeoutMs,
        onlyFollows: onlyFollows(served),
      },
      mayBeLast: true, // the task closes its gate when it has queued a retry
      sends: { waiver: run.key === undefined ? "option" : "retry" },
      records: () => records,
      gate: run.ownership.gate,
      task: (execution) => new TaskHandler(execution, run, call),
    });
    this.#run = run;
    this.#records = records;
    this.#context = new TaskHandlerContext(run, this.execution.task, part?.id ?? run.id);
  }

  /** Runs the handler and publishes what it has emitted. If an earlier execution's handler has succeeded, only publishes. */
  async run(input: unknown): Promise<WorkOutcome> {
    const { served, delivered, envelope, owner } = this.#run;
    const { scope, task } = this.execution;
    try {
      let outbox = TaskOutbox.find(this.#records);
      if (outbox === undefined) {
        const ending = this.execution.run(this.#handler(), input, this.#context);
        const outcome = ending instanceof Promise ? await ending : ending;
        const events = this.#context.takeEmitted();
        if ("error" in outcome) return outcome;
        const error = invalidOutput(served, outcome.value);
        if (error) return { error };
        const logging = task.storeSendLog();
        if (logging) await logging;
        if (events === undefined) return outcome;
        outbox = await this.#store(outcome.value, events);
      }
      const value = await outbox.publish(owner.services.runtime.emitted, scope);
      if (delivered.header(VERBATIM)) outbox.pack(envelope.payload);
      return { value };
    } catch (error) {
      return { error: toMeshError(error) };
    }
  }

  #handler(): AnyHandler {
    const { served, owner, key } = this.#run;
    const { scope, task } = this.execution;
    const handler: AnyHandler = served.capability.on
      ? (input, context) => task.withFollowUps(() => served.handler(input, context))
      : served.handler;
    const traced = owner.services.runtime.spans?.around(
      handler,
      scope,
      "task",
      { name: owner.agent, forgettable: key !== undefined },
      served.name,
      owner.metrics(served.name).duration,
    );
    return traced ?? handler;
  }

  /** Stores the outbox as if it were a last effect, so that an execution that has lost its task stores none. */
  #store(value: unknown, events: readonly EmittedEvent[]): Promise<TaskOutbox> {
    const { scope, gate, task } = this.execution;
    // A key whose result has expired gives its id to a new task, maybe within the topic's deduplication window.
    const prefix = emitPrefix(
      task.event ? this.#context.id : `${scope.id}.${this.#run.envelope.sentAt}`,
    );
    return gate.pass(() => {
      if (scope.canceled) throw scope.canceled;
      return TaskOutbox.store(this.#records, prefix, value, events);
    });
  }
}

function statedAttemptsOf(run: Run, { kind }: Patience): StatedAttempts | undefined {
  if (kind !== "counted" || callerOf(run.delivered) === "submitter") return undefined;
  const { id, owner, address } = run;
  const warn = (text: string) => owner.services.runtime.log.warn({ id }, text);
  return new StatedAttempts(() => `${owner.agent}.${address.capability}`, { owner, warn });
}
