import { backoffMs, settledWithin, type NextAttempt, type RepeatCause } from "@plexus/core";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import type { TaskServices } from "./services.ts";
import { taskId } from "../../transport/tasks/task-lane.ts";

const NAK = Buffer.from("-NAK");
export const NAK_LATER = Buffer.from('-NAK {"delay":1000000000}'); // redeliver after 1 s, since an immediate retry would fail again

const NOTHING = new Uint8Array(0);
/** The name prefix of delivery markers, stored among a task's effects. No escaped effect name has `@`. */
export const NOTE = "@back-";
/** How a returned delivery's execution ended: the attempt failed, stopped cleanly, or was cut off by a drain timeout or a halt. */
export type Mark = "failed" | "stopped" | "drain_timeout" | "halted";

/**
 * A delivery begins in stage 0, and the death of its host counts only in even stages. The markers
 * of the stages 1 to 3 are stored under these names.
 */
const NAMED_STAGES = ["held-", "admitted-", "excused-"];
const stageMarker = (stage: number): string => NAMED_STAGES[stage - 1] ?? `stage${stage}-`;

/** A summary of a queued task's earlier deliveries, computed from the markers that hosts store when they return a task. */
export interface Past {
  /** The number of deliveries that were never returned, because their instance died or stopped responding. */
  readonly lost: number;
  /** The number of failed attempts that are missing from the message's history header. */
  readonly failed: number;
  /** Why the last execution left no result. Undefined if there was no execution, or if it ended cleanly. */
  readonly cause: RepeatCause | undefined;
  /** True if the handler may have run for an earlier delivery. */
  readonly began: boolean;
}

export const NO_PAST: Past = { lost: 0, failed: 0, cause: undefined, began: false };

const MAX_IDLE_MS = 60_000;
const NOTE_MS = 250; // how long to wait for a delivery marker's write; after the shortest ackWait another host may have the task

/**
 * Returns a delivered task to its queue with a negative acknowledgment. The broker still counts the delivery, so this function stores a
 * marker that keeps the delivery from being counted as a crashed instance.
 * @param mark how the execution ended; undefined if it never started
 */
export async function giveBack(
  services: TaskServices,
  delivered: Delivery,
  mark?: Mark,
  answer: Uint8Array = NAK,
): Promise<void> {
  await Promise.all([discount(services, delivered), mark && note(services, delivered, `${mark}-`)]);
  services.runtime.link.publish(delivered.ack, answer);
}

/** Stores a marker that this delivery did not end in a crash. Sends no ack, so the task stays with the host that heartbeats it. */
export function discount(services: TaskServices, delivered: Delivery): Promise<unknown> {
  return note(services, delivered, "");
}

/** Stores a marker that a delivery has reached a stage of the quarantine. */
export function noteStage(
  services: TaskServices,
  delivered: Delivery,
  stage: number,
): Promise<unknown> {
  return note(services, delivered, stageMarker(stage));
}

/** Asks the broker to redeliver a failed task's message when the next attempt is due. Stores a marker that counts the failed attempt. */
export async function leaveQueued(
  services: TaskServices,
  delivered: Delivery,
  { delayMs, refusals }: NextAttempt,
): Promise<void> {
  const { deliveries } = delivered;
  // A redelivered message cannot carry a count of the task's postponements, so back off by its number of deliveries.
  const waitMs = refusals
    ? Math.max(delayMs, backoffMs({ firstMs: 1_000, maxMs: MAX_IDLE_MS }, deliveries))
    : delayMs;
  const later = Buffer.from(`-NAK {"delay":${Math.max(1, Math.ceil(waitMs))}000000}`);
  await giveBack(services, delivered, refusals ? "stopped" : "failed", later);
}

/** Summarizes a task's earlier deliveries from the markers that hosts stored when they returned the task. */
export async function pastOf(services: TaskServices, delivered: Delivery): Promise<Past> {
  const { js, store, runtime } = services;
  const all = runtime.subjects.effect(taskId(delivered), "*");
  const notes = new Set(await services.retryUntilDecided(() => js.subjects(store.effects, all)));
  let { lost, failed, cause, began } = NO_PAST;
  for (let delivery = 1; delivery < delivered.deliveries; delivery++) {
    const has = (kind: string): boolean =>
      notes.has(noteSubject(services, delivered, kind, delivery));
    if (has("failed-")) failed++;
    if (has("failed-") || has("stopped-")) cause = undefined;
    else if (has("drain_timeout-")) cause = "drain_timeout";
    else if (has("halted-")) cause = "halted";
    else if (!has("")) {
      let stage = NAMED_STAGES.findLastIndex(has) + 1;
      while (has(stageMarker(stage + 1))) stage++;
      if (stage % 2 === 0) lost++;
      cause = "host_lost";
    }
    began ||= cause !== undefined || has("failed-") || has("stopped-");
  }
  return { lost, failed, cause, began };
}

/** Stores a marker that says how a task's delivery ended. Best effort: if the write fails, the delivery counts as lost in a crash. */
function note(services: TaskServices, delivered: Delivery, kind: string): Promise<unknown> {
  const subject = noteSubject(services, delivered, kind, delivered.deliveries);
  return settledWithin(services.js.publish(subject, NOTHING), NOTE_MS);
}

function noteSubject(
  { runtime }: TaskServices,
  delivered: Delivery,
  kind: string,
  delivery: number,
): string {
  const name = `${NOTE}${kind}${delivered.sequence}-${delivery}`;
  return runtime.subjects.effect(taskId(delivered), name);
}
