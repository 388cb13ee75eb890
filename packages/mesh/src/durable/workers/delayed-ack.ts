import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { ACK, type Delivery } from "../../transport/pulling/delivery.ts";
import { LONE } from "../tasks/message.ts";
import { ensureReceipt } from "../tasks/receipts.ts";
import type { TaskServices } from "../tasks/services.ts";

const HOLD_MS = 20;

/**
 * Acknowledges finished tasks, but delays the ack of the newest one briefly. Each time a queue runs empty, the broker deletes its file and
 * creates another, which costs more than the messages do. Holding one message back keeps a busy queue from running empty.
 */
export class LateAck {
  readonly #services: TaskServices;
  /** The acks of lone tasks that wait for their receipts. */
  readonly #sending = new Set<Promise<unknown>>();
  #held: Delivery | undefined;
  #fresh = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** The number of delayed acks, 0 or 1. */
  get held(): number {
    return this.#held === undefined ? 0 : 1;
  }

  /** Acknowledges the older of `done` and the held delivery, and holds the newer one. */
  acknowledge(done: Delivery): void {
    const held = this.#held;
    const newest = held === undefined || done.sequence > held.sequence ? done : held;
    const other = newest === done ? held : done;
    if (other) this.send(other);
    this.#held = newest;
    this.#fresh = true;
    this.#timer ??= setTimeout(() => this.#due(), HOLD_MS);
  }

  /** Acknowledges the held delivery now. */
  flush(): void {
    const held = this.#held;
    this.#held = undefined;
    if (held) this.send(held);
  }

  /** Acknowledges a delivery without holding it. If that fails, the broker delivers the task again. */
  send(done: Delivery): void {
    const services = this.#services;
    const { link, log } = services.runtime;
    if (!done.header(LONE)) return void link.publish(done.ack, ACK);
    const sending = services
      .retryUntilDecided(() => ensureReceipt(services, done))
      .then(() => link.publish(done.ack, ACK))
      .catch((err: unknown) => logBackgroundFailure(log, { err }, "a finished task stays queued"))
      .finally(() => this.#sending.delete(sending));
    this.#sending.add(sending);
  }

  /** Resolves when all acks are sent. */
  async close(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.flush();
    await Promise.all(this.#sending);
  }

  #due(): void {
    this.#timer = undefined;
    if (this.#held === undefined) return;
    if (this.#fresh) this.#timer = setTimeout(() => this.#due(), HOLD_MS);
    else this.flush();
    this.#fresh = false;
  }
}
