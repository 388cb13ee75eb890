import { ACK, type Delivery } from "../../transport/pulling/delivery.ts";
import type { Link } from "../../transport/connection/link.ts";

const HOLD_MS = 20;

/**
 * Acknowledges finished tasks, but delays the ack of the newest one briefly. Each time a queue runs empty, the broker deletes its file and
 * creates another, which costs more than the messages do. Holding one message back keeps a busy queue from running empty.
 */
export class LateAck {
  readonly #link: Link;
  #held: Delivery | undefined;
  #fresh = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(link: Link) {
    this.#link = link;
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
    if (other) this.#link.publish(other.ack, ACK);
    this.#held = newest;
    this.#fresh = true;
    this.#timer ??= setTimeout(() => this.#due(), HOLD_MS);
  }

  /** Acknowledges the held delivery now. */
  flush(): void {
    const held = this.#held;
    this.#held = undefined;
    if (held) this.#link.publish(held.ack, ACK);
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.flush();
  }

  #due(): void {
    this.#timer = undefined;
    if (this.#held === undefined) return;
    if (this.#fresh) this.#timer = setTimeout(() => this.#due(), HOLD_MS);
    else this.flush();
    this.#fresh = false;
  }
}
