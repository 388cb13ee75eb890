import type { PeerInfo, StreamConfig, StreamInfo } from "@nats-io/jetstream";
import type { Listing } from "../jetstream/broker-api.ts";

/** The replica count in a cluster, so that a stream survives the loss of any one broker. */
export const REPLICAS = 3;
/** The stream metadata key for the replica count that Plexus chose. A different actual count was set by hand, and is left alone. */
const GIVEN = "plexus-replicas";
/** A follower answers its leader's heartbeat each second. The broker itself waits 10 s for it. */
const SILENT_NS = 5e9;
/** How many entries of its leader's log a follower may lack and still count as a copy. */
const MOST_LAG = 1_000;

/** A stream that has fewer current replicas than it should, and so is at risk of losing messages or its leader. */
export interface ShortStream {
  readonly stream: string;
  /** How many replicas the stream should have. */
  readonly wanted: number;
  /** The configured number of replicas. It is below `wanted` if the cluster lacked brokers when the stream was created. */
  readonly replicas: number;
  /** How many replicas are up to date now. */
  readonly current: number;
  /** Set if the stream has no leader, and so accepts no writes. */
  readonly leaderless?: true;
}

/** The stream settings for this replica count, with a note that Plexus chose it. */
export function replicated(
  num_replicas: number,
  metadata: StreamConfig["metadata"] = {},
): { num_replicas: number; metadata: Record<string, string> } {
  return { num_replicas, metadata: { ...metadata, [GIVEN]: String(num_replicas) } };
}

/** The streams of a list that lack replicas. A silent stream has none that answers. */
export function shortages({ found, silent }: Listing<StreamInfo>): ShortStream[] {
  const none = { wanted: REPLICAS, replicas: REPLICAS, current: 0, leaderless: true } as const;
  return [
    ...found.flatMap((info) => shortage(info) ?? []),
    ...silent.map((stream) => ({ stream, ...none })),
  ];
}

/** Describes a stream's missing replicas. Undefined if none is missing, or if the stream is not in a cluster. */
function shortage({ config, cluster }: StreamInfo): ShortStream | undefined {
  if (cluster === undefined) return undefined;
  const { name: stream, num_replicas: replicas } = config;
  const wanted = isUnfinished(config) ? REPLICAS : replicas;
  // Without a leader, the broker that answers knows nothing of the others' lag.
  const isCopy = cluster.leader ? keepsUp : ({ current, offline }: PeerInfo) => current && !offline;
  const followers = (cluster.replicas ?? []).filter(isCopy);
  const current = followers.length + (cluster.leader ? 1 : 0);
  return current < wanted
    ? { stream, wanted, replicas, current, ...(!cluster.leader && { leaderless: true }) }
    : undefined;
}

/**
 * True if a follower answers and is close behind its leader. `current` alone does not tell: under
 * load it is false for the slower follower, and at rest it stays true for one that hangs. `active`
 * is the time since the last answer, or 0 without any, and `offline` may come minutes late.
 */
function keepsUp({ current, offline, active, lag }: PeerInfo): boolean {
  if (offline || active > SILENT_NS) return false;
  return current || (active > 0 && lag > 0 && lag <= MOST_LAG);
}

/** True if Plexus gave a stream fewer replicas than it wanted. Earlier versions left no note, and chose either one or three. */
function isUnfinished({ num_replicas, metadata }: StreamConfig): boolean {
  const given = Number(metadata?.[GIVEN] ?? 1);
  return num_replicas < REPLICAS && num_replicas === given;
}
