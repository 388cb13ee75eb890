import type { StreamConfig } from "@nats-io/jetstream";
import { SCHEDULE_BUCKET, TRUST_BUCKET, sharedForm } from "@plexus/core";
import { isEventTask } from "../../base/event-task-id.ts";

/**
 * The order in which streams are copied. Causes are copied before their effects, so that work done during the backup is repeated after a
 * restore instead of being mistaken for finished. Data that records refer to is copied after those records.
 */
const ORDER = [
  "values", // tasks add and delete large values and dead letters, so copy both first, and their later messages last
  "dead",
  "schedules",
  "tasks",
  "results",
  "effects",
  "topics", // the streams of durable topics, including their subscriptions
  "positions", // follower and projection positions, inbox notes, and entity snapshots
  "commands",
  "journal",
  "data",
  "blobs",
  "keys", // encryption keys, and leases, whose sequences appear in other streams as fencing tokens
] as const;

export type Kind = (typeof ORDER)[number];

/** The stream kinds whose new messages are copied again when the backup ends, in this order, as a record may name a task begun since. */
export const LATE: readonly Kind[] = ["tasks", "results", "dead", "values"];

/**
 * True for the subjects of listeners' positions and of their events' tasks. The late copy leaves these out, so that a position is never
 * ahead of its topic, or of the streams that its handlers write to.
 */
export function isOfListener(subject: string): boolean {
  const tokens = sharedForm(subject).split(".");
  return (tokens[1] === "task" && tokens[4] === "on") || tokens.some(isEventTask);
}

const OWN_KIND = /^(tasks|results|effects|dead|commands|journal|blobs)(?:~.+)?$/;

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

/**
 * True if the messages that a stream stores during its snapshot (its "tail") must be copied too. A snapshot ends at the sequence at which
 * it began, and misses messages that are removed before it copies them, so it may have neither a replaced message nor its replacement.
 * Also, nats-server 2.14 copies consumers last, which puts them ahead of their stream.
 */
export function needsTail(kind: Kind, config: StreamConfig): boolean {
  if (kind === "tasks" || kind === "topics" || kind === "keys") return true;
  return config.max_msgs_per_subject > 0 && !config.discard_new_per_subject;
}
