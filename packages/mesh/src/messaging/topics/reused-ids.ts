import { BoundedMap, isMeshError, quote, type Topic } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { givenEventId } from "../../base/event-task-id.ts";
import type { TopicServices } from "./services.ts";

const REMEMBERED = 2_000; // several of the writer's batches

/**
 * Warns, once for a topic, that it has dropped an event whose id an event on another subject had used. The broker's deduplication covers
 * the whole stream, which surprises those who number the events of each customer.
 */
export class ReusedIds {
  readonly #services: TopicServices;
  readonly #topic: Topic;
  readonly #recent = new BoundedMap<string, { subject: string; ms: number }>(REMEMBERED);
  /** False after the warning. */
  #watching = true;
  #mayRead = true;

  constructor(services: TopicServices, topic: Topic) {
    this.#services = services;
    this.#topic = topic;
  }

  /** Compares a confirmed event with this process's recent ones, because the broker does not name the duplicates in a batch. */
  confirmed(id: string, subject: string): void {
    if (!this.#watching) return;
    const [first, ms] = [this.#recent.get(id), nowMs()];
    const isDropped = first && ms - first.ms < this.#services.store.dedupeMs(this.#topic);
    if (!isDropped) this.#recent.set(id, { subject, ms });
    else if (first.subject !== subject) this.warn(id, subject, first.subject);
  }

  /** Compares a dropped event with the stored one that the broker has named. Never rejects. */
  async dropped(id: string, subject: string, sequence: number): Promise<void> {
    if (!this.#watching || !this.#mayRead || this.#recent.has(id)) return;
    const { js, store } = this.#services;
    try {
      const all = store.source(this.#topic);
      const first = await js.next(all.stream, all.subject, sequence);
      if (first?.sequence === sequence && first.subject !== subject)
        this.warn(id, subject, first.subject);
    } catch (error) {
      this.#mayRead = !isMeshError(error, "UNAUTHORIZED");
    }
  }

  warn(id: string, subject: string, first?: string): void {
    if (!this.#watching) return;
    this.#watching = false;
    const topic = this.#topic.name;
    const text = `Topic ${topic} has dropped an event, because an event on another subject had the id ${quote(givenEventId(id))}. An id counts for the whole topic, so put the event's key or parameters into it.`;
    this.#services.runtime.log.warn({ topic, subject, first }, text);
  }
}
