import type { Runtime } from "./runtime/runtime.ts";

/** Handles messages that could not be sent while disconnected. Calls are rerouted; events are lost and counted. */
export class DroppedMessages {
  readonly #runtime: Runtime;
  #count = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  note(subject: string, envelopes: number, reply: string | undefined): void {
    const { inbox, log, metrics, subjects } = this.#runtime;
    if (reply !== undefined) {
      inbox.frameDropped(reply);
      return;
    }
    if (subject.startsWith(subjects.event("")))
      metrics.lost.with({ topic: "*", reason: "disconnected" }).value += envelopes;
    // Log only the first drop of an outage: thousands of lines a second would hide everything else.
    if (this.#count === 0) log.warn({ subject }, "messages are dropped: the broker is away");
    this.#count += envelopes;
  }

  /** Returns the number of dropped messages, and resets the count. */
  take(): number {
    const count = this.#count;
    this.#count = 0;
    return count;
  }
}
