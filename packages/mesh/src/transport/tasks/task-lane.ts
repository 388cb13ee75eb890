import { AckPolicy, type ConsumerConfig } from "@nats-io/jetstream";
import {
  DEFAULT_TENANT,
  PRIORITIES,
  escapeKey,
  sharedForm,
  type Priority,
  type ResolvedDurability,
} from "@plexus/core";

const SEPARATOR = "~"; // joins the names in a task consumer's name; no subject token contains it
const LARGE = "+large"; // the priority suffix of queues for tasks with large values; no subject token contains a `+`
const PARKED = "wait+";
const POOLED = /^(pool|canary)\+/;
const NS_PER_MS = 1_000_000;
const SILENCE = 0.9; // fraction of ackWait; the rest is left for handing the task to another process
const MAX_NAME = 255; // limit on a consumer's name, which the broker uses as a directory name

/**
 * The pools, in which the tenants without a lane of their own take turns. A pool's name replaces the tenant in its lane, and precedes the
 * priority in its tasks' subjects, which keep their tenants. The second pool has the tenants that are assigned to a canary.
 */
export const POOL = "pool+";
export const CANARY_POOL = "canary+";
/** The most tasks that wait in a pool. The others stay on their tenants' subjects. */
export const POOL_DEPTH = 64;

export function isPool(tenant: string): boolean {
  return POOLED.test(tenant);
}

/** True if a lane's tenant token names a tenant, and not the shared queue, a pool or an instance. No escaped name has `@` or `+`. */
export function isOfTenant(tenant: string): boolean {
  return tenant !== DEFAULT_TENANT && !/[@+]/.test(tenant);
}

/** True if a lane exists only while it has work, as those of tenants and the pools do. */
export function isTransient({ tenant }: TaskLane): boolean {
  return isOfTenant(tenant) || isPool(tenant);
}

/** The pool that holds a queued task, if any. */
export function poolAt(subject: string): string | undefined {
  return subject.includes("+") ? POOLED.exec(subject.split(".").at(-3) ?? "")?.[0] : undefined;
}

/** The subject that a task had before it was moved to a pool. */
export function unpooled(subject: string): string {
  const pool = poolAt(subject);
  return pool === undefined ? subject : subject.replace(`.${pool}`, ".");
}

/** A header that makes a host look for a task's recorded result and effects even before its first execution. */
export const RECHECK = "Plexus-Recheck";

/** The priority token in a task's subject. Tasks with large values have their own lanes, which a host without Plexus may skip. */
export type LanePriority = Priority | `${Priority}${typeof LARGE}`;

/** Returns the priority token of the separate queue for tasks with large values. */
export function largeLane(priority: string): LanePriority {
  return `${priorityOf(priority)}${LARGE}`;
}

/** The priority tokens of tasks that are due. */
export const LANE_PRIORITIES = Object.keys(PRIORITIES).flatMap((one) => [one, largeLane(one)]);

export function isLargeLane(priority: string): boolean {
  return priority.endsWith(LARGE);
}

/** The priority that the submitter has chosen. */
export function priorityOf(priority: string): Priority {
  return priority.replace(LARGE, "") as Priority;
}

/** Builds the token that replaces the priority in the subject of a task that flow control holds back. No consumer delivers that subject. */
export function parkedLane(key: string, priority: string): string {
  return `${PARKED}${key}+${priority}`;
}

/** The token that replaces the priority in the subject of a retried event that waits for its key. No consumer delivers that subject. */
export const AWAITS_TURN = "turn";

/** The tokens of the subject on which a task is queued. */
export interface TaskAddress {
  readonly agent: string;
  readonly capability: string;
  /** The lane's priority, or `retry` for a scheduled task, or the token of a task that flow control holds back. */
  readonly priority: string;
  readonly tenant: string;
  readonly id: string;
}

/** Stands for the priority in the subject of a pin, which keeps the records of work that is no task. */
export const PINNED = "open";

/** Parses the subject of a queued task, in shared or isolated streams. Missing tokens are empty, and a pool is left out. */
export function addressOf(subject: string): TaskAddress {
  const tokens = sharedForm(unpooled(subject)).split(".");
  const [, , agent = "", capability = "", priority = "", tenant = "", id = ""] = tokens;
  return { agent, capability, priority, tenant, id };
}

/** Parses the flow key and priority from the subject of a task that flow control holds back. Undefined for any other subject. */
export function parkedAt(subject: string): { key: string; priority: LanePriority } | undefined {
  const token = subject.split(".").at(-3) ?? "";
  if (!token.startsWith(PARKED)) return undefined;
  const end = token.indexOf("+", PARKED.length);
  return { key: token.slice(PARKED.length, end), priority: token.slice(end + 1) as LanePriority };
}

/** One of a capability's task queues. Its tasks are taken in order, and it shares a host's slots with the other lanes. */
export interface TaskLane {
  readonly agent: string;
  readonly capability: string;
  readonly priority: LanePriority;
  /** The tenant, escaped as a subject token. */
  readonly tenant: string;
}

/** The name of a task queue's consumer. A host without Plexus ignores those of pools and of large-value queues. */
export function laneName({ agent, capability, priority, tenant }: TaskLane): string {
  const marked = isLargeLane(priority) ? capability + LARGE : capability;
  if (isPool(tenant)) return [agent, marked, tenant + priorityOf(priority)].join(SEPARATOR);
  return [agent, marked, priorityOf(priority), tenant].join(SEPARATOR);
}

/** Parses a consumer's name into the task queue that it serves. Returns undefined if the consumer serves none. */
export function laneOf(name: string): TaskLane | undefined {
  const [agent = "", capability = "", token = "", named = ""] = name.split(SEPARATOR);
  const priority = token.replace(POOLED, "");
  const tenant = POOLED.exec(token)?.[0] ?? named;
  if (!Object.hasOwn(PRIORITIES, priority)) return undefined;
  if (!capability.endsWith(LARGE))
    return { agent, capability, priority: priority as Priority, tenant };
  const unmarked = capability.slice(0, -LARGE.length);
  return { agent, capability: unmarked, priority: largeLane(priority), tenant };
}

/** Escapes a tenant's name for its task queue. Hashes the name if the consumer's name would be longer than the broker allows. */
export function laneTenant(lane: Omit<TaskLane, "tenant">, tenant: string): string {
  return escapeKey(tenant, MAX_NAME - laneName({ ...lane, tenant: "" }).length);
}

/** The settings of a task queue's consumer. @param filter the subjects of the queue's tasks */
export function laneConfig(
  filter: string,
  lane: TaskLane,
  { ackWaitMs, tenantConcurrency }: ResolvedDurability,
) {
  return {
    durable_name: laneName(lane),
    filter_subject: filter,
    ack_policy: AckPolicy.Explicit,
    ack_wait: Math.floor(ackWaitMs * SILENCE) * NS_PER_MS,
    max_deliver: -1, // hosts count deliveries themselves, so that they can report the reason
    max_ack_pending: Number.isFinite(tenantConcurrency) ? tenantConcurrency : -1,
    max_waiting: 65_536,
  } satisfies Partial<ConsumerConfig>;
}

/** The id of a task is the last part of its subject. */
export function taskId({ subject }: { readonly subject: string }): string {
  return subject.slice(subject.lastIndexOf(".") + 1);
}
