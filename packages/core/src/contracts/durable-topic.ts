import { toMs, type Duration } from "../base/duration.ts";
import { asserterFor } from "./declaration.ts";

/** How a durable topic's events are stored. Defaults apply to a new topic. An existing one keeps each limit that is left out. */
export interface DurableTopic {
  /**
   * The number of partitions. A named subscription handles one event of each partition at a time. Default 1. The number cannot be changed
   * later, because keys would move to other partitions and lose their order.
   */
  readonly partitions?: number;
  /** The age at which an event is deleted, if every listener and named subscription has handled it. Default 7 d. */
  readonly keep?: Duration;
  /**
   * The age at which an event is deleted even if it has not been handled, for a deadline that the
   * law sets. Such an event is lost, and leaves no dead letter. Default: `Infinity`.
   */
  readonly deleteUnhandledAfter?: Duration;
  /**
   * The most bytes to store. The oldest handled events make room. If there are none, `publish`
   * rejects with `LIMIT_EXCEEDED`. Default: `Infinity`.
   */
  readonly maxBytes?: number;
  /**
   * How long the broker keeps every event's id in memory, so that a second event of the same id is
   * not stored. Default: 2 min, and a day for the ids that are given to `publish`.
   */
  readonly dedupe?: Duration;
}

/** A {@link DurableTopic} with its defaults filled in. */
export interface ResolvedDurableTopic {
  readonly partitions: number;
  readonly keepMs: number;
  readonly deleteUnhandledAfterMs?: number | undefined;
  readonly maxBytes: number | undefined;
  readonly dedupeMs: number;
  /** @internal The limits that the contract states. If absent, as in roles that 0.4.0 stored, they are those that differ from the defaults. */
  readonly stated?: readonly Limit[];
}

const LIMITS = ["keepMs", "maxBytes", "dedupeMs", "deleteUnhandledAfterMs"] as const;
type Limit = (typeof LIMITS)[number];
const KEEP_MS = 7 * 86_400_000;
const DEDUPE_MS = 120_000;
const MAX_PARTITIONS = 256; // each partition costs one broker consumer per subscription
const MIN_KEEP_MS = 1_000;
const MIN_DEDUPE_MS = 100; // nats-server's own bound

/** Fills in the defaults. Throws `INVALID_CONTRACT` if an option is out of range. */
export function resolveDurableTopic(
  name: string,
  durable: true | DurableTopic,
): ResolvedDurableTopic {
  const assert = asserterFor(`Topic ${name}: durable:`);
  assert(
    durable === true || (typeof durable === "object" && durable !== null),
    "use true or options",
  );
  const options = durable === true ? {} : durable;
  const { partitions = 1, keep, maxBytes, dedupe, deleteUnhandledAfter: deadline } = options;
  const deadlineMs = deadline === undefined || deadline === Infinity ? Infinity : toMs(deadline);
  const keepMs = keep === undefined ? KEEP_MS : toMs(keep);
  const dedupeMs = dedupe === undefined ? Math.min(DEDUPE_MS, keepMs) : toMs(dedupe);
  assert(
    Number.isInteger(partitions) && partitions >= 1 && partitions <= MAX_PARTITIONS,
    `partitions must be 1 to ${MAX_PARTITIONS}`,
  );
  assert(keepMs >= MIN_KEEP_MS, `keep must be at least ${MIN_KEEP_MS} ms`);
  assert(deadlineMs >= MIN_KEEP_MS, `deleteUnhandledAfter must be at least ${MIN_KEEP_MS} ms`);
  assert(
    deadlineMs >= Math.max(keep === undefined ? 0 : keepMs, dedupe === undefined ? 0 : dedupeMs),
    "deleteUnhandledAfter deletes handled events too, so keep and dedupe cannot be longer",
  );
  assert(
    maxBytes === undefined ||
      maxBytes === Infinity ||
      (Number.isSafeInteger(maxBytes) && maxBytes >= 1),
    "maxBytes must be a whole number from 1",
  );
  assert(
    dedupeMs >= MIN_DEDUPE_MS && dedupeMs <= keepMs,
    `dedupe must be ${MIN_DEDUPE_MS} ms to ${keepMs} ms, which is how long events are kept`,
  );
  const resolved = {
    partitions,
    keepMs,
    maxBytes: maxBytes === Infinity ? undefined : maxBytes,
    dedupeMs,
    ...(deadlineMs < Infinity && { deleteUnhandledAfterMs: deadlineMs }),
  };
  const given = { keepMs: keep, maxBytes, dedupeMs: dedupe, deleteUnhandledAfterMs: deadline };
  const stated = LIMITS.filter((limit) => given[limit] !== undefined);
  return stated.length === statedLimits(resolved).length ? resolved : { ...resolved, stated };
}

/** The limits that a contract states. Only these may change a topic that exists. */
export function statedLimits(durable: ResolvedDurableTopic): readonly Limit[] {
  const defaults = {
    keepMs: KEEP_MS,
    maxBytes: undefined,
    deleteUnhandledAfterMs: undefined,
    dedupeMs: Math.min(DEDUPE_MS, durable.keepMs),
  };
  return durable.stated ?? LIMITS.filter((limit) => durable[limit] !== defaults[limit]);
}

/** Returns `own` with the limits that only `other`, a contract of the same topic, states. */
export function withLimitsOf(
  own: ResolvedDurableTopic,
  other: ResolvedDurableTopic,
): ResolvedDurableTopic {
  const source = (limit: Limit) => [own, other].find((one) => statedLimits(one).includes(limit));
  const keepMs = source("keepMs")?.keepMs ?? KEEP_MS;
  const dedupeMs = Math.min(source("dedupeMs")?.dedupeMs ?? DEDUPE_MS, keepMs);
  return {
    ...own,
    keepMs,
    maxBytes: source("maxBytes")?.maxBytes,
    deleteUnhandledAfterMs: source("deleteUnhandledAfterMs")?.deleteUnhandledAfterMs,
    dedupeMs,
    stated: LIMITS.filter(source),
  };
}

/** The last token of the subjects of one partition, when there are several. */
export function partitionToken(partition: number): string {
  return `p${partition}`;
}
