import { MeshError, decodePayload, topicAgent } from "@plexus/core";
import { ifReadable } from "../base/expected-errors.ts";
import { PositionLog } from "../durable/listeners/position-log.ts";
import { spanOf, type Position } from "../durable/listeners/position.ts";
import { listenerAt, positionSubject } from "../durable/listeners/subscription.ts";
import { taskServices, type TaskServices } from "../durable/tasks/services.ts";
import {
  isComplete,
  openFrom,
  subscriptionsIn,
  type Named,
} from "../messaging/topics/consumers.ts";
import type { Runtime } from "../runtime/runtime.ts";
import { readEnvelope } from "../runtime/stored-envelope.ts";
import { listAll, type ConsumerInfo } from "../transport/jetstream/broker-api.ts";
import { HistoryEvidence } from "../transport/jetstream/history-evidence.ts";
import { CURSOR } from "../transport/stores/cursor-store.ts";
import { PINNED, addressOf } from "../transport/tasks/task-lane.ts";
import type { Pass } from "./pass.ts";

/** A subscriber, and the sequence from which it needs a topic's events. Infinity for none. */
interface Need {
  readonly by: string;
  readonly from: number;
}

/**
 * Finds what each subscriber of a topic still needs, from the broker's records alone, so that
 * those without a host count too. Rejects if it cannot read all of them.
 */
export async function neededEvents(pass: Pass, topic: string, stream: string): Promise<Need[]> {
  const info = await pass.js.info(stream);
  const consumers = await pass.streams.consumers(stream);
  if (consumers.length < info.state.consumer_count)
    throw new MeshError("NOT_CONNECTED", `The broker does not report all readers of ${stream}.`);
  const queues = await allQueues(pass);
  const listeners = await Array.fromAsync(listenersOf(queues, topic));
  const evidence = new HistoryEvidence(pass.js, stream);
  const unread = async (sequence: number, filter = ">") =>
    (await evidence.first(filter, { sequence })) ? sequence : Infinity;
  const { first_seq: first } = info.state;
  const needs: Need[] = [];

  for (const { name, position, copyOf } of listeners) {
    if (listeners.some((heir) => heir.name === copyOf && heir.copyOf !== name)) continue;
    const next = await unread(position.passed + 1, position.progress.subject);
    needs.push({ by: name, from: Math.min(next, oldestOpen(position, first)) });
  }
  const others = new Set(consumers);
  for (const named of subscriptionsIn(topic, info, consumers)) {
    const { subscription: by } = named;
    const hasHeir = listeners.some(({ position }) => position.progress.replaces === by);
    if (!isComplete(named)) needs.push({ by, from: first });
    for (const one of named.consumers) {
      others.delete(one);
      if (hasHeir && one.paused) continue;
      const next = await evidence.first(one.config.filter_subject!, { sequence: openFrom(one) });
      if (next) needs.push({ by, from: next.sequence });
    }
    needs.push({ by: `a dead letter of ${by}`, from: await oldestGivenUp(pass, queues, named) });
  }
  for (const one of others) {
    const isCursor = CURSOR.test(one.name);
    // A restarted cluster revives abandoned cursors at their start, where no reader pulls them.
    if (isCursor && one.delivered.consumer_seq + one.num_waiting === 0) continue;
    const by = isCursor ? "a running reader" : `consumer ${one.name}`;
    needs.push({ by, from: await unread(unacknowledgedFrom(one), one.config.filter_subject) });
  }
  return needs;
}

/** The shared task streams and those of isolated agents, whatever this process's settings say. */
export async function allQueues({ js, runtime }: Pass): Promise<TaskServices[]> {
  const names = await listAll(js, "STREAM.NAMES", { subject: `${runtime.subjects.mesh}.>` });
  return names.flatMap((name) => {
    const [kind, owner] = name.split("~");
    if (kind !== runtime.subjects.stream("tasks")) return [];
    const value = owner === undefined ? runtime.subjects : runtime.subjects.of(owner);
    return taskServices(Object.create(runtime, { subjects: { value } }) as Runtime, js, {});
  });
}

async function* listenersOf(queues: readonly TaskServices[], topic: string) {
  for (const tasks of queues) {
    const all = positionSubject(tasks, "*", "*", topic);
    for (const subject of await tasks.js.subjects(tasks.store.tasks, all)) {
      const log = new PositionLog(tasks, subject);
      const position = await log.read();
      if (position === undefined) continue;
      for (const change of position.skipping()) position.apply(change);
      const { agent, capability } = listenerAt(subject);
      yield { name: `${agent}.${capability}`, position, copyOf: log.copyOf };
    }
  }
}

/** The oldest event that waits or has a task, among those from the topic's `first` on. */
function oldestOpen({ keys }: Position, first: number): number {
  let oldest = Infinity;
  for (const key of keys.values()) {
    const kept = [spanOf(key)[0], ...key.events].find((sequence) => sequence >= first);
    oldest = Math.min(oldest, kept ?? Infinity);
  }
  return oldest;
}

function unacknowledgedFrom(consumer: ConsumerInfo): number {
  return consumer.num_ack_pending > 0 ? consumer.ack_floor.stream_seq + 1 : openFrom(consumer);
}

/**
 * A dead letter has a copy of its event. But in a secured mesh, a named subscription retries the
 * topic's own, whose signature proves the publisher, and a confidential event may have no copy.
 */
async function oldestGivenUp(pass: Pass, queues: readonly TaskServices[], named: Named) {
  if (!pass.runtime.trust) return Infinity;
  const first = named.stream.state.first_seq;
  let oldest = Infinity;
  for await (const { data } of lettersOf(pass, queues, named)) {
    const { event } = Object(ifReadable(() => decodePayload(readEnvelope(data).payload)));
    const sequence: number = event?.sequence ?? first; // an unreadable letter may be about any
    if (sequence >= first) oldest = Math.min(oldest, sequence);
    if (oldest === first) break;
  }
  return oldest;
}

/** Yields a named subscription's dead letters, also those that are queued for their retry. */
async function* lettersOf(pass: Pass, queues: readonly TaskServices[], named: Named) {
  const agent = topicAgent(named.topic);
  for (const { store, runtime } of queues) {
    const dead = runtime.subjects.dead(agent, named.subscription, ">");
    const queued = runtime.subjects.task(agent, named.subscription, "*", "*", "*");
    // Look twice, because a retry moves a letter. It is stored anew before it is removed.
    yield* pass.messages(store.dead, dead);
    for await (const one of pass.messages(store.tasks, queued))
      if (addressOf(one.subject).priority !== PINNED) yield one;
    yield* pass.messages(store.dead, dead);
  }
}
