import { getOrInsert, oneAtATime, toMeshError, type Topic } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { ifAllowed } from "../../messaging/topics/if-allowed.ts";
import { keyOfEvent, readStored } from "../../messaging/topics/read-stored.ts";
import type { Topics } from "../../messaging/topics/topics.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { KEEP_MS, MOST_ENTRIES, StreamDigest } from "../search/stream-digest.ts";
import { MAX_TEXT } from "./event-reader.ts";
import { idOf } from "./event-reader.ts";

/** The facts about a stored event that a process without the topic's contract can read. */
export type EventSummary = ReturnType<typeof summarizeEvent>;
export type TopicDigest = StreamDigest<EventSummary>;

const REFUSED = "This role needs it in subscribes.";

/** Caches the ids and keys of the newest events of topics, because the broker has no index. */
export class TopicDigests {
  readonly #topics: Topics;
  readonly #digests = new Map<string, TopicDigest>();
  readonly #inTurn = oneAtATime();
  readonly #expiry = setTimeout(() => this.#digests.clear(), KEEP_MS).unref();

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  /**
   * Reads the topics in turns, newest events first. A topic that cannot be read is only reported.
   * `reading` is true if the time has run out, and another call would read more.
   */
  async read(names: Iterable<string>, untilMs: number, signal: AbortSignal | undefined) {
    const digests = new Map<string, TopicDigest>();
    const incomplete: string[] = [];
    const leaveOut = (name: string, error: unknown): void => {
      digests.delete(name);
      incomplete.push(`Topic ${name} was not searched. ${toMeshError(error).message}`);
    };
    for (const name of names) {
      await this.#catchUp(name).then(
        (digest) => (digest ? digests.set(name, digest) : leaveOut(name, new Error(REFUSED))),
        (error: unknown) => leaveOut(name, error),
      );
    }
    const all = () => [...digests.values()];
    const size = () => all().reduce((sum, { entries }) => sum + entries.size, 0);
    const hasMore = () => size() < MOST_ENTRIES && all().some((one) => one.reading);
    this.#expiry.refresh();
    while (hasMore()) {
      for (const [name, digest] of digests)
        await this.#inTurn(() => digest.readOlder()).catch((error) => leaveOut(name, error));
      if (nowMs() >= untilMs || signal?.aborted) break;
    }
    for (const [name, { reading, truncated, entries }] of digests) {
      if (reading || truncated)
        incomplete.push(`Only the newest ${entries.size} events of ${name} were searched.`);
    }
    return { digests, incomplete, reading: hasMore() };
  }

  async #catchUp(name: string): Promise<TopicDigest | undefined> {
    const { services } = this.#topics;
    const { js, store } = services;
    const find = () => this.#topics.find(name);
    const topic = await ifAllowed(services, `STREAM.INFO.${store.stream(name)}`, find);
    if (topic === undefined) return undefined;
    const { stream, subject } = store.source(topic);
    const page = async (from: number, count: number) => {
      if (topic.stream === undefined) return js.page(stream, subject, from, count);
      const next = await js.next(stream, subject, from); // an existing stream may allow no batches
      return next ? [next] : [];
    };
    const create = () => new StreamDigest(js, stream, (one) => summarizeEvent(topic, one), page);
    return ifAllowed(services, `STREAM.MSG.GET.${stream}`, async () => {
      await js.last(stream, subject); // the broker refuses this if the role may not read events
      const digest = getOrInsert(this.#digests, name, create);
      await this.#inTurn(() => digest.catchUp());
      return digest;
    });
  }
}

export function summarizeEvent(topic: Topic, message: StoredMessage) {
  const { sequence, subject, storedAt } = message;
  const envelope = ifReadable(() => readStored(topic, message));
  const key = envelope && ifReadable(() => keyOfEvent(topic, message, envelope.value, envelope));
  return {
    id: String(sequence), // an event's own id may recur after the topic's `dedupe` period
    eventId: idOf(message, envelope),
    sequence,
    subject,
    storedAt,
    /** The key, unless the topic has a key function and `isKeyGiven` is false. */
    key: key !== undefined && key.length <= MAX_TEXT ? key : undefined,
    isKeyGiven: envelope?.recipient !== undefined,
  };
}
