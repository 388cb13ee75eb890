import {
  MAX_TIMER_MS,
  RECORDS,
  allowUnhandled,
  currentWork,
  type MeshError,
  type Once,
  type RunningTask,
  type Send,
  type WaitEnd,
} from "@plexus/core";
import type { HandledEvent } from "../../../messaging/calls/listener-context.ts";
import type { Mobility } from "../../../runtime/executor/activity.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";
import { awaitPerson } from "../../../runtime/executor/person-waits.ts";
import { newId } from "../../../runtime/runtime.ts";
import { SendLog } from "../../../runtime/sends/send-log.ts";
import type { StatedAttempts } from "../../../runtime/sends/stated-attempts.ts";
import type { TaskLedger } from "../../../runtime/sends/task-ledger.ts";
import type { TaskAddress } from "../../../transport/tasks/task-lane.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import type { PersonalKey } from "../../../base/personal-key.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { CancelLink } from "../cancel-links.ts";
import type { TaskHandle } from "../handle.ts";
import { LINKS, eventOf } from "../message.ts";
import type { EffectRecords } from "../../records/effect-records.ts";
import { FollowUps } from "./follow-ups.ts";
import type { Slot } from "./slot.ts";

/** The delivered task whose handler runs. */
export interface HandledTask {
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  readonly key: PersonalKey | undefined;
  readonly ledger: TaskLedger;
  readonly ownership: TaskOwnership;
  readonly slot: Slot;
  readonly owner: { readonly chains: { labelsOf(task: string): string[] } };
  addCancelLink(link: CancelLink): Promise<void>;
  /** Tells the submitter that the handler has begun to wait for a person. */
  asked(): void;
}

/** The values of one call of a task's handler. Each part of a group has its own. */
interface Call {
  readonly records: EffectRecords;
  readonly event: HandledEvent | undefined;
  readonly statedAttempts: StatedAttempts | undefined;
}

function endOf(child: TaskHandle): WaitEnd {
  return (signal) => child.result({ signal, timeout: MAX_TIMER_MS });
}

/** Gives a running handler what only a task has: a slot, children, and follow-ups in their order. */
export class TaskHandler implements RunningTask {
  readonly execution: Execution;
  readonly statedAttempts: StatedAttempts | undefined;
  readonly #task: HandledTask;
  readonly #call: Call;
  #once: Once | undefined;
  #followUps: FollowUps | undefined;
  #sendLog: SendLog | undefined;
  /** False once the handler has succeeded. Work that outlives the task is independent of it. */
  #recordsFollowUps = true;
  /** Set while the task waits for its last follow-ups. Work that outlives the task sends after them, and the task does not wait for that. */
  #ending: Promise<void> | undefined;
  #forwarded: Promise<void> | undefined;
  #isForwarded = false;

  constructor(execution: Execution, task: HandledTask, call: Call) {
    this.execution = execution;
    this.statedAttempts = call.statedAttempts;
    this.#task = task;
    this.#call = call;
  }

  get isHeld(): boolean {
    return !this.#task.slot.over;
  }

  get ledger(): TaskLedger {
    return this.#task.ledger;
  }

  get about(): string | undefined {
    return this.#task.key?.token;
  }

  get event(): HandledEvent | undefined {
    return this.#call.event ?? eventOf(this.#task.delivered);
  }

  get cause(): string {
    const { event } = this;
    const { id, agent, capability } = this.#task.address;
    const task = `${id} ${agent}.${capability}`;
    return event ? `${task} ${event.sequence} ${event.storedAt}` : task;
  }

  get links(): readonly string[] | undefined {
    return this.#task.delivered.header(LINKS)?.split(" ");
  }

  isOfEarlierTask(at: number): boolean {
    return this.event === undefined && this.#call.records.isOfEarlierTask(at);
  }

  addCancelLink(link: CancelLink): Promise<void> {
    return this.#task.addCancelLink(link);
  }

  heldLimits(): string[] {
    return this.isHeld ? this.#task.owner.chains.labelsOf(this.#task.address.id) : [];
  }

  checkStall(): Promise<void> | undefined {
    return this.#task.ownership.checkStall();
  }

  waiting<T>(outcome: Promise<T>, task?: string): Promise<T> {
    if (task) this.statedAttempts?.awaited(task);
    if (task) this.ledger.awaited(task);
    return this.#task.slot.waiting(outcome, task);
  }

  waitingForPerson<T>(answer: Promise<T>, isQuestion: boolean): Promise<T> {
    if (isQuestion) this.#task.asked();
    return this.#task.slot.waitingForPerson(answer);
  }

  /** Awaits a child on the terms of a wait for a person, because no execution runs meanwhile. */
  awaitChild<T>(child: TaskHandle<T>): Promise<T> {
    const terms = { hasOwnSignal: false, effects: this.execution.runningKeys, isKept: true };
    const wait = { child: child.id, end: endOf(child), ...terms };
    return awaitPerson(currentWork(), wait, () => child.result());
  }

  runSleeps(thread: string, until: number | undefined): void {
    this.#task.slot.runSleeps(thread, until);
  }

  /** Set while a service executes the handler, which neither a cancel nor a timeout ends at once. */
  get forwarded(): Promise<void> | undefined {
    return this.#forwarded;
  }

  /** True if a service executes the handler, which runs it from its first line after each wait. */
  get isForwarded(): boolean {
    return this.#isForwarded;
  }

  keepUntil(ended: Promise<void>): void {
    this.#isForwarded = true;
    const forget = (): void => {
      if (this.#forwarded === all) this.#forwarded = undefined;
    };
    const all = (this.#forwarded ? Promise.all([this.#forwarded, ended]) : ended).then(forget);
    this.#forwarded = all;
  }

  /** Says whether the handler may leave its host now. */
  get mobility(): Mobility {
    const { scope, hasOutcome, activity, gate } = this.execution;
    if (scope.canceled || hasOutcome || this.#followUps?.busy) return "working";
    return activity.mobility(this.#task.slot.waits, gate.underway);
  }

  /** Interrupts the handler as a deploy does. A `catch` that takes this for a refusal sends nothing. */
  leave(reason: MeshError): void {
    allowUnhandled(reason);
    this.#once = () => Promise.reject(reason);
    this.execution.scope.cancel(reason);
  }

  get once(): Once | undefined {
    return this.#once;
  }

  /** Runs a listener's handler, so that what it publishes, submits or commands takes effect once. */
  async withFollowUps(handler: () => unknown): Promise<unknown> {
    // V8 allocates a function literal that is assigned to a property in the old generation, from
    // where it would keep the whole task alive until a full GC. A variable avoids that.
    const once: Once = (work, followUp) => {
      const start = () => this.#sender.once(work, followUp);
      return followUp.name === "ask" ? start() : this.logged(followUp, start); // the inbox logs its own
    };
    this.#once = once;
    try {
      return await handler();
    } catch (error) {
      if (this.#followUps) this.#followUps.hasFailed = true;
      throw error;
    } finally {
      if (this.#followUps?.busy) await this.#followUps.settled();
    }
  }

  logged<T>(send: Send, start: () => Promise<T>): Promise<T> {
    if (this.#once === undefined || this.execution.runningKeys.length > 0) return start();
    return (this.#sendLog ??= new SendLog()).add(send, start());
  }

  /** Stores what a listener has sent, if anything. Call it when the handler has succeeded. */
  storeSendLog(): Promise<unknown> | undefined {
    return this.#sendLog && this.#call.records.keepFirst(RECORDS.sendLog, this.#sendLog.entries);
  }

  followUps(id: string | undefined): Once | undefined {
    if (this.#once) return this.#once;
    const ending = this.#ending;
    if (ending) return (_, one) => ending.then(() => one.send(one.id ?? newId(), one.value, false));
    if (!this.#recordsFollowUps) return undefined;
    // A send without an id only waits for its turn, so that it cannot overtake a send that is being recorded.
    if (id === undefined && !this.#followUps?.busy) return undefined;
    return (work, followUp) => this.#sender.once(work, followUp);
  }

  returned(): Promise<void> | undefined {
    this.statedAttempts?.returned();
    this.#recordsFollowUps = false;
    this.#once = undefined;
    if (!this.#followUps?.busy) return undefined;
    this.#ending = this.#followUps.settled();
    return this.#ending.then(() => (this.#ending = undefined));
  }

  get #sender(): FollowUps {
    const { ownership } = this.#task;
    return (this.#followUps ??= new FollowUps(this.execution, this.#call.records, ownership));
  }
}
