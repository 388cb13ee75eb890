import type { Cancellation, EarlyEnd } from "../cancellation.ts";
import type { TaskServices } from "../services.ts";
import { storeCancelLink, type CancelLink } from "../cancel-links.ts";

/** The parts of the task worker that are needed to cancel a task's child tasks and workflow runs. */
export interface LinkedWorkOwner {
  readonly services: TaskServices;
  readonly cancellation: Cancellation;
}

/** Tracks the child tasks and runs that must end with one task. The host cancels them too, as a canceler may miss a link not yet stored. */
export class LinkedWork {
  readonly #owner: LinkedWorkOwner;
  readonly #task: string;
  readonly #stored = new Map<CancelLink, Promise<void>>();
  #ended: EarlyEnd | undefined;
  #late: CancelLink[] = [];

  constructor(owner: LinkedWorkOwner, task: string) {
    this.#owner = owner;
    this.#task = task;
  }

  add(link: CancelLink): Promise<void> {
    if (this.#ended) {
      // The handler has ignored its abort signal. Cancel, in one batch, all child tasks and runs that it adds in this event loop turn.
      if (this.#late.push(link) === 1) setImmediate(() => this.#cut(this.#late.splice(0)));
      return Promise.resolve();
    }
    const { services } = this.#owner;
    const stored =
      this.#stored.get(link) ??
      storeCancelLink(services, this.#task, link).catch((err: unknown) => {
        services.runtime.log.debug({ err, task: this.#task }, "only its host knows a task's tie");
      });
    this.#stored.set(link, stored);
    return stored;
  }

  /** Cancels the task's child tasks and workflow runs, because the task has ended for good. */
  end(why: EarlyEnd): void {
    if (this.#ended) return;
    this.#ended = why;
    this.#cut([...this.#stored.keys()]);
  }

  #cut(known: readonly CancelLink[]): void {
    const { services, cancellation } = this.#owner;
    void cancellation.insist(services, this.#task, this.#ended!, known);
  }
}
