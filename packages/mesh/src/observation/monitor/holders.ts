import { FULL_SHARE } from "../../transport/stores/topic-limits.ts";
import type { TopicInfo, TopicLag } from "../../transport/stores/topic-status.ts";

/** A listener or named subscription whose unhandled events keep a topic from deleting. */
export interface Holder {
  readonly lag: TopicLag;
  /** `full`: it is the slowest of a topic that is nearly full. `keep`: its events are older. */
  readonly reason: "full" | "keep";
  /** Removes it, and so gives up its open events. */
  readonly command: string;
}

/** Tells who holds a topic's events back, the slowest first. @param lags those of this topic */
export function holdersOf(topic: TopicInfo, lags: readonly TopicLag[]): Holder[] {
  if (topic.stream !== undefined) return []; // an existing stream deletes by its own limits
  const { bytes, maxBytes = Infinity, firstAt = 0, lastAt = 0, keepMs } = topic;
  // Handled events can fill a size that the contract does not state. Then no subscriber is the cause.
  const fills = ({ oldestMs }: TopicLag) =>
    bytes >= FULL_SHARE * maxBytes && oldestMs >= (lastAt - firstAt) / 2;
  return lags
    .filter(({ replacedBy, pending, ackPending }) => !replacedBy && pending + ackPending > 0)
    .toSorted((a, b) => b.oldestMs - a.oldestMs)
    .flatMap((lag, rank): Holder[] => {
      const command = `plexus topic remove '${lag.topic}' ${lag.subscription}`;
      if (rank === 0 && fills(lag)) return [{ lag, reason: "full", command }];
      return lag.oldestMs > (keepMs || Infinity) ? [{ lag, reason: "keep", command }] : [];
    });
}
