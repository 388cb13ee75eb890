import type { StreamConfig } from "@nats-io/jetstream";
import { SCHEDULE_BUCKET, TRUST_BUCKET } from "@plexus/core";

/**
 * The kinds of streams in the order in which they are copied, and how each is brought to the backup's instant:
 * - `extended`: the stream removes messages, so its snapshot comes before the instant, and its later messages are saved beside it.
 * - `trimmed`: records elsewhere name its messages by their times, which only a snapshot keeps. So the snapshot comes after the instant,
 *   and the restore deletes the later messages.
 * - `later`: the stream records no progress of work, and may be newer than the instant.
 */
const COPIES = {
  values: "extended",
  dead: "extended", // before the results, which the retry of a dead letter removes second
  results: "extended", // before the tasks, so that the tail has the result of each copied task that ends
  effects: "extended",
  data: "extended",
  positions: "extended", // follower and projection positions, inbox notes, and entity snapshots
  schedules: "extended",
  commands: "extended",
  tasks: "extended",
  topics: "trimmed", // the streams of durable topics, including their subscriptions
  journal: "trimmed",
  ballots: "later",
  audit: "later",
  blobs: "later",
  keys: "later", // encryption keys, and leases, whose sequences appear in other streams as fencing tokens
} as const;
const ORDER = Object.keys(COPIES);

export type Kind = keyof typeof COPIES;
export type Copy = (typeof COPIES)[Kind];

export function copyOf(mesh: string, stream: string): Copy {
  return COPIES[kindOf(mesh, stream)];
}

const OWN_KIND = /^(tasks|results|effects|dead|commands|journal|ballots|audit|blobs)(?:[~+].+)?$/;

export function kindOf(mesh: string, stream: string): Kind {
  if (stream.startsWith(`OBJ_${mesh}-`)) return "values";
  if (stream.startsWith(`KV_${mesh}-`)) {
    const bucket = stream.slice(`KV_${mesh}-`.length);
    if (bucket === SCHEDULE_BUCKET) return "schedules";
    if (bucket === "journals" || bucket === "+questions") return "positions";
    const last = bucket === "leases" || bucket === TRUST_BUCKET || bucket.startsWith("keys~");
    return last ? "keys" : "data";
  }
  const name = stream.slice(mesh.length + 1);
  if (name.startsWith("evt-")) return "topics";
  if (/^snapshots(?:~|$)/.test(name)) return "positions";
  return (OWN_KIND.exec(name)?.[1] as Kind | undefined) ?? "data";
}

export function inOrder<T extends { readonly config: StreamConfig }>(
  mesh: string,
  streams: readonly T[],
): T[] {
  const rank = ({ config }: T): number => ORDER.indexOf(kindOf(mesh, config.name));
  return streams.toSorted((a, b) => rank(a) - rank(b));
}

/** True for a stream in which a message replaces the previous one of its subject. */
export function overwrites(config: StreamConfig): boolean {
  return config.max_msgs_per_subject === 1 && !config.discard_new_per_subject;
}
