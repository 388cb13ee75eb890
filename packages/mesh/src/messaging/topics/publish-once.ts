import {
  brokerSubject,
  isMeshError,
  topicSubject,
  partitionSubject,
  topicPartition,
  type Topic,
} from "@plexus/core";
import type { FollowUp } from "../../base/follow-up.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import type { PublishOptions } from "./publisher.ts";
import type { TopicServices } from "./services.ts";

const PAGE = 1_000;
const SKEW_MS = 60_000; // how far the clock of a host may be ahead of the broker's

/** Describes an event that a listener's handler publishes on a durable topic. */
export function eventFollowUp(
  services: TopicServices,
  topic: Topic,
  value: unknown,
  { id, key }: PublishOptions,
  send: FollowUp<void>["send"],
): FollowUp<void> {
  const { runtime, store, js } = services;
  const part = topicSubject(topic, value);
  const partition = topicPartition(topic, value, part, key);
  const subject = brokerSubject(
    runtime.subjects.mesh,
    topic,
    partitionSubject(topic, part, partition),
  );
  const search = async (wanted: string, since: number): Promise<boolean> => {
    const { stream } = store.source(topic);
    let from = (await js.since(stream, subject, new Date(since - SKEW_MS)))?.sequence;
    const end = (await js.last(stream, subject))?.sequence ?? 0;
    while (from !== undefined && from <= end) {
      // An existing stream may allow no direct reads, which pages need.
      const page: StoredMessage[] = topic.stream
        ? [await js.next(stream, subject, from)].filter((one) => one !== undefined)
        : await js.page(stream, subject, from, PAGE);
      if (page.some((one) => one.header("Nats-Msg-Id") === wanted)) return true;
      from = (page.at(-1)?.sequence ?? end) + 1;
    }
    return false;
  };
  return {
    name: `publish ${topic.name}`,
    target: `${part} ${key ?? topic.key?.(value as never) ?? ""}`,
    value,
    id,
    send,
    async find(wanted, since) {
      await services.retryUntilDecided(() => store.open(topic));
      // The broker drops a copy within its window. The other half of the window is left for the retries of the write.
      if (Date.now() - since < store.dedupeMs(topic) / 2) return undefined;
      try {
        const isStored = await services.retryUntilDecided(() => search(wanted, since));
        return isStored ? { result: undefined } : undefined;
      } catch (error) {
        if (!isMeshError(error, "UNAUTHORIZED")) throw error;
        const text = `an interrupted publish is repeated and may be stored twice, because this role may not read topic ${topic.name}. Add the topic to its subscribes, or give the topic a longer dedupe`;
        runtime.log.warn({ topic: topic.name, event: wanted }, text);
        return undefined;
      }
    },
  };
}
