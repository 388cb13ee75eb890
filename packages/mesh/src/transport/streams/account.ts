import type { Msg } from "@nats-io/transport-node";
import type {
  JetStreamAccountStats,
  JetStreamUsageAccountLimits,
  StorageType,
} from "@nats-io/jetstream";
import { compareVersions } from "@plexus/core";
import { apiError, isNoStream } from "../jetstream/error.ts";
import type { Link } from "../connection/link.ts";
import { isNamedFor } from "./stream-list.ts";

/** An account's capacity for one storage type. Infinity means no limit. */
export interface StorageQuota {
  /** Bytes that are neither used nor reserved. */
  readonly free: number;
  /** The total bytes that the account may store. */
  readonly limit: number;
  /** Bytes that streams have reserved, used or not. */
  readonly reserved: number;
  /** Bytes that one stream may have. */
  readonly ofOneStream: number;
}

/** The limits of an account, as far as they concern streams. */
export interface Account extends Readonly<Record<StorageType, StorageQuota>> {
  /** How many times a stream's size counts against the account. Without tiers each replica counts, and three are assumed. */
  readonly copies: number;
  readonly streams: number;
  readonly maxStreams: number;
  readonly freeStreams: number;
  /** The maximum number of consumers per stream. */
  readonly maxConsumers: number;
  /** Whether each stream must have a size. */
  readonly wantsSizes: boolean;
}

type AccountInfo = Pick<JetStreamAccountStats, "tiers"> & JetStreamUsageAccountLimits;

const TIMEOUT_MS = 1_000;
const COPIES = 3;
/** From this version on, nats-server reports reservations with their replicas. */
const COUNTS_REPLICAS = "2.15.4";

/** Requests a JetStream API subject and parses the answer with `read`. Undefined if this user may not ask, or nothing answers. */
export function look<T>(
  link: Link,
  name: string,
  read: (answer: Msg) => T,
): Promise<T | undefined> {
  const asked = link.connection.request(`${link.api}.${name}`, "", { timeout: TIMEOUT_MS });
  return asked.then(read).catch(() => undefined);
}

/** Asks for the limits of this connection's account; undefined if it may not know them. */
export async function accountOf(link: Link): Promise<Account | undefined> {
  return look(link, "INFO", (answer) => readAccount(answer.json<AccountInfo>(), link));
}

/** The bytes that the account can still store on a single server, ignoring reservations. Infinity if no limit is known. */
export async function unusedStorage(link: Link): Promise<number> {
  const unused = await look(link, "INFO", (answer) => {
    const info = answer.json<AccountInfo>();
    const { limits, storage } = info.tiers?.R1 ?? info;
    return limited(limits.max_storage || -1) - storage;
  });
  return unused ?? Infinity;
}

/** Reads what the JetStream API says of an account; undefined if it says nothing of limits. */
export function readAccount(info: AccountInfo, link: Link): Account | undefined {
  const { tiers } = info;
  const { clustered, connection } = link;
  const tier = tiers && (tiers[clustered ? "R3" : "R1"] ?? Object.values(tiers)[0]);
  const copies = clustered && !tier ? COPIES : 1;
  const isOlder = compareVersions(connection.info?.version ?? COUNTS_REPLICAS, COUNTS_REPLICAS) < 0;
  return describe(tier ?? info, copies, isOlder ? copies : 1);
}

/** @param factor how many times the broker counts each reserved byte that it reports */
function describe(
  info: JetStreamUsageAccountLimits,
  copies: number,
  factor: number,
): Account | undefined {
  const { limits, streams } = info;
  if (limits === undefined) return undefined;
  const maxStreams = limited(limits.max_streams || -1);
  const room = (
    limit: number,
    used: number,
    reported: number | undefined,
    ofOne: number,
  ): StorageQuota => {
    const reserved = (reported ?? 0) * factor;
    const free = Math.max(0, limited(limit) - Math.max(used, reserved));
    return { limit: limited(limit), free, reserved, ofOneStream: limited(ofOne || -1) };
  };
  return {
    copies,
    streams,
    maxStreams,
    freeStreams: maxStreams - streams,
    maxConsumers: limited(limits.max_consumers || -1),
    wantsSizes: limits.max_bytes_required,
    file: room(
      limits.max_storage,
      info.storage,
      info.reserved_storage,
      limits.storage_max_stream_bytes,
    ),
    memory: room(
      limits.max_memory,
      info.memory,
      info.reserved_memory,
      limits.memory_max_stream_bytes,
    ),
  };
}

/** A sentence on the account's stream count and limit, listing the mesh's streams. Empty if the broker does not report them. */
export async function streamCount(link: Link): Promise<string> {
  const account = await accountOf(link);
  if (account === undefined) return "";
  const { streams, maxStreams } = account;
  const own = await ownStreams(link);
  const named =
    own.length === 0 ? "" : `, ${own.length} of them of mesh ${link.mesh} (${own.join(", ")})`;
  return ` The account has ${streams} of ${maxStreams} streams${named}.`;
}

/** Names of the mesh's streams, as far as this user may know them. */
export async function ownStreams(link: Link): Promise<string[]> {
  const found = await look(link, "STREAM.NAMES", (answer) => answer.json<{ streams?: string[] }>());
  return (found?.streams ?? []).filter((name) => isNamedFor(link.mesh, name)).toSorted();
}

/** True if the broker says that there is no such stream; false also if this user may not ask. */
export async function isMissing(link: Link, stream: string): Promise<boolean> {
  const text = await look(link, `STREAM.INFO.${stream}`, (answer) => answer.string());
  return text !== undefined && isNoStream(apiError(stream, text));
}

/** The broker writes -1 for no limit. */
function limited(value: number): number {
  return value < 0 ? Infinity : value;
}
