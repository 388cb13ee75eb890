import type {
  BrokerApi,
  ConsumerConfig,
  ConsumerInfo,
  StreamInfo,
} from "../../transport/jetstream/broker-api.ts";
import { NS_PER_MS } from "../../transport/stores/cursor-store.ts";
import { PARTITIONS, SUBSCRIPTION, TOPIC } from "../../transport/stores/topic-store.ts";

/** A named subscription as the broker holds it. */
export interface Named {
  readonly topic: string;
  readonly subscription: string;
  /** The topic's stream, read before the consumers. */
  readonly stream: StreamInfo;
  /** One consumer per partition, that of partition 0 first. */
  readonly consumers: readonly ConsumerInfo[];
  /** The consumer that holds the plan of an unfinished rewind. */
  readonly plan: ConsumerInfo | undefined;
}

/** The consumer metadata key for the subscription that a plan rewinds. */
export const REWINDS = "plexus-rewinds";

/** Groups a stream's consumers into the topic's named subscriptions, sorted by name. */
export function subscriptionsIn(
  topic: string,
  stream: StreamInfo,
  all: readonly ConsumerInfo[],
): Named[] {
  const own = all
    .filter(({ config }) => config.metadata?.[TOPIC] === topic)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const groups = Map.groupBy(
    own,
    ({ config: { metadata } }) => metadata![SUBSCRIPTION] ?? metadata![REWINDS],
  );
  return [...groups].flatMap(([subscription, some]) => {
    if (subscription === undefined) return [];
    const plan = some.find(({ config }) => config.metadata![REWINDS]);
    return [{ topic, subscription, stream, plan, consumers: some.filter((one) => one !== plan) }];
  });
}

/** False during a rewind, and while a cluster leaves consumers that have no leader out of its list. */
export function isComplete({ stream, consumers, plan }: Named): boolean {
  return !plan && consumers.length === Number(stream.config.metadata?.[PARTITIONS] ?? 1);
}

export function hasOpen(one: ConsumerInfo): boolean {
  return one.num_pending + one.num_ack_pending > 0;
}

/** The sequence from which a consumer's events are open. It has at most one delivered event that is not acknowledged. */
export function openFrom({
  delivered,
  ack_floor: floor,
  num_ack_pending,
  config,
}: ConsumerInfo): number {
  const isHeld = num_ack_pending > 0 && delivered.consumer_seq > floor.consumer_seq;
  return Math.max(delivered.stream_seq + (isHeld ? 0 : 1), config.opt_start_seq ?? 1);
}

/** True if a member holds the consumer's event. Its heartbeats renew the time of the delivery. */
export function isWorking({ num_ack_pending, delivered, config, ts }: ConsumerInfo): boolean {
  return (
    num_ack_pending > 0 && timeOf(ts) - timeOf(delivered.last_active) < config.ack_wait! / NS_PER_MS
  );
}

/** A time of the broker in milliseconds since the epoch, or 0. nats.js declares some of these strings as numbers. */
export function timeOf(time: string | number | undefined): number {
  return time === undefined ? 0 : Date.parse(String(time));
}

export function sum<T>(items: readonly T[], number: (item: T) => number): number {
  return items.reduce((total, item) => total + number(item), 0);
}

/** Writes a consumer's whole configuration. Roles allow only the form of this request that names the filter. */
export function putConsumer(
  js: BrokerApi,
  action: "create" | "update",
  stream: string,
  config: ConsumerConfig,
): Promise<ConsumerInfo> {
  const name = `CONSUMER.CREATE.${stream}.${config.durable_name}.${config.filter_subject}`;
  return js.api(name, { stream_name: stream, config, action });
}
