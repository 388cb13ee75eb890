import { MeshError, mapConcurrently, type From } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { sequenceBefore } from "../durable/listeners/first-position.ts";
import { PositionLog } from "../durable/listeners/position-log.ts";
import { lagOf, stuckOf, type StoredSubscription } from "../durable/listeners/status.ts";
import { listeningHosts, positionSubject } from "../durable/listeners/subscription.ts";
import { queuedTasks } from "../durable/listeners/task-ends.ts";
import { runningTasks } from "../durable/tasks/host-query.ts";
import type { StuckKey, SubscriptionControl } from "../messaging/topics/subscription-control.ts";
import { newId } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";
import { addressOf } from "../transport/stores/task-lane.ts";
import type { TopicLag } from "../transport/stores/topic-status.ts";
import { MeshQueues } from "./queues.ts";

const CANCELS_AT_ONCE = 16;

/** Operates the subscriptions of listening capabilities, which have the name `agent.capability`. */
export class ListenerControl implements SubscriptionControl {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Leaves out the agents whose tasks this user may not read. */
  async lag(topic: string): Promise<TopicLag[]> {
    const { tasks, topics } = this.#session;
    const read = async (): Promise<TopicLag[]> => {
      const listing = tasks.inAllStreams(async (one) => {
        const all = positionSubject(one, "*", "*", topic);
        return (await noneWithoutStream(one.js.subjects(one.store.tasks, all))) ?? [];
      });
      const rows: TopicLag[] = [];
      for (const subject of (await listing.catch(ignoring("UNAUTHORIZED"))) ?? []) {
        const { agent, capability } = addressOf(subject);
        const reading = this.#read(topic, `${agent}.${capability}`);
        const found = await reading.catch(ignoring("UNAUTHORIZED", "NO_SUBSCRIPTION"));
        if (found) rows.push(await lagOf(found, (await topics.find(topic)).durable!.partitions));
      }
      return rows;
    };
    return topics.services.retryUntilDecided(read, { unneeded: () => !this.#session.connected });
  }

  async stuck(topic: string, name: string, limit: number): Promise<StuckKey[]> {
    return stuckOf(await this.#read(topic, name), limit);
  }

  async pause(_topic: string, name: string): Promise<void> {
    await new MeshQueues(this.#session).pause(name);
  }

  async resume(_topic: string, name: string): Promise<void> {
    await new MeshQueues(this.#session).resume(name);
  }

  /** Cancels the waiting tasks of the events that will be read again, which would otherwise run twice, and first out of order. */
  async rewind(topic: string, name: string, to: From): Promise<void> {
    const { agent, capability, tasks, topics, position, log } = await this.#read(topic, name);
    const { stream, subject } = position.progress;
    const before = await sequenceBefore(topics, stream, to);
    const change = ["rewind", before, newId()] as const;
    await topics.retryUntilDecided(() => log.append(change));
    const queued = await queuedTasks(tasks, agent, capability);
    const running = await runningTasks(tasks.runtime);
    await mapConcurrently([...position.keys.values()], CANCELS_AT_ONCE, async (key) => {
      const [task, sequence] = [key.task, key.events[0]!];
      if (!task || sequence <= before || !queued.has(task.id) || running.has(task.id)) return;
      // The task is the only copy of an event that the topic has deleted.
      const event = await topics.js.next(stream, subject, sequence);
      if (event?.sequence === sequence) await this.#cancel(agent, task.id);
    });
  }

  /** Also cancels the tasks of the subscription's open events. Its dead letters stay. */
  async remove(topic: string, name: string): Promise<void> {
    const { agent, capability, tasks, position, log } = await this.#read(topic, name);
    const [host] = listeningHosts(tasks.runtime, agent, capability, topic);
    if (host) {
      const text = `Instance ${host.id} still listens to ${topic}, and would create ${name} again. Stop the hosts of ${agent} first, or deploy them without this listener.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const open = [...position.keys.values()].flatMap(({ task }) => task?.id ?? []);
    await mapConcurrently(open, CANCELS_AT_ONCE, (id) => this.#cancel(agent, id));
    await log.remove();
  }

  async #cancel(agent: string, id: string): Promise<void> {
    await this.#session.tasks.open(id, agent).cancel().catch(ignoring("NO_TASK"));
  }

  async #read(topic: string, name: string): Promise<StoredSubscription> {
    const [agent = "", capability = ""] = name.split(".");
    const tasks = this.#session.tasks.services(agent);
    const log = new PositionLog(tasks, positionSubject(tasks, agent, capability, topic));
    const position = await log.read();
    if (position === undefined)
      throw new MeshError("NO_SUBSCRIPTION", `Topic ${topic} has no subscription ${name}.`);
    return {
      agent,
      capability,
      topic,
      tasks,
      topics: this.#session.topics.services,
      log,
      position,
    };
  }
}
