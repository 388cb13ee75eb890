import { isMeshError, statedLimits, type Topic } from "@plexus/core";
import { storedIds } from "../../transport/jetstream/stored-ids.ts";
import { ID_MEMORY_MS, digest } from "../../transport/stores/id-store.ts";
import { GroupCommit } from "../../transport/streams/group-commit.ts";
import { IdAccess } from "./id-access.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import type { ReusedIds } from "./reused-ids.ts";
import type { TopicServices } from "./services.ts";

const ANNOUNCED = new Uint8Array(0);

interface Stated {
  readonly id: string;
  readonly subject: string;
}

/**
 * Remembers the ids that publishers state for longer than a topic's stream does, whose window of
 * duplicates costs memory for every event. An id is announced before its event is written, and
 * confirmed afterwards. Only a confirmation or the stored event itself drops a repeat, so a crash
 * between two of these writes loses nothing.
 */
export class StatedIds {
  readonly #services: TopicServices;
  readonly #topic: Topic;
  readonly #reused: ReusedIds;
  readonly #ids: IdAccess;
  readonly #announcements: GroupCommit;
  readonly #confirmations: GroupCommit;
  readonly #confirming = new Set<Promise<unknown>>();

  constructor(services: TopicServices, topic: Topic, reused: ReusedIds) {
    const { link } = services.runtime;
    this.#services = services;
    this.#topic = topic;
    this.#reused = reused;
    const loss = () =>
      `Topic ${topic.name} remembers the ids of this process's events for only ${services.store.dedupeMs(topic) / 1_000} s`;
    this.#ids = new IdAccess(services, loss);
    this.#announcements = new GroupCommit(link, services.js, this.#ids.store.stream);
    this.#confirmations = new GroupCommit(link, services.js, this.#ids.store.stream);
  }

  /** Announces the ids of these events, and says of each whether the open topic has stored it. */
  async announce(events: readonly Stated[]): Promise<boolean[]> {
    if (!this.#isUsed) return [];
    const announce = () => Promise.all(events.map((event) => this.#isRepeat(event)));
    return (await this.#ids.use(announce)) ?? [];
  }

  /** Records in the background that an event is stored. If that fails, a repeat searches the topic. */
  confirm({ id, subject }: Stated): void {
    if (!this.#isUsed) return;
    const record = this.#ids.store.subject(this.#topic.name, id);
    const write = this.#confirmations
      .publish(record, Buffer.from(digest(subject)))
      .catch(() => undefined)
      .finally(() => this.#confirming.delete(write));
    this.#confirming.add(write);
  }

  async settled(): Promise<void> {
    await Promise.all(this.#confirming);
  }

  get #isUsed(): boolean {
    if (statedLimits(this.#topic.durable!).includes("dedupeMs")) return false;
    const windowMs = this.#services.store.dedupeMs(this.#topic);
    return windowMs < ID_MEMORY_MS && !this.#ids.isRefused;
  }

  async #isRepeat({ id, subject }: Stated): Promise<boolean> {
    const { js, store } = this.#services;
    const topic = this.#topic;
    const record = this.#ids.store.subject(topic.name, id);
    try {
      await this.#announcements.publish(record, ANNOUNCED, { expect: { sequence: 0 } });
      return false;
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
    }
    const { stream } = store.source(topic);
    const [found, info] = await Promise.all([
      js.last(this.#ids.store.stream, record),
      js.info(stream),
    ]);
    if (found === undefined) return false;
    // A confirmation that is older than the stream is about an event that the broker has lost.
    if (found.data.length > 0 && found.storedAt >= Date.parse(info.created)) {
      if (Buffer.from(found.data).toString() !== digest(subject)) this.#reused.warn(id, subject);
      return true;
    }
    // The broker drops a recent repeat itself. Half of its window is left for the write's retries.
    if (Date.parse(info.ts!) - found.storedAt < store.dedupeMs(topic) / 2) return false;
    const source = { stream, subject, singly: topic.stream !== undefined };
    const search = () => storedIds(js, source, new Set([id]), found.storedAt);
    if ((await ifAllowed(this.#services, `STREAM.MSG.GET.${stream}`, search))?.has(id)) return true;
    await js.publish(record, ANNOUNCED); // a further search begins here
    return false;
  }
}
