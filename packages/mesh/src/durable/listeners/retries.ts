import { DEFAULT_TENANT, type ResolvedDurability } from "@plexus/core";
import { isEventTask } from "../../base/event-task-id.ts";
import { unlessConflict } from "../../base/expected-errors.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import {
  AWAITS_TURN,
  addressOf,
  isLargeLane,
  isOfTenant,
  type TaskLane,
} from "../../transport/tasks/task-lane.ts";
import { recordCanceled } from "../tasks/cancellation.ts";
import { EVENT, FLOW, TURN, UNREADABLE, eventOf, lacksTurn, taskFields } from "../tasks/message.ts";
import { announceQueued, openLane } from "../tasks/open-lane.ts";
import { moveQueued } from "../tasks/requeue.ts";
import type { TaskServices } from "../tasks/services.ts";
import { MAX_TEXT, type EventReader } from "./event-reader.ts";
import { hashKey } from "./position.ts";
import { durabilityOf, type ListenerSubscription } from "./subscription.ts";
import type { Retry } from "./task-protocol.ts";

const TARGET = "Nats-Schedule-Target";

/** The dispatcher's part in retries: it finds their keys, and moves a task that a host has set aside back to its queue. */
export class Retries {
  readonly #subscription: ListenerSubscription;
  readonly #reader: EventReader;

  constructor(subscription: ListenerSubscription, reader: EventReader) {
    this.#subscription = subscription;
    this.#reader = reader;
  }

  /** Describes a queued task if it is a retry that has not had its turn. */
  async read(queued: StoredMessage): Promise<Retry | undefined> {
    const event = lacksTurn(queued) ? eventOf(queued) : undefined;
    if (event === undefined) return undefined;
    const { id, priority } = addressOf(queued.subject);
    const { sequence, storedAt } = event;
    const { key, problem } = await this.#reader.retried(queued, event);
    const parent = readEnvelope(queued.data).parents?.[0];
    const isAlone = problem !== undefined && this.#subscription.on.afterDeadLetter !== "wait";
    const hash = key === undefined || isAlone ? -sequence : hashKey(key);
    const isAside = priority === AWAITS_TURN;
    return { key: hash, sequence, task: { id, storedAt }, parent, isAside };
  }

  /**
   * Lets a task run that has its key's turn, if a host has set it aside.
   * @param isRewound true to cancel it instead, because its event is read again
   */
  async release(id: string, isRewound: boolean): Promise<void> {
    const { tasks } = this.#subscription;
    const queued = await tasks.store.queued(id);
    if (queued === undefined || addressOf(queued.subject).priority !== AWAITS_TURN) return;
    if (isRewound) {
      await recordCanceled(tasks, id, queued, "A rewind handles its event again.");
      return;
    }
    const headers: Record<string, string> = { [TURN]: "1" };
    const event = eventOf(queued);
    const isCorrected = isEventTask(readEnvelope(queued.data).parents?.[0] ?? "");
    if (event && (event.key === "" || isCorrected || queued.header(UNREADABLE))) {
      const { key = "", problem = "" } = await this.#reader.retried(queued, event);
      headers[EVENT] = JSON.stringify({ ...event, key: key.slice(0, MAX_TEXT) });
      headers[UNREADABLE] = problem;
    }
    const lane = addressOf(queued.header(TARGET)!) as TaskLane;
    await move(tasks, withHeaders(queued, headers), lane, durabilityOf(this.#subscription));
  }
}

/** Moves a queued task to a listener that has taken over from its own. The task keeps its id, and with it its recorded effects. */
export async function handOver(
  tasks: TaskServices,
  queued: StoredMessage,
  { agent, capability }: Pick<TaskLane, "agent" | "capability">,
  durability: ResolvedDurability,
): Promise<void> {
  const { priority, tenant } = addressOf(queued.header(TARGET) ?? queued.subject);
  const lane = {
    agent,
    capability,
    priority,
    tenant: isOfTenant(tenant) ? tenant : DEFAULT_TENANT,
  };
  const task = readEnvelope(queued.data);
  const fields = { ...taskFields(task), seq: task.seq, lineage: task.lineage };
  const data = Uint8Array.from(envelopeBytes({ ...fields, recipient: agent, name: capability }));
  await move(tasks, { ...withHeaders(queued, { [FLOW]: "" }), data }, lane as TaskLane, durability);
}

async function move(
  tasks: TaskServices,
  queued: StoredMessage,
  lane: TaskLane,
  durability: ResolvedDurability,
): Promise<void> {
  const { agent, capability, priority, tenant } = lane;
  const { id } = addressOf(queued.subject);
  const subject = tasks.runtime.subjects.task(agent, capability, priority, tenant, id);
  if (isOfTenant(tenant) || isLargeLane(priority)) await openLane(tasks, lane, durability);
  await unlessConflict(moveQueued(tasks, queued, subject)); // a conflict means that it was canceled or moved meanwhile
  announceQueued(tasks, subject);
}

/** A message with some headers replaced. An empty text removes a header. */
function withHeaders(message: StoredMessage, headers: Record<string, string>): StoredMessage {
  const { subject, sequence, data, storedAt, time } = message;
  const header = (name: string) => headers[name] ?? message.header(name);
  return { subject, sequence, data, storedAt, time, header };
}
