import {
  DiscardPolicy,
  type JetStreamAccountStats,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import type { Link } from "../connection/link.ts";
import { FULL_SHARE, limitsOf } from "../stores/topic-limits.ts";
import { look } from "../streams/account.ts";

/** How much a stream, or the account as a whole, has stored. */
export interface StoreUse {
  /** A stream's name, or `account`. */
  readonly store: string;
  readonly bytes: number;
  /** The used fraction of the size limit. 0 without a known limit, or while deletions make room. */
  readonly share: number;
  /** The number of subjects in the stream. Each one takes broker memory. */
  readonly subjects: number;
  /** A stream's number of consumers, and its own `max_consumers` if it has one. */
  readonly consumers?: { readonly count: number; readonly limit: number | undefined };
}

/** Reports how much storage each of these streams uses, and the account's total file storage if this user may query it. */
export async function storeUse(link: Link, streams: readonly StreamInfo[]): Promise<StoreUse[]> {
  const account = await look(link, "INFO", (answer) => {
    const info = answer.json<JetStreamAccountStats>();
    const tiers = info.tiers
      ? Object.values(info.tiers).filter((tier) => tier !== undefined)
      : [info];
    const shares = tiers.map(({ storage, limits }) => shareOf(storage, limits.max_storage));
    return { store: "account", bytes: info.storage, share: Math.max(0, ...shares), subjects: 0 };
  });
  const own = streams.map(({ config, state }) => ({
    store: config.name,
    bytes: state.bytes,
    share: shareOfStream(config, state.bytes),
    subjects: state.num_subjects ?? 0,
    consumers: {
      count: state.consumer_count,
      limit: config.max_consumers > 0 ? config.max_consumers : undefined,
    },
  }));
  return account ? [...own, account] : own;
}

function shareOfStream(config: StreamConfig, bytes: number): number {
  const share = config.discard === DiscardPolicy.New ? shareOf(bytes, config.max_bytes) : 0;
  return share < FULL_SHARE && limitsOf(config).makesRoom ? 0 : share;
}

function shareOf(bytes: number, limit: number): number {
  return limit > 0 ? bytes / limit : 0;
}
