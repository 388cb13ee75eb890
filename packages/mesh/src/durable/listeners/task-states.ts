/**
 * - `waiting`: a retried dead letter whose key is busy.
 * - `running`: it has its key's turn, and is queued or at a host.
 * - `postponed`: it waits at the broker for a later attempt.
 * - `asking`: it waits for a person.
 * - `held`: it is a dead letter, and its key waits for an operator.
 */
export type TaskState = "waiting" | "running" | "postponed" | "asking" | "held";

/** The machine's record of a task that the position lists. */
export interface Tracked {
  readonly state: TaskState;
  /** The task's entry in the position. */
  readonly entry: number;
  /** The machine's version when it last decided on the task. An earlier read is out of date. */
  readonly version: number;
  /** When a sweep is to look for a result even though the task is queued. */
  readonly overdueAt: number;
}

/** The open tasks of a listener by their ids, with the number in each state. */
export class TaskStates {
  readonly counts = { waiting: 0, running: 0, postponed: 0, asking: 0, held: 0 };
  readonly #tasks = new Map<string, Tracked>();

  get all(): ReadonlyMap<string, Tracked> {
    return this.#tasks;
  }

  set(id: string, task: Tracked): void {
    const before = this.#tasks.get(id);
    if (before) this.counts[before.state]--;
    this.counts[task.state]++;
    this.#tasks.set(id, task);
  }

  delete(id: string): void {
    this.counts[this.#tasks.get(id)!.state]--;
    this.#tasks.delete(id);
  }
}
