import {
  MAX_TIMER_MS,
  RECORDS,
  allowUnhandled,
  currentWork,
  handlerOnWait,
  patienceOf,
  hasCountedCalls,
  recordedEffects,
  type EffectKey,
  type Envelope,
  type ResolvedDurability,
  type MeshError,
  type EffectOptions,
  type EffectRecord,
  type NewEffect,
  type Patience,
} from "@plexus/core";
import { EmittingScope } from "../../messaging/calls/emitting-scope.ts";
import { ChildWaits } from "../../runtime/attempts/child-waits.ts";
import { mobilityOf, type Mobility } from "../../runtime/attempts/leaving.ts";
import {
  awaitPerson,
  personWaits,
  type PersonWait,
  type WaitEnd,
} from "../../runtime/attempts/person-waits.ts";
import { newId } from "../../runtime/runtime.ts";
import type { Once, Send } from "../../runtime/sends/follow-up.ts";
import type { Sender } from "../../runtime/sends/kept-sends.ts";
import { StatedAttempts } from "../../runtime/sends/stated-attempts.ts";
import { SendLog } from "../../runtime/sends/send-log.ts";
import type { Logger } from "../../base/log.ts";
import type { CancelLink } from "../tasks/cancel-links.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import { EffectRecords, type Recording } from "./effect-records.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import { LINKS, eventOf, isUnattended, HISTORY, parseHistory } from "../tasks/message.ts";
import { callerOf, policyOf, waitsOutOutages } from "../tasks/retry.ts";
import { FollowUps } from "./follow-ups.ts";
import type { GroupPart } from "./group-parts.ts";
import type { Slot } from "./slot.ts";
import type { TaskServices } from "../tasks/services.ts";
import { tenantOfTask } from "../tasks/placement.ts";
import { orCanceled } from "../../runtime/attempts/run-handler.ts";

/** The parts of an execution that a `TaskScope` uses. */
export interface Execution extends Required<Recording> {
  readonly address: {
    readonly agent: string;
    readonly tenant: string;
    readonly capability: string;
  };
  readonly durability: ResolvedDurability;
  readonly delivered: Delivery;
  readonly slot: Slot;
  readonly owner: { readonly chains: { labelsOf(task: string): string[] } };
  /** The task's effect records. A first execution creates them when it runs its first effect. */
  records: EffectRecords | undefined;
  addCancelLink(link: CancelLink): Promise<void>;
  progress(fraction: number, note: string | undefined): void;
  /** Tells the submitter that the handler has begun to wait for a person. */
  asked(): void;
}

/** Flags for the work of a handler or an effect that another execution would repeat. */
type Deeds = Pick<TaskScope, "hasUnrecordedWork" | "hasUnsafeWork">;

/** True if an earlier execution has charged the count of calls that this one would use. */
function repeatsCalls(
  { delivered, ownership, attempt }: Execution,
  { lineage }: TaskScope,
): boolean {
  const last = parseHistory(delivered.header(HISTORY)).at(-1);
  if (ownership.past.began || last?.outage || last?.postponed) return true;
  // If the request begins with this task, each attempt begins a new count anyway.
  return attempt > 1 && hasCountedCalls(lineage);
}

function endOf(child: TaskHandle): WaitEnd {
  return (signal) => child.result({ signal, timeout: MAX_TIMER_MS });
}

/** The scope of a handler that executes a task. */
export class TaskScope extends EmittingScope {
  readonly #services: TaskServices;
  readonly #execution: Execution;
  readonly #part: GroupPart | undefined;
  readonly #tenant: string | undefined;
  #followUps: FollowUps | undefined;
  #sendLog: SendLog | undefined;
  /** False once the handler has succeeded. Work that outlives the task is independent of it. */
  #recordsFollowUps = true;
  /** Set while the task waits for its last follow-ups. Work that outlives the task sends after them, and the task does not wait for that. */
  #ending: Promise<void> | undefined;
  /** True once the handler has done something outside an effect that a repeat would pay again. */
  hasUnrecordedWork = false;
  /** True once the handler has done something else outside an effect that is unsafe to repeat. */
  hasUnsafeWork = false;
  /** Set while a service executes the handler, which neither a cancel nor a timeout ends at once. */
  forwarded: Promise<void> | undefined;
  /** True if a service executes the handler, which runs it from its first line after each wait. */
  isForwarded = false;
  /** The effects that have begun and are not recorded yet, by their idempotency keys. */
  #unfinished: Map<string, Deeds> | undefined;
  #sends = 0;
  #childWaits: ChildWaits | undefined;
  readonly #patience: Patience;

  constructor(
    services: TaskServices,
    execution: Execution,
    envelope: Envelope,
    deadlineMs: number,
    log: Logger,
    part?: GroupPart,
  ) {
    super(envelope, deadlineMs, log, services.runtime.emitted);
    this.ledger = execution.ledger;
    const links = execution.delivered.header(LINKS);
    if (links) this.links = links.split(" ");
    const { delivered, durability } = execution;
    const unattended = isUnattended(delivered) || waitsOutOutages(delivered, durability.retry);
    this.#patience = patienceOf("nobody", policyOf(delivered, durability.retry));
    this.onWait = handlerOnWait(this.#patience, unattended);
    if (this.#patience.kind === "counted" && callerOf(delivered) !== "submitter") {
      const work = () => `${this.agent}.${execution.address.capability}`;
      const warn = (text: string) => this.log.warn({}, text);
      this.statedAttempts = new StatedAttempts(work, { owner: execution.owner, warn });
    }
    if (repeatsCalls(execution, this)) this.repeat = newId();
    this.#services = services;
    this.#execution = execution;
    this.#part = part;
    this.#tenant = tenantOfTask(envelope, execution.address.tenant);
  }

  override get tenant(): string | undefined {
    return this.#tenant;
  }

  /**
   * The handler's argument. Handlers derive the ids of their follow-ups from `context.id`, so each
   * part of a group shows its own, while the scope keeps that of the task.
   */
  get context(): TaskScope {
    const id = this.#part?.id;
    if (id === undefined) return this;
    return new Proxy(this, {
      get(scope, name) {
        const value: unknown = name === "id" ? id : Reflect.get(scope, name);
        return typeof value === "function" ? (value.bind(scope) as unknown) : value;
      },
    });
  }

  get event(): HandledEvent | undefined {
    return this.#part?.event ?? eventOf(this.#execution.delivered);
  }

  override get cause(): string {
    const { event } = this;
    const task = `${this.id} ${this.agent}.${this.#execution.address.capability}`;
    return event ? `${task} ${event.sequence} ${event.storedAt}` : task;
  }

  override get about(): string | undefined {
    return this.#execution.key?.token;
  }

  override get log(): Logger {
    return this.#services.runtime.spans?.keeping(super.log, this) ?? super.log;
  }

  override get attemptNumber(): number {
    return this.#execution.attempt;
  }

  override progress(fraction: number, note?: string): void {
    this.#execution.progress(Math.min(1, Math.max(0, fraction)), note);
  }

  override get executesTask(): boolean {
    return !this.#execution.slot.over;
  }

  override isOfEarlierTask(at: number): boolean {
    return this.event === undefined && this.records.isOfEarlierTask(at);
  }

  override addCancelLink(link: CancelLink): Promise<void> {
    return this.#execution.addCancelLink(link);
  }

  override heldLimits(): string[] {
    return this.executesTask ? this.#execution.owner.chains.labelsOf(this.id) : [];
  }

  override renew(): void {
    super.renew();
    this.noteUnrecorded();
  }

  override noteUnrecorded(): void {
    const deeds = this.#deedsOf(this.effectKey);
    if (deeds) deeds.hasUnrecordedWork = true;
  }

  override noteUnsafeSend(): void {
    const deeds = this.#deedsOf(this.effectKey);
    if (deeds) deeds.hasUnsafeWork = true;
  }

  override checkStall(): Promise<void> | undefined {
    return this.#execution.ownership.checkStall();
  }

  #deedsOf(effect: string | undefined): Deeds | undefined {
    return effect === undefined ? this : this.#unfinished?.get(effect);
  }

  override beginSend(): () => void {
    this.#sends++;
    this.#childWaits?.update();
    return () => {
      this.#sends--;
      this.#childWaits?.update();
    };
  }

  override waitingForPerson<T>(answer: Promise<T>, isQuestion: boolean): Promise<T> {
    // A graph that runs inside the handler may have no record of its steps.
    if (currentWork().step) this.hasUnsafeWork = true;
    if (isQuestion) this.#execution.asked();
    return this.#execution.slot.waitingForPerson(answer);
  }

  /** Awaits a child on the terms of a wait for a person, because no execution runs meanwhile. */
  awaitChild<T>(child: TaskHandle<T>): Promise<T> {
    const terms = { hasOwnSignal: false, effects: this.effectKeys, isKept: true };
    const wait = { child: child.id, end: endOf(child), ...terms };
    return awaitPerson(currentWork(), wait, () => child.result());
  }

  keepUntil(ended: Promise<void>): void {
    this.isForwarded = true;
    const forget = (): void => {
      if (this.forwarded === all) this.forwarded = undefined;
    };
    const all = (this.forwarded ? Promise.all([this.forwarded, ended]) : ended).then(forget);
    this.forwarded = all;
  }

  /** Says whether the handler may leave its host now. */
  get mobility(): Mobility {
    if (this.canceled || this.hasOutcome) return "working";
    const { slot, ownership } = this.#execution;
    const { all, tasks } = slot.waits;
    const questions = personWaits(this);
    const blocked = new Set(questions.flatMap((wait) => this.#blockedBy(wait)));
    return mobilityOf({
      waits: { questions: questions.length, tasks, other: all - tasks - questions.length },
      effects: ownership.effectsUnderway - blocked.size,
      isSending: this.#sends > 0 || this.#followUps?.busy === true,
      wouldRepeat: [this, ...blocked].some((one) => one.hasUnrecordedWork || one.hasUnsafeWork),
    });
  }

  /** The unfinished effects that count as a question. They start again from their first line. */
  #blockedBy({ effects }: PersonWait): Deeds[] {
    return effects.flatMap((key) => this.#deedsOf(key) ?? []);
  }

  /** Interrupts the handler as a deploy does. A `catch` that takes this for a refusal sends nothing. */
  leave(reason: MeshError): void {
    allowUnhandled(reason);
    this.once = () => Promise.reject(reason);
    this.cancel(reason);
  }

  override waiting<T>(outcome: Promise<T>, task?: string): Promise<T> {
    if (task) this.statedAttempts?.awaited(task);
    if (task) this.ledger?.awaited(task);
    const waited = this.#execution.slot.waiting(outcome, task);
    if (!task || !this.pauseTimeout) return waited;
    this.#childWaits ??= new ChildWaits({
      effects: () => this.#unfinished?.keys() ?? [],
      isSending: () => this.#sends > 0,
      pauseTimeout: this.pauseTimeout,
    });
    return this.#childWaits.add(waited, this.effectKeys);
  }

  runSleeps(thread: string, until: number | undefined): void {
    this.#execution.slot.runSleeps(thread, until);
  }

  override returned(): Promise<unknown> | undefined {
    this.statedAttempts?.returned();
    const sending = this.#endFollowUps();
    return sending && orCanceled(this, sending);
  }

  override threw(): void {
    if (this.keyed) this.keyed.hasFailed = true;
  }

  /** Runs a listener's handler, so that what it publishes, submits or commands takes effect once. */
  async withFollowUps(handler: () => unknown): Promise<unknown> {
    this.onWait = handlerOnWait(this.#patience, true); // also if the task was submitted without an event
    // V8 allocates a function literal that is assigned to a property in the old generation, from
    // where it would keep the whole task alive until a full GC. A variable avoids that.
    const once: Once = (work, followUp) => {
      const start = () => this.#sender.once(work, followUp);
      return followUp.name === "ask" ? start() : this.logged(followUp, start); // the inbox logs its own
    };
    this.once = once;
    try {
      return await handler();
    } catch (error) {
      if (this.#followUps) this.#followUps.hasFailed = true;
      throw error;
    } finally {
      if (this.#followUps?.busy) await this.#followUps.settled();
    }
  }

  override logged<T>(send: Send, start: () => Promise<T>): Promise<T> {
    if (this.once === undefined || this.effectKey !== undefined) return start();
    return (this.#sendLog ??= new SendLog()).add(send, start());
  }

  /** Stores what a listener has sent, if anything. Call it when the handler has succeeded. */
  storeSendLog(): Promise<unknown> | undefined {
    return this.#sendLog && this.records.keepFirst(RECORDS.sendLog, this.#sendLog.entries);
  }

  override followUps(id: string | undefined): Once | undefined {
    if (this.once) return this.once;
    const ending = this.#ending;
    if (ending) return (_, one) => ending.then(() => one.send(one.id ?? newId(), one.value, false));
    if (!this.#recordsFollowUps) return undefined;
    // A send without an id only waits for its turn, so that it cannot overtake a send that is being recorded.
    if (id === undefined && !this.#followUps?.busy) return undefined;
    return (work, followUp) => this.#sender.once(work, followUp);
  }

  /** Call when the handler has returned. Returns a promise if it has not awaited all of its follow-ups. */
  #endFollowUps(): Promise<void> | undefined {
    this.#recordsFollowUps = false;
    this.once = undefined;
    if (!this.#followUps?.busy) return undefined;
    this.#ending = this.#followUps.settled();
    return this.#ending.then(() => (this.#ending = undefined));
  }

  override asSender(): Sender {
    return {
      earlier: () => (this.#execution.repeated ? this.records.earlier() : []),
      keepFirst: (name, value) => this.records.keepFirst(name, value),
      warn: (text) => this.records.warn(text),
      stop: this.#stop,
      waiver: this.about === undefined ? "option" : "retry",
    };
  }

  get #stop(): (error: MeshError) => MeshError {
    return (error) => (this.keyed ??= recordedEffects(this.records)).stop(error);
  }

  get #sender(): FollowUps {
    const { ownership } = this.#execution;
    return (this.#followUps ??= new FollowUps(this, () => this.records, this.#stop, ownership));
  }

  override get loadedRecords(): readonly EffectRecord[] | undefined {
    return (this.#part ?? this.#execution).records?.loaded;
  }

  override get resultRecords(): EffectRecords {
    return this.records;
  }

  get records(): EffectRecords {
    if (this.#part) return this.#part.records;
    return (this.#execution.records ??= new EffectRecords(this.#services, this.#execution, this));
  }

  override effect<T>(
    name: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const { records } = this;
    const unfinished = (this.#unfinished ??= new Map());
    const deeds = { hasUnrecordedWork: false, hasUnsafeWork: false };
    let own = "";
    const work = (key: string) => {
      unfinished.set((own = key), deeds);
      this.#childWaits?.update();
      return run(key);
    };
    const finished = (): void => {
      unfinished.delete(own);
      this.#childWaits?.update();
    };
    const outer = this.effectKey;
    // Another execution runs a failed effect again, unless an effect around it is recorded.
    const failed = (): void => {
      finished();
      const around = this.#deedsOf(outer);
      if (around === undefined) return;
      around.hasUnsafeWork ||= deeds.hasUnsafeWork;
      around.hasUnrecordedWork ||= deeds.hasUnrecordedWork;
    };
    const carryOut = (one: NewEffect): Promise<unknown> => {
      const recording = records.carryOut(one);
      recording.then(finished, failed);
      return recording;
    };
    const { ownership } = this.#execution;
    const admit = (one: NewEffect) => ownership.effect(() => carryOut(one), outer !== undefined);
    return (this.keyed ??= recordedEffects(records)).effect(name, work, admit, options);
  }
}
