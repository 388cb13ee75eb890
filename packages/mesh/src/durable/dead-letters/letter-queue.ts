import {
  DEFAULT_TENANT,
  KINDS,
  resolveDurability,
  type Envelope,
  type MeshError,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { unlessConflict } from "../../base/expected-errors.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { ConsumerAddress } from "../../transport/jetstream/pull-requests.ts";
import { laneName, type TaskLane } from "../../transport/stores/task-lane.ts";
import { taskWithInput } from "../tasks/large-values.ts";
import {
  HISTORY,
  MESSAGE,
  ORIGIN,
  REASON,
  formatHistory,
  resultFields,
  type Encodable,
  type FailedAttempt,
} from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { stackHeader } from "../workers/failure.ts";

/** The task that stands for failed work in the dead letters. */
export type LetterTask = ReturnType<typeof taskWithInput>;

/**
 * Stores work that is not a task as a task's dead letter, so that the same list and the same retry serve it. A retry is queued as a task
 * in one lane. Each method makes one attempt, and may be repeated.
 */
export class LetterQueue {
  readonly #services: TaskServices;
  readonly #lane: TaskLane;
  #watching: LinkSubscription | undefined;
  #closed = false;

  constructor(services: TaskServices, agent: string, capability: string) {
    this.#services = services;
    this.#lane = { agent, capability, priority: "normal", tenant: DEFAULT_TENANT };
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Calls `onRetry` if a retry is queued, and whenever one is. Call it again after a reconnection. */
  async watch(onRetry: () => void): Promise<void> {
    const { js, store, runtime } = this.#services;
    const filter = store.filter(this.#lane);
    const queued = () => noneWithoutStream(js.last(store.tasks, filter));
    await queued(); // a process that may not read the queue stops here
    if (this.#closed) return;
    this.#watching ??= runtime.link.stream(filter, onRetry, () => (this.#watching = undefined));
    if (await queued()) onRetry();
  }

  close(): void {
    this.#closed = true;
    this.#watching?.unsubscribe();
  }

  /** Creates the consumer of the retries, which delivers up to `atOnce` of them at a time. */
  async consumer(ackWaitMs: number, atOnce: number): Promise<ConsumerAddress> {
    const { store } = this.#services;
    const lane = this.#lane;
    await store.open();
    await store.settleLane(lane, {
      ...resolveDurability(true),
      ackWaitMs,
      tenantConcurrency: atOnce,
    });
    return { stream: store.tasks, consumer: laneName(lane), filter: store.filter(lane) };
  }

  /** Builds the task of a dead letter from its encoded input. */
  task(id: string, input: Uint8Array, lineage?: Envelope["lineage"]): LetterTask {
    const { agent: recipient, capability: name } = this.#lane;
    const { client: sender } = this.#services.runtime;
    const fields = {
      kind: KINDS.task_delegation,
      id,
      sender,
      recipient,
      name,
      sentAt: nowUs(),
      lineage,
    };
    const task = { id, name: `${recipient}.${name}`, key: undefined };
    return taskWithInput(this.#services, task, input, (payload) =>
      envelopeBytes({ ...fields, payload }),
    );
  }

  /** Stores a dead letter, unless one with this id is stored. */
  async store(
    id: string,
    { bytes, blob }: LetterTask,
    error: MeshError,
    history: readonly FailedAttempt[],
    more: Record<string, string> = {},
  ): Promise<void> {
    const services = this.#services;
    const { subjects } = services.runtime;
    const { agent, capability, priority, tenant } = this.#lane;
    const headers = {
      ...more,
      [REASON]: error.code,
      [MESSAGE]: history.at(-1)!.message,
      ...stackHeader(
        { owner: { services, agent }, delivered: { data: bytes }, key: undefined },
        error,
      ),
      [HISTORY]: formatHistory(history),
      [ORIGIN]: subjects.task(agent, capability, priority, tenant, id),
    };
    await blob?.keep();
    const options = { headers, expect: { sequence: 0 } };
    await unlessConflict(services.js.publish(subjects.dead(agent, capability, id), bytes, options));
  }

  /** Counts a final failure in the metric that the alert watches. */
  count({ code: reason }: MeshError): void {
    const { agent, capability } = this.#lane;
    this.#services.runtime.metrics.deadLetters.with({ agent, capability, reason }).value++;
  }

  /** Records how a retry has ended, which settles the handle that `deadLetters.retry()` returned. */
  async conclude(id: string, outcome: Encodable, attempt: number): Promise<void> {
    const { js, store, runtime } = this.#services;
    const { client, subjects } = runtime;
    const task = { id, client, name: `${this.#lane.agent}.${this.#lane.capability}` };
    const bytes = envelopeBytes(resultFields(task, client, outcome, attempt));
    await unlessConflict(js.publish(subjects.done(id), bytes, store.unended(id)));
  }
}
