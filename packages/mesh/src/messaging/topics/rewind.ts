import { MeshError, isMeshError } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { newId } from "../../runtime/runtime.ts";
import { outdatedRights } from "../../transport/permissions/denial.ts";
import type {
  BrokerApi,
  ConsumerConfig,
  ConsumerInfo,
} from "../../transport/jetstream/broker-api.ts";
import { EPOCH, SUBSCRIPTION, TOPIC } from "../../transport/stores/topic-store.ts";
import { CONSUMER_EXISTS, CONSUMER_MISSING } from "../../transport/jetstream/error.ts";
import { REWINDS, openFrom, putConsumer, type Named } from "./consumers.ts";
import { HANDLED } from "./handled-ranges.ts";
import { EXPIRED } from "./named-lag.ts";

// A rewind resets each consumer. The broker refuses that for a sequence before the consumer's start, so such a consumer is replaced.
// The new positions are first stored in an extra consumer, the plan. So any process can finish a rewind whose operator has died.

const STARTS = "plexus-starts";
/** The consumer metadata key for the epoch whose rewind has reached this consumer. */
const REWOUND = "plexus-rewound";
type Start = [name: string, filter: string, sequence: number];

/**
 * Stores the plan of a rewind to a sequence. A partition that has not got that far keeps its position.
 * @param forward moves forward instead, and names the later events that are handled
 */
export function planRewind(
  js: BrokerApi,
  named: Named,
  to: number,
  expired: number,
  forward?: { readonly handled: string | undefined },
): Promise<ConsumerInfo> {
  const choose = forward ? Math.max : Math.min;
  const { topic, subscription, consumers, stream } = named;
  const { opt_start_time: _, ...config } = (consumers.find((one) => one.paused) ?? consumers[0]!)
    .config;
  const starts = consumers.map((one): Start => [
    one.name,
    one.config.filter_subject!,
    Math.max(stream.state.first_seq, choose(to, openFrom(one))),
  ]);
  const name = consumers[0]!.name.replace(/p0$/, "rewind");
  return putConsumer(js, "create", stream.config.name, {
    ...config,
    name,
    durable_name: name,
    deliver_policy: "by_start_sequence",
    opt_start_seq: to,
    metadata: {
      [TOPIC]: topic,
      [REWINDS]: subscription,
      [EPOCH]: newId(),
      [EXPIRED]: String(expired),
      [STARTS]: JSON.stringify(starts),
      ...(forward?.handled && { [HANDLED]: forward.handled }),
    },
  }).catch((cause: unknown) => {
    if (!exists(cause)) throw cause;
    throw new MeshError("CONFLICT", `Another process is rewinding subscription ${subscription}.`, {
      cause,
    });
  });
}

/** Carries out a plan, and deletes it. A repeat leaves alone the consumers that are already rewound. */
export async function finishRewind(js: BrokerApi, plan: ConsumerInfo): Promise<void> {
  const { stream_name: stream } = plan;
  const { [STARTS]: starts, [REWINDS]: subscription, ...kept } = plan.config.metadata!;
  const metadata = { ...kept, [SUBSCRIPTION]: subscription! };
  const rewound = { ...metadata, [REWOUND]: kept[EPOCH]! };
  /** Resolves with false if only a new consumer can start there. The epoch changes first, because a member reads it when an event comes again. */
  const reset = async ({ name, config }: ConsumerInfo, seq: number): Promise<boolean> => {
    if (seq < (config.opt_start_seq ?? Infinity) || config.pause_until !== plan.config.pause_until)
      return false;
    await putConsumer(js, "update", stream, { ...config, metadata });
    await js.api(`CONSUMER.RESET.${stream}.${name}`, { seq }).catch(outdatedRights);
    await putConsumer(js, "update", stream, { ...config, metadata: rewound });
    return true;
  };
  const rewind = async ([name, filter_subject, opt_start_seq]: Start): Promise<void> => {
    const config: ConsumerConfig = {
      ...plan.config,
      name,
      durable_name: name,
      filter_subject,
      opt_start_seq,
      metadata: rewound,
    };
    // A running member may recreate the consumer first, at a position of its own.
    for (;;) {
      const found = await js
        .api<ConsumerInfo>(`CONSUMER.INFO.${stream}.${name}`, {})
        .catch(ignoring(isMissing));
      if (found?.config.metadata?.[REWOUND] === kept[EPOCH]) return;
      if (found && (await reset(found, opt_start_seq))) return;
      if (found) await deleteConsumer(js, stream, name);
      if (await putConsumer(js, "create", stream, config).catch(ignoring(exists))) return;
    }
  };
  const outcomes = await Promise.allSettled((JSON.parse(starts!) as Start[]).map(rewind));
  for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
  await deleteConsumer(js, stream, plan.name);
}

/** Deletes a consumer if it exists, and reports every other failure. */
export async function deleteConsumer(js: BrokerApi, stream: string, name: string): Promise<void> {
  await js.api(`CONSUMER.DELETE.${stream}.${name}`, {}).catch(ignoring(isMissing));
}

const exists = (error: unknown): boolean =>
  isMeshError(error) && CONSUMER_EXISTS.has(error.details as number);
const isMissing = (error: unknown): boolean =>
  isMeshError(error) && CONSUMER_MISSING.has(error.details as number);
