import {
  KINDS,
  MeshError,
  decodePayload,
  isMeshError,
  keyBucket,
  toMeshError,
  type Envelope,
  type Kind,
  type ResolvedDurability,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Delivery } from "../../transport/jetstream/delivery.ts";
import type { Served } from "../../messaging/calls/served-call.ts";
import { Attempt, onlyFollows } from "./attempt.ts";
import { mayBeCopy } from "./copies.ts";
import { EffectRecords } from "./effect-records.ts";
import type { RunReport } from "../tasks/host-query.ts";
import { TaskOwnership, type OwningWorker, type HeldRun } from "./task-ownership.ts";
import { TaskOutcome, type EndingOwner, type EndingRun, type Outcome } from "./outcome.ts";
import {
  UNREADABLE,
  UNRECORDED,
  deadlineOf,
  dueSince,
  resultFields,
  type TaskNotification,
} from "../tasks/message.ts";
import { readEnvelope, submitterOf } from "../../runtime/stored-envelope.ts";
import type { Execution, TaskScope } from "./scope.ts";
import type { CancelLink } from "../tasks/cancel-links.ts";
import { LinkedWork, type LinkedWorkOwner } from "./linked-work.ts";
import { readTaskInput, type Reading, type SchemaMatcher } from "./schema-matcher.ts";
import { mustAwaitTurn, awaitTurn } from "./turn.ts";
import { isLate } from "./stop-check.ts";
import { NO_ROOM, TaskRoom } from "./task-room.ts";
import { Slot, type Slots } from "./slot.ts";
import { isEncrypted, labelOf, type PersonalKey } from "../../base/personal-key.ts";
import { readBlob } from "../../data/blobs/blob.ts";
import { isReference } from "../../data/blobs/reference.ts";
import { inputOwner } from "../tasks/large-values.ts";
import type { RequestedCancels } from "./requested-cancels.ts";
import type { FlowControl } from "../flow/flow-control.ts";
import { awaitedQuestion } from "../../messaging/calls/listener-context.ts";
import { forgotten } from "../../runtime/personal-keys.ts";
import { QUARANTINED } from "../../runtime/suspects/quarantine.ts";
import { addressOf, type TaskAddress } from "../../transport/stores/task-lane.ts";

/** The parts of the worker that a `TaskRun` uses. */
export interface RunOwner extends EndingOwner, OwningWorker, LinkedWorkOwner {
  readonly schemaMatcher: SchemaMatcher;
  readonly slots: Slots;
  readonly requestedCancels: RequestedCancels;
  readonly flow: FlowControl;
  readonly chains: Execution["owner"]["chains"];
  served(capability: string): { served: Served; durability: ResolvedDurability } | undefined;
  /** Called when the handler has ended. `error` is undefined if the handler returned valid output. */
  executed(run: TaskRun, error: MeshError | undefined): void;
  /** Acknowledges the delivery after its result is recorded. The ack may be delayed briefly. */
  acknowledge(run: TaskRun): void;
  /** Called when the execution has released its task. */
  ended(run: TaskRun): void;
}

const PROGRESS_MS = 100; // the minimum interval between progress notifications

/** One execution of a task, from its delivery until the delivery is acknowledged or returned. */
export class TaskRun implements Execution, EndingRun, HeldRun {
  readonly id: string;
  readonly instance: string;
  readonly owner: RunOwner;
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  readonly ownership: TaskOwnership;
  readonly slot: Slot;
  key: PersonalKey | undefined;
  room: TaskRoom | undefined;
  records: EffectRecords | undefined;
  #unwatch: (() => void) | undefined;
  readonly #ending = new TaskOutcome(this);
  readonly #startedAt = Date.now();
  /** When the execution started, in ms on the monotonic clock. */
  readonly startedMs = nowMs();
  attempt = 1;
  /** When the task was submitted, in milliseconds since the epoch. */
  submittedAt = 0;
  client = "";
  #scope: TaskScope | undefined;
  #canceled: MeshError | undefined;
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
    const measure = () => owner.services.runtime.metrics.work.running("task", owner.agent);
    this.slot = new Slot(owner.slots, this.address.capability, delivered.subject, measure);
    this.ownership = new TaskOwnership(owner, this);
  }

  get repeated(): boolean {
    return this.ownership.contested || this.attempt > 1;
  }

  get lastFailed(): number {
    return this.#ending.history().findLast(({ postponed }) => !postponed)?.attempt ?? 0;
  }

  get follows(): boolean {
    const known = this.owner.served(this.address.capability);
    return known !== undefined && onlyFollows(known.served);
  }

  get report(): RunReport {
    const { instance, attempt } = this;
    const { question } = this;
    const asks = {
      code: "INPUT_REQUIRED",
      message: `Question ${question} has no answer yet.`,
    } as const;
    const held = this.room?.pending ? NO_ROOM : this.ownership.permit?.pending && QUARANTINED;
    const { code, message } = this.unrecorded ?? held ?? (question ? asks : {});
    return {
      instance,
      attempt,
      startedAt: this.#startedAt,
      fraction: this.#fraction,
      note: this.#note,
      standing: this.ownership.standing,
      ...(this.receiving && { receiving: true }),
      ...(code === undefined || message === undefined ? {} : { waitsFor: { code, message } }),
    };
  }

  /** Executes the task. Resolves when the execution is over, and never rejects. */
  async start(): Promise<void> {
    const { services } = this.owner;
    try {
      await this.#run();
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

  /** The id of the question whose answer a listener's handler is waiting for. */
  get question(): string | undefined {
    return this.#scope && awaitedQuestion(this.#scope);
  }

  /** True while the handler is waiting for a model. */
  get receiving(): boolean {
    return this.#scope?.receiving === true;
  }

  cancel(reason: MeshError): void {
    this.#canceled ??= reason;
    if (!this.#began) this.ownership.permit?.end();
    if (!this.#began) this.room?.release();
    this.#scope?.cancel(reason);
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

  async #run(): Promise<void> {
    if (this.ownership.released) return; // the task was returned while it waited to start
    const ending = this.#ending;
    let envelope: Envelope;
    try {
      envelope = readEnvelope(this.delivered.data);
      if (envelope.kind !== KINDS.task_delegation || envelope.id !== this.id) {
        throw new MeshError("BAD_MESSAGE", "It is not the task that its subject names.");
      }
    } catch (error) {
      await ending.giveUp(toMeshError(error));
      return;
    }
    this.attempt = Math.max(1, envelope.seq);
    this.submittedAt = Math.min(envelope.sentAt / 1_000, this.delivered.storedAt);
    this.client = submitterOf(envelope) ?? "";
    const { ownership } = this;
    const isCopy = mayBeCopy(this.delivered, envelope.sentAt);
    if ((isCopy || !ownership.takeAtOnce()) && !(await ownership.take(isCopy))) return;
    const { agent } = this.owner;
    const { lost, failed } = ownership.past;
    this.attempt += failed;
    const { capability } = this.address;
    const known = this.owner.served(capability);
    if (known === undefined) {
      const text = `Agent ${agent} has no durable ${capability}.`;
      await ending.giveUp(new MeshError("NO_CAPABILITY", text));
      return;
    }
    const { served, durability } = known;
    if (mustAwaitTurn(this, served)) return awaitTurn(this);
    const held = this.#canceled ? undefined : ownership.admit(durability.deliveries);
    if (held) await held;
    if (ownership.released) return;
    ending.begin(envelope);
    let input: unknown;
    try {
      const unreadable = this.delivered.header(UNREADABLE);
      if (unreadable) throw new MeshError("BAD_MESSAGE", unreadable);
      if (isEncrypted(envelope.payload)) await this.#fetchKey(envelope);
      if (lost >= durability.deliveries && !this.follows) {
        const text = `It was delivered ${lost + 1} times, and each time its instance was lost or fell silent.`;
        throw new MeshError("AGENT_LOST", text);
      }
      const clear = this.key ? this.key.decrypt(envelope.payload) : envelope.payload;
      if (!ownership.released && !this.#canceled)
        this.room = new TaskRoom(this.slot, agent, envelope);
      const waiting = this.room?.reserve(clear);
      if (waiting && (await waiting.then(() => ownership.released))) return;
      if (deadlineOf(envelope) <= nowMs()) {
        throw new MeshError("DEADLINE_EXCEEDED", "The deadline passed in the queue.");
      }
      const value = isReference(clear) ? await this.#fetchInput(clear) : decodePayload(clear);
      const reading = readTaskInput(served, this.delivered, value, envelope.contentType);
      if (reading.is !== "understood") {
        if (await this.#passOn(reading, value, envelope, durability)) return;
        if (reading.is === "refused") throw reading.error;
        this.owner.schemaMatcher.dropped(capability, this.id, reading.error);
      }
      input = reading.input;
      const admitted = this.owner.flow.admit(this, envelope, input);
      if (admitted && !(await admitted)) return;
    } catch (error) {
      if (this.ownership.released) return;
      if (isMeshError(error, "FORGOTTEN") || error === this.#canceled)
        await ending.record({ error: error as MeshError });
      else await ending.giveUp(toMeshError(error));
      if (isMeshError(error, "DEADLINE_EXCEEDED")) this.linkedWork.end("late");
      return;
    }
    if (this.repeated && !this.follows) {
      this.records = new EffectRecords(this.owner.services, this, envelope);
      await this.records.load(() => ownership.released || this.#canceled !== undefined);
    }
    const checking = this.owner.requestedCancels.check(this);
    if (checking) await checking;
    if (this.ownership.released) return; // the task was returned meanwhile
    if (this.#canceled) {
      await ending.record({ error: this.#canceled });
      return;
    }
    this.#began = true;
    const waitMs = Math.max(0, this.#startedAt - dueSince(this.delivered));
    if (this.delivered.deliveries === 1)
      this.owner.metrics(capability).wait.observe(waitMs / 1_000);
    if (ownership.past.cause === "host_lost") this.#reassigned();
    ownership.begin();
    const attempt = new Attempt(this.owner, this, served, envelope);
    this.#scope = attempt.scope;
    const outcome = await (ownership.permit?.run(() => attempt.run(input)) ?? attempt.run(input));
    const lingering = "error" in outcome && this.owner.flow.outlast(this, attempt.handling);
    if (lingering) await lingering;
    this.owner.executed(this, "error" in outcome ? outcome.error : undefined);
    const confirming = ownership.conclude("error" in outcome && this.#canceled === undefined);
    if (confirming) await confirming;
    if (this.ownership.released) return;
    await ending.conclude(outcome, envelope, durability.retry);
    if (envelope.deadline !== undefined && "error" in outcome && isLate(outcome.error)) {
      this.#linkedWork?.end("late");
    }
  }

  /** Requeues the task for a host whose contract fits the input better. Returns true if this execution no longer has the task. */
  async #passOn(
    { is, error }: Exclude<Reading, { is: "understood" }>,
    value: unknown,
    envelope: Envelope,
    durability: ResolvedDurability,
  ): Promise<boolean> {
    const better = await this.owner.schemaMatcher.better({
      capability: this.address.capability,
      value,
      contentType: envelope.contentType,
      refused: is === "refused",
      history: this.#ending.history(),
    });
    if (better === undefined || this.ownership.released) return this.ownership.released;
    await this.#ending
      .passOn(error, envelope, better.instance, durability)
      .catch(() => this.ownership.abandon());
    return true;
  }

  /** Fetches the encryption key of the person whom the task is about. Cancels the task if that person is forgotten. */
  async #fetchKey({ payload }: Envelope): Promise<void> {
    const { personalKeys } = this.owner.services.runtime;
    const bucket = keyBucket("agent", this.owner.agent);
    const { token } = labelOf(payload);
    this.#unwatch = personalKeys.onForgotten(bucket, (gone) => {
      if (gone === token) this.cancel(forgotten());
    });
    const patience = { untilMs: Infinity, unneeded: () => this.ownership.released };
    this.key = await personalKeys.getOrThrow(bucket, token, patience);
  }

  /** Fetches and decodes a large input, so that the execution keeps no bytes. The blob is gone if the task was canceled or has ended. */
  async #fetchInput(reference: Uint8Array): Promise<unknown> {
    const { services } = this.owner;
    const unneeded = (): boolean => this.ownership.released || this.#canceled !== undefined;
    const patience = { untilMs: Infinity, unneeded };
    try {
      return decodePayload(await readBlob(services, inputOwner(this.id), reference, patience));
    } catch (error) {
      if (services.closed) this.ownership.abandon();
      else if (await services.retryUntilDecided(() => services.store.result(this.id)))
        this.ownership.done();
      throw this.#canceled ?? error;
    }
  }

  /** Reports that this execution has taken the task over from a host that stopped sending heartbeats. */
  #reassigned(): void {
    const { services, agent } = this.owner;
    const { capability } = this.address;
    services.runtime.metrics.taskReassigned.with({ agent, capability }).value++;
    this.#announced = true;
    this.notify("reassigned", null);
  }

  acknowledge(): void {
    this.owner.acknowledge(this);
  }

  ended(): void {
    this.#unwatch?.();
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

  #send(kind: Kind, name: string, outcome: Outcome): void {
    const { runtime } = this.owner.services;
    if (this.client === "" || !runtime.link.connected) return;
    const task = { id: this.id, client: this.client, name };
    runtime.outbox.add(runtime.subjects.taskEvents(this.client), {
      ...resultFields(task, this.instance, outcome, this.attempt),
      kind,
    });
  }
}
