import { DEFAULT_TENANT, KINDS, type Envelope, type MeshError } from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import type { LetterState } from "../../base/failed-work.ts";
import { unlessConflict } from "../../base/expected-errors.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import type { TaskLane } from "../../transport/tasks/task-lane.ts";
import { taskWithInput } from "../tasks/large-values.ts";
import { resultFields, type Encodable, type FailedAttempt } from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { storeLetter } from "./failure.ts";
import { letterState } from "./held-letter.ts";
import { RetryConsumer, type RetryTaker } from "./retry-consumer.ts";

/** The task that stands for failed work in the dead letters. */
export type LetterTask = ReturnType<typeof taskWithInput>;

/**
 * Stores work that is not a task as a task's dead letter, so that the same list and the same retry serve it. A retry is queued as a task
 * in one lane. Each method makes one attempt, and may be repeated.
 */
export class LetterQueue {
  readonly #services: TaskServices;
  readonly #lane: TaskLane;

  constructor(services: TaskServices, agent: string, capability: string) {
    this.#services = services;
    this.#lane = { agent, capability, priority: "normal", tenant: DEFAULT_TENANT };
  }

  retries(taker: RetryTaker): RetryConsumer {
    return new RetryConsumer(this.#services, this.#lane, taker);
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
    const origin = subjects.task(agent, capability, priority, tenant, id);
    const run = { owner: { services }, delivered: { data: bytes }, key: undefined };
    await blob?.keep();
    await unlessConflict(storeLetter(run, origin, error, history, more));
  }

  stateOf(id: string): Promise<LetterState> {
    return letterState(this.#services, this.#lane, id);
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
