import { nowMs } from "../../../base/clock.ts";
import type { TaskRun } from "./run.ts";

const ANNOUNCE_MS = 10;

/** Sends the `started` notification of the tasks that run for longer than a moment. */
export class StartAnnouncer {
  readonly #unannounced: TaskRun[] = [];
  #timer: NodeJS.Timeout | undefined;

  add(task: TaskRun): void {
    this.#unannounced.push(task);
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      const before = nowMs() - ANNOUNCE_MS;
      for (const run of this.#unannounced.splice(0)) {
        if (run.released) continue;
        if (run.startedMs > before || !run.announce()) this.add(run);
      }
    }, ANNOUNCE_MS);
  }

  close(): void {
    clearTimeout(this.#timer);
  }
}
