import { Fifo } from "@plexus/core";
import type { Plan } from "../model/plan.ts";
import type { Task } from "../model/run.ts";

/** Decides which ready task is executed next, within the limits of its node and of the graph. */
export class ConcurrencyLimiter {
  readonly #plan: Plan;
  readonly #lanes = new Map<string, Lane>();
  #taken = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
  }

  /** Queues a ready task until a slot is free. */
  queue(task: Task): void {
    this.#lane(task).waiting.push(task);
  }

  /** Takes a slot for a task that is already executing. */
  enter(task: Task): void {
    this.#lane(task).taken++;
    this.#taken++;
  }

  leave(task: Task): void {
    this.#lane(task).taken--;
    this.#taken--;
  }

  /** Dequeues the next task that the limits allow, and takes a slot for it. */
  next(): Task | undefined {
    if (this.#taken >= this.#plan.maxConcurrency) return undefined;
    for (const lane of this.#lanes.values()) {
      if (lane.taken >= lane.limit || lane.waiting.size === 0) continue;
      const task = lane.waiting.shift()!;
      this.enter(task);
      return task;
    }
    return undefined;
  }

  #lane({ node, undoes }: Task): Lane {
    return this.#lanes.getOrInsertComputed(node, () => {
      const limit = undoes ? 1 : (this.#plan.nodes.get(node)?.concurrency ?? 1);
      return { limit, taken: 0, waiting: new Fifo() };
    });
  }
}

interface Lane {
  readonly limit: number;
  readonly waiting: Fifo<Task>;
  taken: number;
}
