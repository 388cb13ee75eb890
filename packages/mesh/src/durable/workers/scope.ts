import type {
  EffectReplay,
  Effects,
  EffectKey,
  Envelope,
  MeshError,
  EffectOptions,
} from "@plexus/core";
import { Scope } from "../../runtime/handler-context.ts";
import type { Logger } from "../../base/log.ts";
import type { CancelLink } from "../tasks/cancel-links.ts";
import { recordedEffects, stopBranches } from "./recorded-effects.ts";
import { EffectRecords, type Recording } from "./effect-records.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import type { Delivery } from "../../transport/jetstream/delivery.ts";
import { eventOf, isUnattended } from "../tasks/message.ts";
import { FollowUps } from "./follow-ups.ts";
import type { Slot } from "./slot.ts";
import type { TaskServices } from "../tasks/services.ts";
import { tenantOfTask } from "../tasks/tenant.ts";

/** The parts of an execution that a `TaskScope` uses. */
export interface Execution extends Required<Recording> {
  readonly address: { readonly tenant: string; readonly capability: string };
  readonly delivered: Delivery;
  readonly slot: Slot;
  readonly owner: { readonly chains: { labelsOf(task: string): string[] } };
  /** The task's effect records. A first execution creates them when it runs its first effect. */
  records: EffectRecords | undefined;
  addCancelLink(link: CancelLink): Promise<void>;
  progress(fraction: number, note: string | undefined): void;
}

/** The scope of a handler that executes a task. */
export class TaskScope extends Scope {
  readonly #services: TaskServices;
  readonly #execution: Execution;
  readonly #tenant: string | undefined;
  #effects: Effects<EffectReplay> | undefined;
  #followUps: FollowUps | undefined;

  constructor(
    services: TaskServices,
    execution: Execution,
    envelope: Envelope,
    deadlineMs: number,
    log: Logger,
  ) {
    super(envelope, deadlineMs, log);
    this.durable = true;
    this.unattended = isUnattended(execution.delivered);
    this.#services = services;
    this.#execution = execution;
    this.#tenant = tenantOfTask(envelope, execution.address.tenant);
  }

  override get tenant(): string | undefined {
    return this.#tenant;
  }

  get event(): HandledEvent | undefined {
    return eventOf(this.#execution.delivered);
  }

  override get about(): string | undefined {
    return this.#execution.key?.token;
  }

  override get log(): Logger {
    return this.#services.runtime.spans?.keeping(super.log, this) ?? super.log;
  }

  override get attempt(): number {
    return this.#execution.attempt;
  }

  override progress(fraction: number, note?: string): void {
    this.#execution.progress(Math.min(1, Math.max(0, fraction)), note);
  }

  override get executesTask(): boolean {
    return !this.#execution.slot.over;
  }

  override addCancelLink(link: CancelLink): Promise<void> {
    return this.#execution.addCancelLink(link);
  }

  override heldLimits(): string[] {
    return this.executesTask ? this.#execution.owner.chains.labelsOf(this.id) : [];
  }

  override waiting<T>(outcome: Promise<T>, task?: string): Promise<T> {
    return this.#execution.slot.waiting(outcome, task);
  }

  /** The error that makes a replay impossible. The execution fails with this error even if the handler catches it. */
  override get broken(): MeshError | undefined {
    return this.#effects?.broken ?? this.#followUps?.broken;
  }

  /** Notes that the handler has returned. */
  returned(): void {
    this.#effects?.startedStringForm?.returned();
  }

  /** Notes that the handler has thrown. */
  threw(error: unknown): Promise<unknown> | undefined {
    return this.#effects && stopBranches(this.#effects)?.threw(error);
  }

  /** Runs a listener's handler, so that what it publishes, submits or commands takes effect once. */
  withFollowUps(handler: () => unknown): Promise<unknown> {
    this.unattended = true; // also if the task was submitted without an event
    return (this.#followUps = new FollowUps(this, () => this.#records)).handle(handler);
  }

  get #records(): EffectRecords {
    return (this.#execution.records ??= new EffectRecords(this.#services, this.#execution, this));
  }

  override effect<T>(
    name: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const execution = this.#execution;
    const [records, followUps] = [this.#records, this.#followUps];
    const work: typeof run = followUps ? (key) => followUps.inside(key, () => run(key)) : run;
    this.#effects ??= recordedEffects(records);
    return this.#effects.effect(
      name,
      work,
      (one) => execution.ownership.effect(() => records.carryOut(one)),
      options,
    );
  }
}
