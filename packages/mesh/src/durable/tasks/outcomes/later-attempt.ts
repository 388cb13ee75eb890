import {
  DEFAULT_TENANT,
  KINDS,
  MeshError,
  type Envelope,
  type NextAttempt,
  failureFacts,
  keptOf,
  type ResolvedDurability,
  outageOf,
} from "@plexus/core";
import { brokerTime } from "../../../transport/jetstream/broker-time.ts";
import {
  HISTORY,
  RECHECK,
  formatHistory,
  parseHistory,
  taskFields,
  type FailedAttempt,
} from "../message.ts";
import { envelopeBytes } from "../../../runtime/stored-envelope.ts";
import { addressOf, isLargeLane, type TaskLane } from "../../../transport/tasks/task-lane.ts";
import { openLane } from "../open-lane.ts";
import { supersede } from "../requeue.ts";
import { OWN_LANE, requeueSubject } from "../placement.ts";
import { stackHeader, wordsOf } from "../../dead-letters/failure.ts";
import { keptHeaders } from "./ending-headers.ts";
import type { EndingRun } from "./ending-run.ts";

const PASS_ON_MS = 200;

/** True for a history entry which records that a host passed the task on because of its input. */
export function isPassedOn({ code, postponed }: FailedAttempt): boolean {
  return code === "INVALID_INPUT" && postponed !== undefined;
}

/**
 * Requeues the same attempt for another host, on the lane of `instance` if given. A tenant's task stays in the tenant's lane until a
 * suitable host pulls it, because the tenant's fair share and limit must still apply.
 * @param unfit the instances that could not read one of the task's records, or cannot use a model
 */
export async function queueForPeer(
  run: EndingRun,
  error: MeshError,
  envelope: Envelope,
  instance: string | undefined,
  durability: ResolvedDurability,
  unfit?: readonly string[],
): Promise<void> {
  const { owner, address, attempt } = run;
  const { capability, priority, tenant } = address;
  const isShared = tenant === DEFAULT_TENANT || tenant.startsWith(OWN_LANE);
  const peer = instance === undefined ? undefined : owner.services.runtime.directory.get(instance);
  const takes = !isLargeLane(priority) || peer?.info.takesParts;
  const placed = instance !== undefined && isShared && takes ? OWN_LANE + instance : undefined;
  if (placed !== undefined) {
    const lane = { agent: owner.agent, capability, priority, tenant: placed } as TaskLane;
    await openLane(owner.services, lane, { ...durability, tenantConcurrency: Infinity });
  }
  const last = parseHistory(run.delivered.header(HISTORY)).at(-1);
  const before = last && isPassedOn(last) ? last : undefined;
  const postponed = before?.instance === run.instance ? before.postponed! + 1 : 1;
  const refusals = { postponed, since: before?.since ?? Date.now() };
  const delayMs = placed ? 0 : PASS_ON_MS * (1 + Math.random());
  const next = { delayMs, attempt, reason: "host" as const, refusals, unfit };
  if (await queueAttempt(run, error, envelope, next, placed)) run.ownership.done("requeued");
  else await run.ownership.leaveQueued(next);
}

/** Queues the next attempt. Returns false if the queue is full. @param placed the lane of the instance that should get the task */
export async function queueAttempt(
  run: EndingRun,
  error: MeshError,
  envelope: Envelope,
  following: NextAttempt,
  placed?: string,
): Promise<boolean> {
  const { delayMs, attempt, refusals } = following;
  const { services, agent } = run.owner;
  const { runtime, store } = services;
  const { capability, id } = run.address;
  const target = requeueSubject(runtime.subjects, run.address, placed);
  const { tenant } = addressOf(target); // a signature covers this token, so it must not change when the broker moves the task
  const next = envelopeBytes({
    ...taskFields(envelope),
    kind: KINDS.task_delegation,
    id,
    seq: attempt,
    lineage: envelope.lineage,
  });
  const subject = runtime.subjects.task(agent, capability, "retry", tenant, id);
  const headers = {
    "Nats-Schedule": `@at ${brokerTime((await store.clock.now()) + delayMs)}`,
    "Nats-Schedule-Target": target,
    [RECHECK]: "1", // the task may be canceled while it is being requeued
    [HISTORY]: formatHistory(historyWith(run, error, following)),
    ...(!refusals && stackHeader(run, error)),
    ...keptHeaders(run),
  };
  const message = { subject, data: next, headers };
  let writes = 0;
  return run.record(store.tasks, async () => {
    if (writes++ === 0) return store.requeue(message);
    // This is a repeated write. The first write may have been stored, and its attempt may be running by now.
    await services.js.settle(subject);
    return (await supersede(services, run.delivered, message)) !== "full";
  });
}

/** Returns the history with this failure appended. Consecutive postponements become one entry with the latest reason. */
export function historyWith(
  run: EndingRun,
  error: MeshError,
  next: Partial<NextAttempt> & Pick<FailedAttempt, "unfit"> = {},
): FailedAttempt[] {
  const { refusals, unfit } = next;
  const history = parseHistory(run.delivered.header(HISTORY));
  const earlier = refusals && refusals.postponed > 1 ? history.slice(0, -1) : history;
  const { service } = failureFacts(error);
  const deaths = service && (history.at(-1)?.deaths ?? 0) + (service === "died" ? 1 : 0);
  const own = {
    attempt: run.attempt,
    at: Date.now(),
    instance: run.instance,
    code: error.code,
    message: wordsOf(run, error),
    ...keptOf(next),
    ...(deaths && { deaths }),
    ...(unfit && { unfit }),
    ...(refusals && run.departure && { questions: run.departure.questions }),
    ...(!refusals && outageOf(error) && { outage: true as const }),
  };
  return [...earlier, own];
}
