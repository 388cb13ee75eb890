import { isMeshError, statedLimits, type Topic } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { storedIds } from "../../transport/jetstream/stored-ids.ts";
import { ID_MEMORY_MS, IdStore, digest } from "../../transport/stores/id-store.ts";
import { GroupCommit } from "../../transport/streams/group-commit.ts";
import { ifAllowed } from "./if-allowed.ts";
import type { ReusedIds } from "./reused-ids.ts";
import type { TopicServices } from "./services.ts";

const ANNOUNCED = new Uint8Array(0);
const REFUSED_MS = 600_000; // the broker logs each refusal, so the next attempt waits this long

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
  readonly #store: IdStore;
  readonly #announcements: GroupCommit;
  readonly #confirmations: GroupCommit;
  readonly #confirming = new Set<Promise<unknown>>();
  #refusedUntilMs = -Infinity;

  constructor(services: TopicServices, topic: Topic, reused: ReusedIds) {
    const { link, subjects } = services.runtime;
    this.#services = services;
    this.#topic = topic;
    this.#reused = reused;
    this.#store = new IdStore(link, subjects.mesh);
    this.#announcements = new GroupCommit(link, services.js, this.#store.stream);
    this.#confirmations = new GroupCommit(link, services.js, this.#store.stream);
  }

  /** Announces the ids of these events, and says of each whether the open topic has stored it. */
  async announce(events: readonly Stated[]): Promise<boolean[]> {
    if (!this.#isUsed) return [];
    const open = () => this.#store.open().then(() => true);
    try {
      if (await ifAllowed(this.#services, `STREAM.INFO.${this.#store.stream}`, open))
        return await Promise.all(events.map((event) => this.#isRepeat(event)));
      this.#refused("An admin allows it with plexus auth push.");
    } catch (error) {
      this.#store.forget();
      if (!isRefusal(error)) throw error;
      this.#refused(error.message);
    }
    return [];
  }

  /** Records in the background that an event is stored. If that fails, a repeat searches the topic. */
  confirm({ id, subject }: Stated): void {
    if (!this.#isUsed) return;
    const record = this.#store.subject(this.#topic.name, id);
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
    return windowMs < ID_MEMORY_MS && nowMs() >= this.#refusedUntilMs;
  }

  async #isRepeat({ id, subject }: Stated): Promise<boolean> {
    const { js, store } = this.#services;
    const topic = this.#topic;
    const record = this.#store.subject(topic.name, id);
    try {
      await this.#announcements.publish(record, ANNOUNCED, { expect: { sequence: 0 } });
      return false;
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
    }
    const { stream } = store.source(topic);
    const [found, info] = await Promise.all([js.last(this.#store.stream, record), js.info(stream)]);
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

  #refused(remedy: string): void {
    const { runtime, store } = this.#services;
    const topic = this.#topic.name;
    const text = `Topic ${topic} remembers the ids of this process's events for only ${store.dedupeMs(this.#topic) / 1_000} s, because the broker refuses it stream ${this.#store.stream}. ${remedy}`;
    if (this.#refusedUntilMs === -Infinity) runtime.log.warn({ topic }, text);
    this.#refusedUntilMs = nowMs() + REFUSED_MS;
  }
}
