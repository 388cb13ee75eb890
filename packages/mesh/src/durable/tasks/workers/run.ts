import {
  KINDS,
  MeshError,
  failureFacts,
  type WorkOutcome,
  type Envelope,
  type Kind,
  type NextAttempt,
  type Permit,
  type ResolvedDurability,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import type { Served } from "../../../messaging/calls/served-call.ts";
import type { EffectRecords } from "../../records/effect-records.ts";
import type { RunReport } from "../host-query.ts";
import type { HeldRun, OwningWorker, TaskFate } from "../ownership/held-run.ts";
import { TaskOwnership } from "../ownership/task-ownership.ts";
import { handleGroup, type GroupPart } from "./group-parts.ts";
import { passOnMisfit } from "../outcomes/misfit-record.ts";
import { TaskOutcome } from "../outcomes/outcome.ts";
import {
  ASKED,
  EVENT,
  FLOW,
  HISTORY,
  RECHECK,
  UNRECORDED,
  dueSince,
  resultFields,
  type FailedAttempt,
  type TaskNotification,
} from "../message.ts";
import type { CancelLink } from "../cancel-links.ts";
import { idlenessOf } from "./idleness.ts";
import { LinkedWork, type LinkedWorkOwner } from "./linked-work.ts";
import { isLate, ownError } from "../own-error.ts";
import type { PullBreaker } from "./pull-breaker.ts";
import { NO_ROOM, type TaskRoom } from "./task-room.ts";
import { Slot, type Slots } from "./slot.ts";
import type { PersonalKey } from "../../../base/personal-key.ts";
import { SHARDS, parseShards } from "../../../runtime/sends/question-shards.ts";
import { QUARANTINED } from "../../../runtime/suspects/quarantine.ts";
import { addressOf, type TaskAddress } from "../../../transport/tasks/task-lane.ts";
import type { GatedRun, GateOwner } from "./gates.ts";
import type { AskingRun, Departure, SurplusAskers } from "./surplus-askers.ts";
import { LEDGER, TaskLedger } from "../../../runtime/sends/task-ledger.ts";
import { TaskExecution, onlyFollows } from "./task-execution.ts";
import type { HandledTask, TaskHandler } from "./task-handler.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";
import type { Executor } from "../../../runtime/executor/executor.ts";
import type {
  Begin,
  ItemFacts,
  LeaveCause,
  WorkItem,
} from "../../../runtime/executor/work-item.ts";

/** The parts of the worker that a `TaskRun` uses. */
export interface RunOwner extends GateOwner, OwningWorker, LinkedWorkOwner {
  readonly slots: Slots & { readonly surplus: SurplusAskers };
  readonly pullBreaker: PullBreaker;
  readonly chains: HandledTask["owner"]["chains"];
  readonly executor: Executor<TaskRun>;
  /** Called when the handler has ended. `error` is undefined if the handler returned valid output. */
  executed(run: TaskRun, error: MeshError | undefined): void;
  /** Acknowledges the delivery after its result is recorded. The ack may be delayed briefly. */
  acknowledge(run: TaskRun, task: TaskFate): void;
  /** Called when the execution has released its task. */
  ended(run: TaskRun): void;
}

const PROGRESS_MS = 100; // the minimum interval between progress notifications

/** One execution of a task, from its delivery until the delivery is acknowledged or returned. */
export class TaskRun implements AskingRun, GatedRun, HandledTask, HeldRun, WorkItem {
  readonly id: string;
  readonly instance: string;
  readonly owner: RunOwner;
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  readonly ownership: TaskOwnership;
  readonly slot: Slot;
  readonly ledger: TaskLedger;
  envelope!: Envelope;
  served!: Served;
  durability!: ResolvedDurability;
  payload!: Uint8Array;
  input: unknown;
  isGroup = false;
  stoppedEvents?: readonly number[];
  permit: Permit | undefined;
  key: PersonalKey | undefined;
  room: TaskRoom | undefined;
  records: EffectRecords | undefined;
  unwatchKey: (() => void) | undefined;
  readonly ending = new TaskOutcome(this);
  readonly #startedAt = Date.now();
  /** When the execution started, in ms on the monotonic clock. */
  readonly startedMs = nowMs();
  attempt = 1;
  /** When the task was submitted, in milliseconds since the epoch. */
  submittedAt = 0;
  client = "";
  /** The latest call of the handler. */
  execution: Execution<TaskHandler> | undefined;
  /** Set once the handler has been interrupted, to wait for its answer at the broker. */
  departure: Departure | undefined;
  canceled: MeshError | undefined;
  #linkedWork: LinkedWork | undefined;
  #began = false;
  #announced = false;
  #fraction: number | undefined;
  #note: string | undefined;
  /** The error with which the broker has refused to record this execution's outcome, if any. */
  unrecorded: MeshError | undefined;
  #progressSentMs = -Infinity;

  constructor(owner: RunOwner, delivered: Delivery) {
    this.owner = owner;
    this.delivered = delivered;
    this.instance = owner.instance;
    this.address = addressOf(delivered.subject);
    this.id = this.address.id;
    this.ledger = new TaskLedger(delivered.header(LEDGER));
    if (delivered.deliveries > 1) this.ledger.interrupted();
    const measure = () => owner.services.runtime.metrics.work.running("task", owner.agent);
    this.slot = new Slot(owner.slots, this.address.capability, delivered.subject, measure);
    this.ownership = new TaskOwnership(owner, this);
  }

  get repeated(): boolean {
    return this.ownership.contested || this.attempt > 1;
  }

  get follows(): boolean {
    const known = this.owner.served(this.address.capability);
    return known !== undefined && onlyFollows(known.served);
  }

  get report(): RunReport {
    const { instance, attempt } = this;
    const { question } = this;
    const shards = this.ownership.wasAlone && this.ledger.shards.header;
    const asks = {
      code: "INPUT_REQUIRED",
      message: `Question ${question} has no answer yet.`,
    } as const;
    const held = this.room?.pending ? NO_ROOM : this.permit?.pending && QUARANTINED;
    const { code, message } = this.unrecorded ?? held ?? (question ? asks : {});
    const reason = this.unrecorded ? "store" : held ? "capacity" : "answer";
    return {
      instance,
      attempt,
      startedAt: this.#startedAt,
      fraction: this.#fraction,
      note: this.#note,
      standing: this.ownership.standing,
      ...(this.execution?.task.forwarded && { forwarded: true }),
      ...(this.receiving && { receiving: true }),
      ...(shards && { shards }),
      ...idlenessOf(this),
      ...(code === undefined || message === undefined
        ? {}
        : { waitsFor: { code, message }, reason }),
    };
  }

  /** Executes the task. Resolves when the execution is over, and never rejects. */
  async start(): Promise<void> {
    const { services, executor } = this.owner;
    try {
      await executor.execute(this);
    } catch (error) {
      // The outcome could not be stored, so let the broker redeliver the task to any host.
      const { log } = services.runtime;
      log.warn({ err: error, task: this.id }, "a task could not be finished");
      this.ownership.abandon();
    }
  }

  /** Sends `started`, once. Most tasks end first, and their result implies it. Returns false if the handler has not started yet. */
  announce(): boolean {
    if (this.#announced || this.ownership.released) return true;
    if (!this.#began) return false;
    this.#announced = true;
    this.notify("started", null);
    return true;
  }

  /** The id of the question whose answer the handler is waiting for. */
  get question(): string | undefined {
    return this.execution?.activity.personWaits.find((wait) => wait.question)?.question;
  }

  /** True while the handler is waiting for a model. */
  get receiving(): boolean {
    return this.execution?.scope.receiving === true;
  }

  /** True before the handler, between the parts of a group, and after the handler's own end. */
  get isOutsideHandler(): boolean {
    const { execution } = this;
    return !execution?.handling || (execution.hasOutcome && !execution.scope.canceled);
  }

  cancel(reason: MeshError): void {
    this.canceled ??= reason;
    if (!this.#began) this.permit?.end();
    if (!this.#began) this.room?.release();
    this.execution?.scope.cancel(reason);
  }

  /** Cancels the execution if an operator has stopped its cascade. */
  obeyStop(): void {
    const reason = this.owner.services.runtime.halts.stopCascade(this.envelope);
    if (reason === undefined) return;
    this.cancel(reason);
    if (this.#began || this.repeated) this.linkedWork.end("canceled");
  }

  /** Created on first use, because most tasks have no children or runs to cancel. */
  get linkedWork(): LinkedWork {
    return (this.#linkedWork ??= new LinkedWork(this.owner, this.id));
  }

  addCancelLink(link: CancelLink): Promise<void> {
    if (link.startsWith("run-")) this.owner.slots.followsRuns(this.address.capability);
    return this.linkedWork.add(link);
  }

  progress(fraction: number, note: string | undefined): void {
    this.#fraction = fraction;
    this.#note = note;
    const now = nowMs();
    if (now - this.#progressSentMs < PROGRESS_MS && fraction < 1) return;
    this.#progressSentMs = now;
    this.announce();
    this.notify("progress", { fraction, ...(note === undefined ? {} : { note }) });
  }

  asked(): void {
    this.#send(KINDS.event, ASKED, { value: null });
  }

  get released(): boolean {
    return this.ownership.released;
  }

  get message(): Envelope {
    return this.envelope;
  }

  get name(): string {
    return this.address.capability;
  }

  get history(): FailedAttempt[] {
    return this.ending.history();
  }

  get wasInterrupted(): boolean {
    return this.ownership.past.began;
  }

  get holdsKey(): boolean {
    return this.delivered.header(EVENT) !== undefined || this.owner.flow.keyOf(this) !== undefined;
  }

  get loop(): WorkItem["loop"] {
    const { services, agent } = this.owner;
    const countReturn = services.runtime.chains.tally.returns(agent);
    // Flow control holds a task back only after the check of its loop.
    return { name: undefined, wasAdmitted: this.delivered.header(FLOW) !== undefined, countReturn };
  }

  deathCount(): ReturnType<WorkItem["deathCount"]> {
    if (this.canceled || this.follows) return undefined;
    return this.ownership.deathCount(this.durability.deliveries, this.history.at(-1)?.deaths);
  }

  /** Where earlier executions have put their questions. Undefined if one of them has not said. */
  #earlierShards(): string[] | undefined {
    const { delivered, records } = this;
    if (delivered.deliveries > 1) return undefined;
    // The broker counts the deliveries of a copy anew, although the original may have run.
    const isCopy = delivered.header(RECHECK) === "1";
    const hasRun = delivered.header(HISTORY) ?? delivered.header(LEDGER) ?? records?.loaded?.[0];
    return isCopy || hasRun ? parseShards(delivered.header(SHARDS)) : [];
  }

  async run(begin: Begin): Promise<WorkOutcome | "left"> {
    const { owner, ownership, delivered, envelope } = this;
    this.#began = true;
    this.ending.started(envelope);
    const waitMs = Math.max(0, this.#startedAt - dueSince(delivered));
    if (delivered.deliveries === 1)
      owner.metrics(this.address.capability).wait.observe(waitMs / 1_000);
    if (ownership.past.cause === "host_lost") this.#reassigned();
    ownership.begin();
    this.ledger.shards.begin(this.#earlierShards());
    const handle = (input: unknown, part?: GroupPart): Promise<WorkOutcome> => {
      const call = new TaskExecution(this, begin, part);
      this.execution = call.execution;
      if (this.canceled) call.execution.scope.cancel(this.canceled);
      return call.run(input);
    };
    const handled = await (this.isGroup ? handleGroup(this, handle) : handle(this.input));
    const outcome = this.departure?.outcomeOf(handled) ?? handled;
    this.input = undefined; // a delayed acknowledgement must not keep it in memory
    const error = "error" in outcome ? outcome.error : undefined;
    // The contract may have refused the output of a handler that has returned.
    const { execution } = this;
    const keeping = error && execution?.keepResults(error);
    if (keeping) await keeping;
    if (error && execution?.task.forwarded) await execution.task.forwarded;
    const lingering = error && !this.released && owner.flow.outlast(this, execution?.handling);
    if (lingering) await lingering;
    owner.executed(this, error);
    const confirming = ownership.conclude(error !== undefined && this.canceled === undefined);
    if (confirming) await confirming;
    if (error && (await this.#passOn(error))) return "left";
    return error ? { ...outcome, error: await ownError(this, error) } : outcome;
  }

  /** Requeues a task that sleeps or awaits a child, or whose error this host's code or settings have caused. */
  async #passOn(error: MeshError): Promise<boolean> {
    if (this.canceled || this.released) return false;
    // Such a wait is no failure, so no retry policy limits it.
    if (error === this.departure?.error && error.code === "WAITING") {
      const last = this.history.at(-1);
      const before = last?.code === "WAITING" ? (last.postponed ?? 0) : 0;
      const refusals = { postponed: before + 1, since: Date.now() };
      await this.postpone(error, { delayMs: 0, attempt: this.attempt, refusals });
      return true;
    }
    const { hasUnsafeWork = false, hasUnrecordedWork } = this.execution?.activity.deeds ?? {};
    if (!failureFacts(error).isMisfitRecord)
      return this.owner.pullBreaker.passOn(this, error, hasUnsafeWork);
    const wouldRepeat = hasUnsafeWork || hasUnrecordedWork;
    return wouldRepeat ? false : passOnMisfit(this, error);
  }

  facts(): ItemFacts {
    return this.ending.facts();
  }

  leave(reason: MeshError, cause: LeaveCause): void {
    this.ownership.handBack(reason, cause);
  }

  isResult(error: MeshError): boolean {
    if (!this.#began) return error === this.canceled || error.code === "FORGOTTEN";
    if (error.code === "FORGOTTEN") return this.canceled !== undefined;
    return error.code === "CANCELED"; // `ownError` has replaced that of an operation
  }

  complete(outcome: WorkOutcome): Promise<void> {
    this.records?.uncache();
    return this.ending.record(outcome);
  }

  async postpone(error: MeshError, decided: NextAttempt): Promise<void> {
    const next = this.departure?.nextOf(error, decided) ?? decided;
    await this.ending.retry(error, this.envelope, next);
    if (error === this.departure?.error)
      this.owner.slots.surplus.departed(this.id, this.departure, next.delayMs);
  }

  async giveUp(error: MeshError): Promise<void> {
    await this.ending.giveUp(error);
    if (!isLate(error) || this.envelope.deadline === undefined) return;
    // Before the handler, only an earlier execution can have linked work.
    (this.#began ? this.#linkedWork : this.linkedWork)?.end("late");
  }

  /** Reports that this execution has taken the task over from a host that stopped sending heartbeats. */
  #reassigned(): void {
    const { services, agent } = this.owner;
    const { capability } = this.address;
    services.runtime.metrics.taskReassigned.with({ agent, capability }).value++;
    this.#announced = true;
    this.notify("reassigned", null);
  }

  acknowledge(task: TaskFate): void {
    this.owner.acknowledge(this, task);
  }

  ended(): void {
    this.unwatchKey?.();
    this.room?.release();
    this.owner.ended(this);
  }

  record<T>(stream: string, write: () => Promise<T>): Promise<T> {
    const refused = ({ code, message, details }: MeshError): void => {
      const text = `Stream ${stream} refuses the outcome of task ${this.id}; its host keeps trying. ${message}`;
      this.unrecorded = new MeshError(code, text, { details });
      this.#send(KINDS.event, UNRECORDED, { error: this.unrecorded });
    };
    const { services, agent } = this.owner;
    const operation = { agent, what: "record the results of its tasks", part: stream };
    const attempt = (): Promise<T> => services.runtime.stalls.attempt(operation, write());
    const written = services.retryUntilDecided(attempt, { refused });
    return stream === services.store.effects ? this.ownership.writing(written) : written;
  }

  notify(news: TaskNotification, value: unknown): void {
    this.#send(KINDS.control, news, { value });
  }

  #send(kind: Kind, name: string, outcome: WorkOutcome): void {
    const { runtime } = this.owner.services;
    if (this.client === "" || !runtime.link.connected) return;
    const task = { id: this.id, client: this.client, name };
    runtime.outbox.add(runtime.subjects.taskEvents(this.client), {
      ...resultFields(task, this.instance, outcome, this.attempt),
      kind,
    });
  }
}
