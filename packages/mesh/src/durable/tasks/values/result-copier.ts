import { settledWithin } from "@plexus/core";
import { coalesced } from "../../../base/single-flight.ts";
import {
  isTransientWriteError,
  logBackgroundFailure,
} from "../../../runtime/retry-until-decided.ts";
import type { TaskServices } from "../services.ts";
import { copyIfWanted } from "../wanted-results.ts";

const DRAIN_MS = 2_000; // how long a host that stops waits for its copies

/**
 * Copies a wanted result before its task is acknowledged, so that the next host makes the copy if
 * this one dies. The host reads the marker after it has stored the result, and the waiting work
 * reads the result after it has stored the marker, so at least one of them sees the other's write.
 */
export class ResultCopier {
  readonly #services: TaskServices;
  /** Tasks that end together share this read, and need no other if the queue has no marker. */
  readonly #anyMarker: () => Promise<unknown>;
  readonly #running = new Set<Promise<unknown>>();

  constructor(services: TaskServices) {
    const { js, store, runtime } = services;
    const markers = `${runtime.subjects.root}.task.barrier.*`;
    this.#services = services;
    this.#anyMarker = coalesced(() => js.last(store.tasks, markers));
  }

  beforeAck(id: string, acknowledge: () => void): void {
    const services = this.#services;
    const copy = async () => (await this.#anyMarker()) && copyIfWanted(services, id);
    const failed = (err: unknown): void => {
      logBackgroundFailure(services.runtime.log, { err, task: id }, "a result is not copied yet");
      // A full queue gets room only from acknowledgments, so a later sweep makes a refused copy.
      if (!isTransientWriteError(err)) acknowledge();
    };
    const running = services.retryUntilDecided(copy).then(acknowledge, failed);
    this.#running.add(running);
    void running.then(() => this.#running.delete(running));
  }

  async settled(): Promise<void> {
    if (this.#running.size > 0 && this.#services.runtime.link.connected)
      await settledWithin(Promise.all(this.#running), DRAIN_MS);
  }
}
