import { BoundedMap, type Envelope } from "@plexus/core";

/** By how many events a cluster may delay an event, before a subscriber takes it for a retry. */
const REORDER_WINDOW = 5_000;
const MAX_SENDERS = 10_000;

/**
 * Detects the events that the publisher of a durable topic has retried. Its ids increase and it has one write in flight, so on one broker
 * an id that is not higher than the last is a repeat. A cluster can reorder events, so there the subscriber keeps each recent id.
 */
export class SeenEvents {
  /** The sender of each recent id, in the order of arrival. */
  readonly #recent = new Map<string, string>();
  /** The highest of each sender's other ids. */
  readonly #highest = new BoundedMap<string, string>(MAX_SENDERS);

  /** Registers an event, and returns whether it is new. */
  add({ sender, id }: Pick<Envelope, "sender" | "id">, mayReorder: boolean): boolean {
    if (this.#isOld(sender, id) || this.#recent.get(id) === sender) return false;
    if (!mayReorder) this.#highest.set(sender, id);
    else if (this.#recent.set(id, sender).size >= 2 * REORDER_WINDOW) this.#compact();
    return true;
  }

  #isOld(sender: string, id: string): boolean {
    const highest = this.#highest.get(sender);
    return highest !== undefined && id <= highest;
  }

  #compact(): void {
    for (const [id, sender] of this.#recent) {
      if (this.#recent.size === REORDER_WINDOW) return;
      this.#recent.delete(id);
      if (!this.#isOld(sender, id)) this.#highest.set(sender, id);
    }
  }
}
