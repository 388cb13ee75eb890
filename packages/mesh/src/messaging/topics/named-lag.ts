import { ifReadable } from "../../base/expected-errors.ts";
import {
  getMessage,
  type ConsumerInfo,
  type StreamInfo,
} from "../../transport/jetstream/broker-api.ts";
import { NS_PER_MS } from "../../transport/stores/cursor-store.ts";
import type { TopicLag } from "../../transport/stores/topic-status.ts";
import { EPOCH, TOPIC } from "../../transport/stores/topic-store.ts";
import { storesOnly } from "../../transport/streams/existing-stream.ts";
import type { TopicServices } from "./services.ts";
import {
  hasOpen,
  isComplete,
  isWorking,
  openFrom,
  putConsumer,
  sum,
  timeOf,
  type Named,
} from "./consumers.ts";
import { expiredBetween, mayHaveExpired, type Tally } from "./expiry.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";

/** The metadata keys, on the consumer of partition 0, for the number of expired events and for the tally up to which they are counted. */
export const EXPIRED = "plexus-expired";
const TALLY = "plexus-tally";

interface Count {
  readonly expired: number;
  readonly tally: Tally | undefined;
}

/** Measures named subscriptions. A user who may not read a topic's events gets lower bounds for the oldest age and the expired events. */
export class NamedLag {
  readonly #services: TopicServices;
  /** This process's last count of each subscription. Only members store theirs at the broker. */
  readonly #counts = new Map<string, Count & { readonly origin: string }>();

  constructor(services: TopicServices) {
    this.#services = services;
  }

  async read(named: Named): Promise<TopicLag> {
    const { topic, subscription, stream, consumers } = named;
    const times = consumers.flatMap(({ delivered, ack_floor: floor }) => [
      delivered.last_active,
      floor.last_active,
    ]);
    const isHalted = this.#services.runtime.halts.list.some(({ agent }) => agent === undefined);
    return {
      topic,
      subscription,
      partitions: consumers.length,
      pending: sum(consumers, (one) => one.num_pending),
      ackPending: sum(consumers, (one) => one.num_ack_pending),
      redelivered: sum(consumers, (one) => one.num_redelivered),
      givenUp: stream.state.subjects?.[this.#services.store.skipped(topic, subscription)] ?? 0,
      lastActive: Math.max(0, ...times.map(timeOf)) || undefined,
      runnable: isHalted ? 0 : consumers.filter((one) => hasOpen(one) && !one.paused).length,
      expired: (await this.#count(named)).expired,
      oldestMs: await this.#oldestMs(named),
      paused: consumers.some((one) => one.paused),
    };
  }

  /** The oldest event that a consumer has not handled, neither verified nor decrypted. */
  oldest(one: ConsumerInfo) {
    const query = { seq: openFrom(one), next_by_subj: one.config.filter_subject };
    return getMessage(this.#services.js, one.stream_name, query);
  }

  /** Stores the subscription's count at the broker, if it has changed. Resolves with the number of events that have newly expired. */
  async record(named: Named): Promise<number> {
    const { expired, tally } = await this.#count(named);
    if (!tally) return 0;
    const stored = storedCount(named);
    const isSame = (["last", "pending", "deliveries"] as const).every(
      (key) => stored.tally?.[key] === tally[key],
    );
    if (isSame && expired === stored.expired) return 0;
    // The broker has no conditional update, so read the consumer again, to keep what a rewind has written meanwhile.
    const { stream_name, name } = named.consumers[0]!;
    const current = await this.#services.js.api<ConsumerInfo>(
      `CONSUMER.INFO.${stream_name}.${name}`,
      {},
    );
    if (originOf(current) !== originOf(named.consumers[0]!)) return 0;
    const { config } = current;
    const metadata = {
      ...config.metadata,
      [EXPIRED]: String(expired),
      [TALLY]: JSON.stringify(tally),
    };
    await putConsumer(this.#services.js, "update", stream_name, { ...config, metadata });
    return expired - stored.expired;
  }

  async #oldestMs({ stream: { config, state, ts }, consumers }: Named): Promise<number> {
    const open = consumers.filter(hasOpen).toSorted((a, b) => openFrom(a) - openFrom(b));
    if (open.length === 0 || state.messages === 0) return 0;
    let oldest = { seq: state.last_seq + 1, time: ts! };
    for (const one of open) {
      if (openFrom(one) >= oldest.seq) break;
      const read = async () => (await this.oldest(one)) ?? oldest;
      const event = await ifAllowed(this.#services, `STREAM.MSG.GET.${config.name}`, read);
      // No open event is younger than the topic's newest, unless it has arrived since the stream was read.
      if (!event)
        return Math.max(
          0,
          timeOf(ts) - timeOf((await this.#services.js.info(config.name)).state.last_ts),
        );
      if (event.seq < oldest.seq) oldest = event;
    }
    return Math.max(0, timeOf(ts) - timeOf(oldest.time));
  }

  /** Continues the newer of the stored count and this process's own. */
  async #count(named: Named): Promise<Count> {
    const { stream, consumers } = named;
    const key = `${named.topic} ${named.subscription}`;
    const stored = storedCount(named);
    const known = this.#counts.get(key);
    if (!isComplete(named) || timeOf(consumers[0]!.config.opt_start_time) > timeOf(stream.ts))
      return { expired: Math.max(stored.expired, known?.expired ?? 0), tally: undefined };
    const origin = originOf(consumers[0]!);
    const own = known?.origin === origin ? known : stored;
    const { tally: before, expired: earlier } =
      (own.tally?.at ?? 0) > (stored.tally?.at ?? 0) ? own : stored;
    let expired = Math.max(own.expired, stored.expired);
    if (before && before.at > timeOf(stream.ts)) return { expired, tally: undefined }; // a concurrent count is ahead
    const tally = tallyOf(named, await this.#services.js.info(stream.config.name), before);
    if (before && mayHaveExpired(before, tally)) {
      const arrived = await this.#arrived(named, before.last, tally.first);
      const keepMs = stream.config.max_age / NS_PER_MS;
      const firstKept = await this.#firstKept(named, before);
      expired = Math.max(
        expired,
        earlier + expiredBetween(before, tally, arrived, keepMs, firstKept),
      );
    }
    this.#counts.set(key, { expired, tally, origin });
    return { expired, tally };
  }

  /** The first sequence that an existing stream keeps, from the event that was failing on. */
  async #firstKept(named: Named, { held: [seq] }: Tally): Promise<number | undefined> {
    if (seq === undefined || ownsStream(named)) return undefined;
    const { name } = named.stream.config;
    const read = async () => ((await getMessage(this.#services.js, name, { seq })) ? seq : seq + 1);
    return ifAllowed(this.#services, `STREAM.MSG.GET.${name}`, read);
  }

  /** Counts the subscription's events after a sequence. With a filter, deleted ones are left out, because their subjects are unknown. */
  async #arrived(named: Named, after: number, first: number): Promise<number> {
    const { consumers } = named;
    const { config, state } = named.stream;
    const all = state.last_seq - after;
    if (all <= 0) return 0;
    const own = consumers[0]!.config.filter_subject!;
    const filter = consumers.length > 1 ? own.replace(/p0$/, "*") : own;
    if (!ownsStream(named) && storesOnly(config, filter)) return all;
    const takesAll = ownsStream(named) && config.subjects.includes(filter);
    const notes = sum(Object.values(state.subjects ?? {}), (count) => count);
    if (takesAll && notes === 0) return all;
    const from = (sequence: number) => this.#services.js.count(config.name, filter, sequence + 1);
    const read = async () => Math.max(0, (await from(after)) - (await from(state.last_seq)));
    const kept = config.allow_direct
      ? await ifAllowed(this.#services, `DIRECT.GET.${config.name}`, read)
      : undefined;
    if (!takesAll) return kept ?? 0;
    return Math.max(all - notes, (kept ?? 0) + Math.min(all, Math.max(0, first - 1 - after)));
  }
}

function ownsStream({ topic, stream }: Named): boolean {
  return stream.config.metadata?.[TOPIC] === topic;
}

/** A value that changes whenever a consumer's counters start again. */
function originOf({ created, config }: ConsumerInfo): string {
  return `${Date.parse(created)} ${config.metadata?.[EPOCH]}`;
}

function storedCount({ plan, consumers }: Named): Count {
  const { [EXPIRED]: expired, [TALLY]: tally } = (plan ?? consumers[0])?.config.metadata ?? {};
  return {
    expired: Number(expired) || 0,
    tally: tally ? ifReadable(() => JSON.parse(tally) as Tally) : undefined,
  };
}

function tallyOf(named: Named, { state, ts }: StreamInfo, before: Tally | undefined): Tally {
  const { stream, consumers } = named;
  const open = Math.min(stream.state.last_seq + 1, ...consumers.filter(hasOpen).map(openFrom));
  const held = consumers.filter(
    (one) => one.num_ack_pending > 0 && (one.num_redelivered > 0 || !isWorking(one)),
  );
  // A cluster reports a delivery only once it is replicated, but takes it out of `num_pending` at once.
  const unreported = sum(consumers, (one) =>
    Number(one.num_ack_pending > 0 && openFrom(one) > one.delivered.stream_seq),
  );
  return {
    at: timeOf(ts),
    first: state.first_seq,
    last: Math.max(state.last_seq, (consumers[0]!.config.opt_start_seq ?? 1) - 1),
    ...(!ownsStream(named) && { deleted: state.last_seq - state.messages }),
    floor: Math.max(open, before && before.last <= state.last_seq ? before.floor : 0),
    pending: sum(consumers, (one) => one.num_pending) + unreported,
    deliveries: sum(consumers, (one) => one.delivered.consumer_seq),
    positions: sum(consumers, (one) => one.delivered.stream_seq),
    held: held.map(openFrom).filter((sequence) => sequence >= stream.state.first_seq),
  };
}
