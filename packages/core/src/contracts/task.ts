import { MAX_DEATHS } from "../resilience/deaths.ts";
import { toMs, type Duration } from "../base/duration.ts";
import type { ResolvedRetry } from "../resilience/retry.ts";
import type { DeadLetterTopic } from "./dead-letter-topic.ts";
import { asserterFor } from "./declaration.ts";
import { resolveFlow, type Flow, type ResolvedFlow } from "./flow.ts";

/** The state of a task, named as in A2A 1.0. The last four states are final. */
export type TaskState =
  | "submitted"
  | "working"
  | "input_required"
  | "completed"
  | "failed"
  | "canceled"
  | "rejected";

/** The weight of each priority: its share of the slots while all priorities have work, so that none starves. */
export const PRIORITIES = { high: 8, normal: 4, low: 1 } as const;

export type Priority = keyof typeof PRIORITIES;

/** How failed attempts are retried. Every error is retried, except a `MeshError` that is not `retryable`. */
export interface RetryPolicy {
  /** The total number of attempts, including the first. Default 5. If you state it, also state `wait`, or a service's outage can use them up. */
  readonly attempts?: number;
  /** The upper bound of the random delay before the second attempt. Default 200 ms. */
  readonly first?: Duration;
  /** Ceiling of any delay. Default 30 s. */
  readonly max?: Duration;
  /** The factor by which the delay's upper bound grows with each attempt. Default 2. */
  readonly factor?: number;
  /**
   * How long the work may wait for a service, a rate limit, an absent agent or a full store. With
   * 0, such a failure uses an attempt. Default: until the deadline, or else one day.
   */
  readonly wait?: Duration;
  /** @internal The default of `attempts`, for a kind of work whose default is not 5. */
  readonly defaultAttempts?: number;
}

/** How a durable capability's tasks are executed. */
export interface Durability {
  readonly retry?: RetryPolicy;
  /** If the instance that runs a task sends no heartbeat for this long, the task goes to another instance. Default 3 s. */
  readonly ackWait?: Duration;
  /** How many tasks of one tenant may run at once across the mesh. Default: as many as there are slots. */
  readonly tenantConcurrency?: number;
  /** Limits for the tasks of one key, such as a customer: concurrency, throttle, debounce and singleton. */
  readonly flow?: Flow;
  /** How often a task whose instance keeps dying is delivered before it is given up. Default 10. */
  readonly deliveries?: number;
  /** A topic made by `deadLetterTopic()`. It gets one event each time that a task fails for good. */
  readonly deadLetterTopic?: DeadLetterTopic;
}

/** A {@link Durability} with its defaults filled in. */
export interface ResolvedDurability {
  readonly retry: ResolvedRetry;
  readonly ackWaitMs: number;
  readonly deliveries: number;
  /** `Infinity` means no limit. */
  readonly tenantConcurrency: number;
  readonly flow?: ResolvedFlow;
  readonly deadLetterTopic?: DeadLetterTopic;
}

const MIN_ACK_WAIT_MS = 300;
const assert = asserterFor("durable:");

/** Fills in the defaults. Throws `INVALID_CONTRACT` if an option is out of range. */
export function resolveRetry(policy: RetryPolicy = {}): ResolvedRetry {
  const {
    attempts = policy.defaultAttempts ?? 5,
    first = "200ms",
    max = "30s",
    factor = 2,
  } = policy;
  const backoff = { firstMs: toMs(first), maxMs: toMs(max), factor };
  assert(Number.isInteger(attempts) && attempts >= 1, "retry.attempts must be 1 or more");
  assert(factor >= 1 && Number.isFinite(factor), "retry.factor must be 1 or more");
  return {
    attempts,
    backoff,
    ...(policy.wait !== undefined && { waitMs: toMs(policy.wait) }),
    ...(policy.attempts !== undefined && { statesAttempts: true }),
  };
}

/** Fills in the defaults. Throws `INVALID_CONTRACT` if an option is out of range. */
export function resolveDurability(durable: true | Durability): ResolvedDurability {
  const options = durable === true ? {} : durable;
  const { retry, ackWait = "3s", deliveries = MAX_DEATHS, tenantConcurrency = Infinity } = options;
  const ackWaitMs = toMs(ackWait);
  assert(ackWaitMs >= MIN_ACK_WAIT_MS, `ackWait must be at least ${MIN_ACK_WAIT_MS} ms`);
  assert(Number.isInteger(deliveries) && deliveries >= 1, "deliveries must be 1 or more");
  assert(
    tenantConcurrency === Infinity ||
      (Number.isInteger(tenantConcurrency) && tenantConcurrency >= 1),
    "tenantConcurrency must be 1 or more",
  );
  const { deadLetterTopic } = options;
  assert(
    deadLetterTopic === undefined || deadLetterTopic?.reportsDeadLetters,
    "deadLetterTopic takes a topic made by deadLetterTopic()",
  );
  const resolved = {
    retry: resolveRetry(retry),
    ackWaitMs,
    deliveries,
    tenantConcurrency,
    ...(deadLetterTopic && { deadLetterTopic }),
  };
  if (options.flow === undefined) return resolved;
  assert(tenantConcurrency === Infinity, "give flow or tenantConcurrency, not both");
  return { ...resolved, flow: resolveFlow(options.flow) };
}
