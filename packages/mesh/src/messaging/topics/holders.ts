import type { TopicInfo, TopicLag } from "../../transport/stores/topic-status.ts";

/** Handled events make room well before a topic has reached this share of its size limit. */
const FULL_SHARE = 0.9;

/** A listener or named subscription whose unhandled events keep a topic from deleting. */
export interface Holder {
  readonly lag: TopicLag;
  /** `full`: it is the slowest of a topic that is nearly full. `keep`: its events are older. */
  readonly reason: "full" | "keep";
}

/** Tells who holds a topic's events back, the slowest first. @param lags those of this topic */
export function holdersOf(topic: TopicInfo, lags: readonly TopicLag[]): Holder[] {
  if (topic.stream !== undefined) return []; // an existing stream deletes by its own limits
  const isFull = topic.bytes >= FULL_SHARE * (topic.maxBytes ?? Infinity);
  return lags
    .filter(({ replacedBy, pending, ackPending }) => !replacedBy && pending + ackPending > 0)
    .toSorted((a, b) => b.oldestMs - a.oldestMs)
    .flatMap((lag, rank): Holder[] => {
      if (isFull && rank === 0) return [{ lag, reason: "full" }];
      return lag.oldestMs > (topic.keepMs || Infinity) ? [{ lag, reason: "keep" }] : [];
    });
}
