import { DiscardPolicy, type StreamConfig } from "@nats-io/jetstream";
import { statedLimits, type ResolvedDurableTopic } from "@plexus/core";
import { NS_PER_MS } from "./cursor-store.ts";
import { placeOf } from "./topic-place.ts";

/** The limits of a topic. Plexus applies `keepMs` and `makesRoom`, and the broker the others. */
export interface TopicLimits {
  /** The age at which handled events are deleted. 0 means never. */
  readonly keepMs: number;
  /** The age at which all events are deleted, or Infinity. */
  readonly deadlineMs: number;
  /** -1 means no limit. */
  readonly maxBytes: number;
  /** True if handled events go before `keepMs` to stay below `maxBytes`, as a contract means it. */
  readonly makesRoom: boolean;
  readonly dedupeMs: number;
}

/** Handled events make room well before a topic has reached this share of its size limit. */
export const FULL_SHARE = 0.9;

const KEEP = "plexus-keep";
const DEADLINE = "plexus-deadline";
const MAKES_ROOM = "plexus-makes-room";
/** The max age of a topic without a deadline: 100 years. */
const NEVER_MS = 36_500 * 86_400_000;

/**
 * Reads the limits of a topic's stream. A max age that is not the deadline counts as `keep`,
 * because the streams of earlier releases have it there.
 */
export function limitsOf(config: StreamConfig): TopicLimits {
  const { metadata = {}, max_bytes: maxBytes, discard } = config;
  const deadlineMs = Number(metadata[DEADLINE] ?? Infinity);
  const isRecorded = KEEP in metadata && config.max_age === maxAgeOf(deadlineMs);
  return {
    keepMs: isRecorded ? Number(metadata[KEEP]) : config.max_age / NS_PER_MS,
    deadlineMs,
    maxBytes,
    makesRoom: maxBytes > 0 && (metadata[MAKES_ROOM] === "true" || discard === DiscardPolicy.Old),
    dedupeMs: config.duplicate_window / NS_PER_MS,
  };
}

/** The age at which the broker deletes any event of a stream today, if there is one. */
export function expiresAfterMs({ max_age }: StreamConfig): number | undefined {
  return max_age > 0 && max_age < maxAgeOf(Infinity) ? max_age / NS_PER_MS : undefined;
}

/** How long a handled event stays, or Infinity. */
export function retainedMs({ keepMs, deadlineMs }: TopicLimits): number {
  return Math.min(keepMs || Infinity, deadlineMs);
}

/** The limits of a new topic, or those of an existing one, changed where the contract states one. */
export function wantedLimits(durable: ResolvedDurableTopic, found?: TopicLimits): TopicLimits {
  const own = {
    keepMs: durable.keepMs,
    deadlineMs: durable.deleteUnhandledAfterMs ?? Infinity,
    maxBytes: durable.maxBytes ?? -1,
    makesRoom: durable.maxBytes !== undefined,
    dedupeMs: durable.dedupeMs,
  };
  if (found === undefined) return own;
  const stated = statedLimits(durable);
  const { keepMs } = stated.includes("keepMs") ? own : found;
  const { deadlineMs } = stated.includes("deleteUnhandledAfterMs") ? own : found;
  const { maxBytes, makesRoom } = stated.includes("maxBytes") ? own : found;
  let window = found.dedupeMs;
  if (stated.includes("dedupeMs")) window = own.dedupeMs;
  // A short keep or deadline had cut the default.
  else if (window === retainedMs(found)) window = Math.max(window, own.dedupeMs);
  const dedupeMs = Math.min(window, keepMs || Infinity, deadlineMs);
  return { keepMs, deadlineMs, maxBytes, makesRoom, dedupeMs };
}

/** The stream settings for these limits. @param metadata the stream's other metadata */
export function settingsFor(limits: TopicLimits, metadata: Record<string, string> = {}) {
  const { keepMs, deadlineMs, maxBytes, makesRoom, dedupeMs } = limits;
  const sizes = {
    max_bytes: maxBytes,
    duplicate_window: Math.round(Math.min(dedupeMs, deadlineMs) * NS_PER_MS),
  };
  // The events of such a topic lie in an existing stream, so the broker may age its own.
  if (placeOf({ metadata }).stream !== undefined)
    return { ...sizes, max_age: keepMs * NS_PER_MS, discard: DiscardPolicy.Old, metadata };
  return {
    ...sizes,
    max_age: maxAgeOf(deadlineMs),
    discard: DiscardPolicy.New,
    metadata: {
      ...metadata,
      [KEEP]: String(keepMs),
      [DEADLINE]: String(deadlineMs),
      [MAKES_ROOM]: String(makesRoom),
    },
  };
}

/** The settings that stop the broker from deleting unhandled events, if a topic's stream lacks them. */
export function migrationOf(config: StreamConfig): Partial<StreamConfig> | undefined {
  const settings = settingsFor(limitsOf(config), config.metadata);
  const isDone = settings.max_age === config.max_age && settings.discard === config.discard;
  return isDone ? undefined : settings;
}

function maxAgeOf(deadlineMs: number): number {
  return Math.round(Math.min(deadlineMs, NEVER_MS)) * NS_PER_MS;
}
