import type { Delivery } from "../../../transport/pulling/delivery.ts";
import type { TaskServices } from "../services.ts";
import { taskId } from "../../../transport/tasks/task-lane.ts";

/**
 * Recognizes the tasks that a tenant's new lane delivers although they have moved to a pool. A tenant's tasks move oldest first, so the
 * checks end with the first task that has stayed.
 */
export class MovedTasks {
  readonly #services: TaskServices;
  /** The consumer's sequence of a task that has stayed. A consumer that is created again counts from 1, so the checks resume. */
  #stayed = Infinity;

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** False if the task needs no check. */
  mayInclude({ consumerSequence, deliveries }: Delivery): boolean {
    return consumerSequence <= this.#stayed || deliveries > 1;
  }

  /** True if the queue holds a later message of the task. Read the result afterwards, because that message may have ended the task. */
  async includes(delivered: Delivery): Promise<boolean> {
    const services = this.#services;
    const last = await services.retryUntilDecided(() => services.store.queued(taskId(delivered)));
    if (last?.sequence === delivered.sequence) this.#stayed = delivered.consumerSequence;
    return last !== undefined && last.sequence > delivered.sequence;
  }
}
