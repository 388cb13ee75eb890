import { expect, test } from "vitest";
import type { TopicInfo, TopicLag } from "../../transport/stores/topic-status.ts";
import { holdersOf } from "./holders.ts";

const HOUR_MS = 3_600_000;
/** A topic with the events of ten hours. */
const TOPIC = { bytes: 950, keepMs: 8 * HOUR_MS, firstAt: 0, lastAt: 10 * HOUR_MS };

const behind = (subscription: string, hours: number, more: Partial<TopicLag> = {}) =>
  ({ subscription, oldestMs: hours * HOUR_MS, pending: 1, ackPending: 0, ...more }) as TopicLag;

test.for<[string, Partial<TopicInfo>, TopicLag[], string[]]>([
  ["all beyond keep", {}, [behind("a", 9), behind("b", 7), behind("c", 10)], ["c keep", "a keep"]],
  [
    "the slowest of a full topic",
    { maxBytes: 1_000 },
    [behind("a", 6), behind("b", 7)],
    ["b full"],
  ],
  ["nobody of a topic that has room", { maxBytes: 2_000 }, [behind("a", 7)], []],
  ["nobody of a topic that is full of handled events", { maxBytes: 1_000 }, [behind("a", 1)], []],
  ["no replaced subscription", {}, [behind("a", 9, { replacedBy: "b.take" })], []],
  ["nobody of an existing stream", { stream: "ORDERS" }, [behind("a", 9)], []],
])("the holders are %s", ([, topic, lags, expected]) => {
  const holders = holdersOf({ ...TOPIC, ...topic } as TopicInfo, lags);
  expect(holders.map(({ lag, reason }) => `${lag.subscription} ${reason}`)).toEqual(expected);
});
