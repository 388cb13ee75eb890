import { MeshError, sleep, type From } from "@plexus/core";
import { isComplete, subscriptionsIn } from "../../messaging/topics/consumers.ts";
import { unstatedFrom } from "../../messaging/topics/first-start.ts";
import { HANDLED } from "../../messaging/topics/handled-ranges.ts";
import type { ConsumerInfo } from "../../transport/jetstream/broker-api.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { newId } from "../../runtime/runtime.ts";
import { brokerTime } from "../../transport/jetstream/broker-time.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { PullRequests, type ConsumerAddress } from "../../transport/pulling/pull-requests.ts";
import { storesOnly } from "../../transport/streams/existing-stream.ts";
import { Streams } from "../../transport/streams/streams.ts";
import { hashKey, type Origin, type Progress } from "./position.ts";
import { announcements, listenerNamed, type ListenerSubscription } from "./subscription.ts";

const LOOK_MS = 250;
const PULL_NS = 30e9;
const FOREVER = { pause_until: brokerTime(Infinity) };

/** The sequence after which the events from `from` on lie, within those that the stream still has. */
export async function sequenceBefore({ js }: TopicServices, stream: string, from: From) {
  const { first_seq: first, last_seq: last } = (await js.info(stream)).state;
  const oldest = Math.max(0, first - 1);
  if (from === "new") return last;
  if (from === "all") return oldest;
  if ("sequence" in from) return Math.max(oldest, from.sequence - 1);
  const found = await new HistoryEvidence(js, stream).first(">", from);
  return found ? found.sequence - 1 : last;
}

/**
 * The stream and the filter that a subscription's hosts name today. If their filters differ, an event counts if any of them selects it.
 */
export async function originOf(subscription: ListenerSubscription): Promise<Origin> {
  const { topics, on } = subscription;
  await topics.store.open(on.topic);
  const { stream, subject: own } = topics.store.source(on.topic, on.where);
  const announced = announcements(subscription).flatMap(({ filter }) => filter ?? []);
  const filters = [...new Set([own, ...announced])].toSorted();
  const subject = covering(filters);
  const { config } = await topics.js.info(stream);
  const notes = topics.store.skipped(on.topic.name, "*");
  const subjects = config.subjects?.filter((one) => one !== notes); // a mirror has none
  const filtered = !storesOnly({ ...config, subjects }, subject);
  const { key } = on.topic;
  const keys = { hasKeyFunction: key !== undefined, ...(key && { keyedBy: hashKey(String(key)) }) };
  return { stream, subject, filtered, filters: filters.includes(subject) ? [] : filters, ...keys };
}

/** The narrowest filter that covers all these filters of one topic. */
function covering(filters: readonly string[]): string {
  const [first = [], ...others] = filters.map((one) => one.split("."));
  return first
    .map((token, at) => (others.every((one) => one[at] === token) ? token : "*"))
    .join(".");
}

/** The consumers of the named subscription that a capability replaces. */
export async function replacedConsumers({
  topics,
  on,
}: ListenerSubscription): Promise<(ConsumerAddress & { ranges: string | undefined })[]> {
  if (on.replaces === undefined || listenerNamed(on.replaces)) return [];
  const { stream } = topics.store.source(on.topic);
  const all = await new Streams(topics.runtime.link).consumers(stream);
  const info = await topics.js.info(stream);
  const named = subscriptionsIn(on.topic.name, info, all).find(
    (one) => one.subscription === on.replaces,
  );
  if (named ? !isComplete(named) : all.length < info.state.consumer_count) {
    const text = `Subscription ${on.replaces} is being rewound, or the broker does not report all of it.`;
    throw new MeshError("NOT_CONNECTED", text);
  }
  return (named?.consumers ?? []).map(({ name, config }) => ({
    stream,
    consumer: name,
    filter: config.filter_subject!,
    ranges: config.metadata?.[HANDLED],
  }));
}

/**
 * Finds where a new subscription begins: at `from`, or where the named subscription that it replaces has stopped.
 * @param isStreamNew true if the topic's stream was created while the listener ran, which then needs all of its events
 * @param assertNeeded ends the wait for the named subscription's running handlers by throwing
 */
export async function firstProgress(
  subscription: ListenerSubscription,
  origin: Origin,
  isStreamNew: boolean,
  assertNeeded: () => Promise<void>,
): Promise<Progress> {
  const { topics, on, name, contract } = subscription;
  const { replaces, topic, where } = on;
  const startingAt = async (start: From): Promise<Progress> => {
    const read = await sequenceBefore(topics, origin.stream, start);
    const { last_seq: last, last_ts: time } = (await topics.js.info(origin.stream)).state;
    const readAt = read > 0 && read === last ? Math.max(0, Date.parse(time)) : 0;
    return { ...origin, epoch: newId(), read, readAt, expired: 0 };
  };
  const consumers = await replacedConsumers(subscription);
  if (replaces === undefined || consumers.length === 0) {
    const siblings = Object.entries(contract.capabilities)
      .filter(([, capability]) => capability.on?.topic.name === topic.name)
      .map(([capability]) => `${contract.name}.${capability}`);
    const stated = isStreamNew ? "all" : on.from;
    const from = stated ?? (await unstatedFrom(topics, { name, topic, where, siblings }));
    const text = `${name} replaces ${replaces}, but topic ${on.topic.name} has no such subscription. It starts from ${JSON.stringify(from)}`;
    if (replaces !== undefined) topics.runtime.log.warn({ subscription: name }, text);
    return startingAt(from);
  }
  const end = await sequenceBefore(topics, origin.stream, "new");
  const stopping = consumers.map(
    async (one) => [one.filter, await stop(topics, one, end, assertNeeded)] as const,
  );
  await Promise.allSettled(stopping);
  const handled = await Promise.all(stopping);
  const sequence = Math.min(...handled.map(([, upTo]) => upTo)) + 1;
  const progress = { ...(await startingAt({ sequence })), replaces, handled };
  const { ranges } = consumers[0]!;
  return ranges ? { ...progress, handledLater: { epoch: progress.epoch, ranges } } : progress;
}

/**
 * Pauses a partition of a named subscription between two events, and returns the sequence up to which it has handled all. The broker does
 * not say whether the member that has an event is alive. So this process pulls as a member, until it has the open event itself.
 * @param end a sequence that the stream had reached before this call
 */
async function stop(
  topics: TopicServices,
  address: ConsumerAddress,
  end: number,
  assertNeeded: () => Promise<void>,
): Promise<number> {
  const ask = (verb: string, body = {}) =>
    topics.js.api<ConsumerInfo>(`CONSUMER.${verb}.${address.stream}.${address.consumer}`, body);
  let held: Delivery | undefined;
  const pull = new PullRequests(topics.runtime.link, topics.nextInbox("evt"), address, {
    take: (delivery) => (held = delivery),
    ended: () => undefined,
    failed: () => undefined,
  });
  try {
    for (;;) {
      await ask("PAUSE", FOREVER);
      const { num_ack_pending: open, num_pending: pending, delivered } = await ask("INFO");
      if (open === 0) return Math.max(delivered.stream_seq, pending === 0 ? end : 0);
      if (held?.consumerSequence === delivered.consumer_seq) return held.sequence - 1;
      await assertNeeded();
      await ask("PAUSE"); // a pause without a time resumes
      if (pull.asked === 0) pull.ask(1, `"expires":${PULL_NS}`);
      await sleep(LOOK_MS);
    }
  } finally {
    pull.end();
  }
}
