import { getOrInsert } from "@plexus/core";

/** The fewest tasks that are worth a purge, which also rewrites the state of their consumer. */
export const MANY_TASKS = 64;

/** A task's message lies behind the sequence `after`, and not behind `upTo`. */
interface Stored {
  readonly after: number;
  readonly upTo: number;
  hasSucceeded: boolean;
}

/** Deletes the messages of one lane up to a sequence. */
export interface Purge {
  readonly filter: string;
  readonly upTo: number;
}

/**
 * Finds the tasks at the head of a listener's lanes that have succeeded and are still queued. A
 * single broker flushes for each acknowledgment, whereas a purge removes them all with one flush.
 */
export class FinishedTasks {
  readonly #tasks = new Map<string, Stored>();
  #sequence = 0;
  #changes = 0;

  /** True if enough has happened to pay for a list of the queue. */
  get isDue(): boolean {
    return this.#changes >= Math.max(MANY_TASKS, this.#tasks.size / 8);
  }

  /** Notes tasks that one batch has stored between two sequences. */
  stored(ids: readonly string[], after: number, upTo: number): void {
    for (const id of ids) this.#tasks.set(id, { after, upTo, hasSucceeded: false });
    this.#sequence = upTo;
    this.#changes += ids.length;
  }

  succeeded(id: string): void {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    task.hasSucceeded = true;
    this.#changes++;
  }

  /** @param list lists the subjects of all queued messages of the listener */
  async purges(list: () => Promise<readonly string[]>): Promise<Purge[]> {
    const listedUpTo = this.#sequence; // the list may lack later messages
    const lanes = new Map<string, Stored[]>();
    const queued = new Set<string>();
    for (const subject of await list()) {
      const at = subject.lastIndexOf(".") + 1;
      const id = subject.slice(at);
      // A task that another process has queued may be anywhere in its lane.
      const task = this.#tasks.get(id) ?? { after: 0, upTo: Infinity, hasSucceeded: false };
      getOrInsert(lanes, `${subject.slice(0, at)}*`, () => []).push(task);
      queued.add(id);
    }
    this.#changes = 0;
    for (const [id, task] of this.#tasks) {
      if (task.upTo <= listedUpTo && !queued.has(id)) this.#tasks.delete(id);
      else if (task.hasSucceeded) this.#changes++;
    }
    return [...lanes].flatMap(([filter, tasks]) => {
      let upTo = listedUpTo;
      for (const task of tasks) if (!task.hasSucceeded) upTo = Math.min(upTo, task.after);
      const removed = tasks.filter((task) => task.upTo <= upTo);
      return removed.length >= MANY_TASKS ? [{ filter, upTo }] : [];
    });
  }
}
