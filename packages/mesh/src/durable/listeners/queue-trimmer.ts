import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { BrokerDisk } from "../../transport/streams/broker-disk.ts";
import type { ListenerSubscription } from "./subscription.ts";

/** The fewest tasks that are worth a purge, which also rewrites the state of their consumer. */
const MANY_TASKS = 64;
/** The same on a slow disk, where the hosts hold their acknowledgments back for a purge. */
const FEW_TASKS = 16;

/** A task's message lies behind the sequence `after`, and not behind `upTo`. */
interface Stored {
  readonly after: number;
  readonly upTo: number;
  hasSucceeded: boolean;
}

/** Deletes the messages of one lane up to a sequence. */
interface Purge {
  readonly filter: string;
  readonly upTo: number;
}

/**
 * Finds the tasks at the head of a listener's lanes that have succeeded and are still queued. A
 * single broker flushes for each acknowledgment, whereas a purge removes them all with one flush.
 */
export class FinishedTasks {
  /** The fewest tasks that are worth a purge. */
  fewest = MANY_TASKS;
  readonly #tasks = new Map<string, Stored>();
  #sequence = 0;
  #changes = 0;
  /** The successes since the last list. */
  #successes = 0;

  /** True if enough has happened to pay for a list of the queue. */
  get isDue(): boolean {
    return this.#changes >= this.#worthAList;
  }

  /** Like {@link isDue}, but tasks that the last list could not purge do not count. */
  get isDueAgain(): boolean {
    return this.#successes >= this.#worthAList;
  }

  get #worthAList(): number {
    return Math.max(this.fewest, this.#tasks.size / 8);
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
    this.#successes++;
    this.#changes++;
  }

  /** @param list lists the subjects of all queued messages of the listener */
  async purges(list: () => Promise<readonly string[]>): Promise<Purge[]> {
    const listedUpTo = this.#sequence; // the list may lack later messages
    this.#successes = 0;
    const lanes = new Map<string, Stored[]>();
    const queued = new Set<string>();
    for (const subject of await list()) {
      const at = subject.lastIndexOf(".") + 1;
      const id = subject.slice(at);
      // A task that another process has queued may be anywhere in its lane.
      const task = this.#tasks.get(id) ?? { after: 0, upTo: Infinity, hasSucceeded: false };
      lanes.getOrInsertComputed(`${subject.slice(0, at)}*`, () => []).push(task);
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
      return removed.length >= this.fewest ? [{ filter, upTo }] : [];
    });
  }
}

/** Purges a listener's finished tasks when the broker falls behind with their acknowledgments. */
export class QueueTrimmer {
  readonly #subscription: ListenerSubscription;
  #disk: BrokerDisk | undefined;
  #finished = new FinishedTasks();
  #isTrimming = false;

  constructor(subscription: ListenerSubscription) {
    this.#subscription = subscription;
  }

  /** Undefined if acknowledgments are cheap on this broker. */
  get finished(): FinishedTasks | undefined {
    const disk = BrokerDisk.ofSingle(this.#subscription.tasks.runtime.link);
    // A broker that has restarted may have lost results, and may use sequences again.
    if (disk !== this.#disk) [this.#disk, this.#finished] = [disk, new FinishedTasks()];
    this.#finished.fewest = disk?.pace.slowMs ? FEW_TASKS : MANY_TASKS;
    return disk?.pace.pays(MANY_TASKS) ? this.#finished : undefined;
  }

  /** Trims between the ticks too if the hosts wait for that. */
  hurry(): void {
    if (this.#disk?.pace.slowMs && this.#finished.isDueAgain) void this.trim();
  }

  /** Never rejects, because the acknowledgments remove the same tasks. */
  async trim(): Promise<void> {
    const { finished } = this;
    if (this.#isTrimming || !finished?.isDue) return;
    const { tasks, name } = this.#subscription;
    this.#isTrimming = true;
    try {
      for (const { filter, upTo } of await finished.purges(() => this.#list())) {
        if (finished === this.finished) await tasks.js.purge(tasks.store.tasks, filter, upTo);
      }
    } catch (err) {
      const text = "finished tasks stay queued until their acknowledgments";
      logBackgroundFailure(tasks.runtime.log, { err, subscription: name }, text);
    } finally {
      this.#isTrimming = false;
    }
  }

  /** Lists all or nothing. A list of several pages could miss a task while others are removed. */
  async #list(): Promise<string[]> {
    const { tasks, contract, capability } = this.#subscription;
    const subjects_filter = tasks.runtime.subjects.task(contract.name, capability, "*", "*", "*");
    const { state, total } = await tasks.js.info(tasks.store.tasks, { subjects_filter });
    const subjects = Object.keys(state.subjects ?? {});
    return subjects.length === total ? subjects : [];
  }
}
