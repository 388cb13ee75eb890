import { Semaphore, settledWithin, type WaitEnd } from "@plexus/core";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import { wake } from "../requeue.ts";
import type { TaskServices } from "../services.ts";
import { hasDeparted } from "../status.ts";

const AT_ONCE = 32;
const CLOSE_MS = 5_000;

/**
 * Wakes the tasks that this host has sent to the broker, when a child of theirs has ended or a
 * question has closed. If the host dies, they return when they are due.
 */
export class DepartedTasks {
  readonly #services: TaskServices;
  readonly #watches = new Map<AbortController, Promise<void>>();
  readonly #wakes = new Semaphore(AT_ONCE);
  #isClosed = false;

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** Call it outside of any handler, once the broker has the task. */
  watch(id: string, ends: readonly WaitEnd[], dueInMs: number): void {
    const stop = new AbortController();
    if (this.#isClosed) stop.abort();
    const watching = this.#wakeAfter(id, ends, dueInMs, stop).catch((err: unknown) => {
      const text = "a task that waits at the broker is not woken, and returns when it is due";
      logBackgroundFailure(this.#services.runtime.log, { err, task: id }, text);
    });
    this.#watches.set(stop, watching);
    void watching.then(() => this.#watches.delete(stop));
  }

  /** Wakes all tasks, so that the hosts which remain watch them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const stop of this.#watches.keys()) stop.abort();
    await settledWithin(Promise.all(this.#watches.values()), CLOSE_MS);
  }

  async #wakeAfter(id: string, ends: readonly WaitEnd[], dueInMs: number, stop: AbortController) {
    // The handler learns of a failure when it runs again.
    const ended = Promise.race(ends.map((end) => end(stop.signal))).catch(() => undefined);
    const hasEnded = await settledWithin(ended, dueInMs);
    stop.abort();
    if (!hasEnded) return;
    await this.#wakes.acquire();
    await wake(this.#services, id, hasDeparted).finally(() => this.#wakes.release());
  }
}
