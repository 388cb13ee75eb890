import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { BrokerDisk } from "../../transport/streams/broker-disk.ts";
import { FinishedTasks, MANY_TASKS } from "./finished-tasks.ts";
import type { ListenerSubscription } from "./subscription.ts";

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
    return disk?.pace.pays(MANY_TASKS) ? this.#finished : undefined;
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
