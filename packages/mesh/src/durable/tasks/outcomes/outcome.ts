import {
  MeshError,
  encodePayload,
  isMeshError,
  logAttempt,
  patienceOf,
  resolveRetry,
  type WorkOutcome,
  type Envelope,
  type NextAttempt,
} from "@plexus/core";
import { nowMs, nowUs } from "../../../base/clock.ts";
import {
  EVENT,
  FLOW,
  HISTORY,
  QUEUED,
  DUE,
  deadlineOf,
  dueSince,
  parseHistory,
  resultFields,
  wrapResult,
  type Encodable,
  type FailedAttempt,
} from "../message.ts";
import { envelopeBytes } from "../../../runtime/stored-envelope.ts";
import { isLargeLane, unpooled } from "../../../transport/tasks/task-lane.ts";
import { NewBlob, dropBlob } from "../../../data/blobs/blob.ts";
import { dropInput, resultOwner } from "../large-values.ts";
import { callerOf, policyOf } from "../retry.ts";
import { storeLetter } from "../../dead-letters/failure.ts";
import { unlessConflict } from "../../../base/expected-errors.ts";
import { keptHeaders, resultHeaders } from "./ending-headers.ts";
import type { EndingRun } from "./ending-run.ts";
import { historyWith, queueAttempt } from "./later-attempt.ts";
import { publishLetterEvent } from "./letter-event.ts";
import type { ItemFacts } from "../../../runtime/executor/work-item.ts";

const MAX_TEXT = 300;
const UNSCHEDULED_POLL_MS = 60_000;
const ONE_ATTEMPT = resolveRetry({ attempts: 1 });

/** Ends an execution by recording its result, scheduling the next attempt, or storing a dead letter. */
export class TaskOutcome {
  readonly #run: EndingRun;
  /** The task's envelope, whose trace and parents are copied into the result. */
  #task: Envelope | undefined;
  /** The size of the input. Undefined if the message is not a task that this agent takes. */
  #bytesIn: number | undefined;

  constructor(run: EndingRun) {
    this.#run = run;
  }

  /** Records how long the task waited between becoming due and its first delivery. */
  begin(envelope: Envelope): void {
    const { owner, attempt, delivered } = this.#run;
    this.#bytesIn = envelope.payloadBytes;
    if (attempt > 1 || delivered.deliveries > 1 || delivered.header(HISTORY)) return;
    if (delivered.header(FLOW)) return; // counted before flow control held it back
    if (delivered.header(EVENT)) return; // counted as traffic of its topic
    const wasMoved = delivered.header("Nats-Scheduler") ?? delivered.header(DUE);
    const dueMs = wasMoved ? dueSince(delivered) : envelope.sentAt / 1_000;
    owner.work.arrived(envelope, nowUs() / 1_000 - dueMs);
  }

  #count(failed: boolean, bytesOut: number): void {
    if (this.#bytesIn === undefined) return;
    const { owner, address, startedMs } = this.#run;
    const tally = owner.work.of(address.capability);
    tally.add(nowMs() - startedMs, failed, this.#bytesIn);
    tally.bytesOut += bytesOut;
  }

  /** Called when the handler starts. */
  started(envelope: Envelope): void {
    this.#task = envelope;
  }

  facts(): ItemFacts {
    const { delivered, address, key, owner, envelope, durability } = this.#run;
    const { agent, capability, id } = address;
    return {
      title: `task ${id} of ${agent}.${capability}`,
      handler: `${agent}.${capability}`,
      fields: { agent, capability, task: id },
      isPersonal: key !== undefined,
      isQueued: true,
      answerable: true,
      patience: patienceOf(
        callerOf(delivered),
        policyOf(delivered, durability?.retry ?? ONE_ATTEMPT),
      ),
      leftMs: envelope ? deadlineOf(envelope, delivered, owner.services.store.clock) - nowMs() : 0,
    };
  }

  /** Schedules the next attempt in the broker, so that the task holds no slot while it waits. */
  async retry(error: MeshError, envelope: Envelope, following: NextAttempt): Promise<void> {
    const { services, agent } = this.#run.owner;
    const { capability } = this.#run.address;
    this.#run.ownership.yieldToRetry();
    const isStored = await queueAttempt(this.#run, error, envelope, following);
    const hasFailed = error.code !== "INPUT_REQUIRED" && error.code !== "WAITING";
    if (hasFailed) services.runtime.metrics.taskRetries.with({ agent, capability }).value++;
    this.#count(hasFailed, 0);
    this.#run.announce();
    const { code, message } = error; // omit details, so that the notification stays small and cannot fail
    const encodable = { code, message: oneLine(message), retryable: true };
    this.#run.notify("retried", { delayMs: Math.round(following.delayMs), error: encodable });
    if (isStored) return this.#run.ownership.done("requeued");
    // Nothing can wake a task that a full queue has not scheduled, so it has to poll.
    const mostMs = this.#run.departure ? UNSCHEDULED_POLL_MS : Infinity;
    const delayMs = Math.min(following.delayMs, mostMs);
    await this.#run.ownership.leaveQueued({ ...following, delayMs });
  }

  /** Ends a task that has failed for good: stores the dead letter, its event, and then the result. */
  async giveUp(error: MeshError): Promise<void> {
    const { services, agent } = this.#run.owner;
    const { delivered, address } = this.#run;
    const { capability } = address;
    const history = historyWith(this.#run, error);
    const kept = keptHeaders(this.#run);
    const write = () => storeLetter(this.#run, unpooled(delivered.subject), error, history, kept);
    await unlessConflict(this.#run.record(services.store.dead, write));
    services.runtime.metrics.deadLetters.with({ agent, capability, reason: error.code }).value++;
    await publishLetterEvent(this.#run, error);
    await this.record({ error });
  }

  /**
   * Records the task's result. The first result wins, and a later execution discards its own.
   * @param blob the blob that holds the value, or `true` to create one because the broker has refused the value as too large
   */
  async record(outcome: WorkOutcome, blob?: NewBlob | true): Promise<void> {
    const { services, agent } = this.#run.owner;
    const { runtime, store } = services;
    const { capability, id } = this.#run.address;
    const { owner } = this.#run;
    const client = this.#run.client === "" ? "unknown" : this.#run.client;
    const task = { id, client, name: `${agent}.${capability}` };
    let fields;
    let bytes;
    let large = blob === true ? undefined : blob;
    try {
      const { instance, attempt, key } = this.#run;
      let encodable: Encodable = outcome;
      if (!("error" in outcome)) {
        const encoded = large?.content ?? encodePayload(outcome.value);
        if (blob === true || encoded.length > runtime.link.maxPayload)
          large ??= new NewBlob(services, resultOwner(id), encoded, `The result of ${task.name}`);
        encodable = { encoded: large?.reference ?? encoded };
      }
      fields = resultFields(task, instance, encodable, attempt, owner.runs.size, key);
      if (large) fields = wrapResult(fields);
      const trace = this.#task?.trace;
      if (trace !== undefined) fields = { ...fields, trace, parents: this.#task!.parents };
      bytes = envelopeBytes(fields);
    } catch (error) {
      await this.#recordLess(outcome, error as MeshError);
      return;
    }
    const { subjects } = runtime;
    const headers = resultHeaders(this.#run, fields);
    if (headers[EVENT] && this.#task) headers[QUEUED] = (this.#task.sentAt / 1_000).toFixed();
    let attempts = 0;
    let isWitnessed = false;
    const options = {
      expect: store.unended(id)?.expect,
      headers: Object.keys(headers).length > 0 ? headers : undefined,
      witness: (): string => {
        const { connected, maxPayload } = runtime.link;
        isWitnessed = attempts === 1 && connected && bytes.length <= maxPayload;
        if (isWitnessed) runtime.outbox.addEncoded(subjects.taskResults(client), bytes);
        return subjects.recorded(client, runtime.client, id, String(fields.sentAt));
      },
    };
    try {
      const write = (): Promise<number> => {
        attempts++;
        isWitnessed = false;
        return store.resultWrites.publish(subjects.done(id), bytes, options);
      };
      const kept = large;
      if (kept) await this.#run.record(store.objects.stream, () => kept.keep());
      await this.#run.record(store.results, kept ? () => kept.keep().then(write) : write);
    } catch (error) {
      if (isMeshError(error, "MESSAGE_TOO_LARGE")) {
        if (large || "error" in outcome) await this.#recordLess(outcome, error);
        else await this.record(outcome, true);
        return;
      }
      if (!isMeshError(error, "CONFLICT")) throw error;
      // A leader that has lost its followers also reports conflicts with writes that it will never store, so read the result.
      const recorded = await services.retryUntilDecided(() => services.store.certainResult(id));
      if (recorded === undefined) {
        await this.record(outcome, large);
        return;
      }
      if (!Buffer.from(recorded.data).equals(bytes)) {
        runtime.metrics.taskSurplus.with({ agent, capability }).value++;
        // Drop only a blob that this call created. The recorded result may refer to the blob of an earlier try.
        if (large && large !== blob) await dropBlob(services, resultOwner(id), large.reference);
        this.#run.ownership.done("ended");
        return;
      }
    }
    const metrics = owner.metrics(capability);
    const ended = "error" in outcome ? metrics.failed(outcome.error.code) : metrics.ok;
    ended.value++;
    this.#count("error" in outcome, large?.content.length ?? fields.payload.length);
    runtime.audit?.record({
      action: "task.end",
      target: task.name,
      outcome: "error" in outcome ? outcome.error.code : "ok",
      details: { id, attempt: this.#run.attempt, submitter: client },
    });
    metrics.duration.observe((nowMs() - this.#run.startedMs) / 1_000);
    // The submitter sees the broker's ack only for a first write that was in no batch.
    if (!isWitnessed && runtime.link.connected) {
      runtime.outbox.addEncoded(subjects.taskEvents(client), bytes);
    }
    // Delete a large input only after success, because a dead letter needs its input.
    if (isLargeLane(this.#run.address.priority) && !("error" in outcome))
      await dropInput(services, this.#run.delivered);
    this.#run.ownership.done("error" in outcome ? "ended" : "succeeded");
  }

  /** Handles an outcome that cannot be encoded or is too large: a value fails the task, and an error loses its details. */
  async #recordLess(outcome: WorkOutcome, why: MeshError): Promise<void> {
    if (!("error" in outcome)) {
      const { owner, attempt } = this.#run;
      logAttempt(owner.services.runtime.log, { ...this.facts(), attempt }, why);
      await this.giveUp(why);
      return;
    }
    const { code, message, retryable, details } = outcome.error;
    if (details === undefined) throw why;
    await this.record({ error: new MeshError(code, message, { retryable }) });
  }

  history(): FailedAttempt[] {
    return parseHistory(this.#run.delivered.header(HISTORY));
  }
}

function oneLine(text: string): string {
  return text.replace(/\s+/g, " ").slice(0, MAX_TEXT);
}
