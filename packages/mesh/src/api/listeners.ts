import {
  MeshError,
  isMeshError,
  mapConcurrently,
  resolveDurability,
  type From,
} from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { sequenceBefore } from "../durable/listeners/first-position.ts";
import { openEvents } from "../durable/listeners/open-events.ts";
import { PositionLog } from "../durable/listeners/position-log.ts";
import type { Change } from "../durable/listeners/position.ts";
import { handOver } from "../durable/listeners/retries.ts";
import { countSkip, skipOf, tasksToSkip } from "../durable/listeners/skip.ts";
import { lagOf, unstarted, type StoredSubscription } from "../durable/listeners/status.ts";
import { stuckOf } from "../durable/listeners/stuck.ts";
import { listenerAt, listeningHosts, positionSubject } from "../durable/listeners/subscription.ts";
import { deadTasks, queuedTasks } from "../durable/listeners/task-lists.ts";
import { findLetter } from "../durable/dead-letters/dead-letters.ts";
import { eventOf } from "../durable/tasks/message.ts";
import { countEvents } from "../messaging/topics/event-count.ts";
import { HandledRanges } from "../messaging/topics/handled-ranges.ts";
import type {
  EventCount,
  SkipCount,
  SkipSelection,
  StuckKey,
  SubscriptionControl,
} from "../messaging/topics/subscription-control.ts";
import { newId } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";
import type { TopicLag } from "../transport/stores/topic-status.ts";
import { MeshQueues } from "./queues.ts";

const CANCELS_AT_ONCE = 16;

/** Operates the subscriptions of listening capabilities, which have the name `agent.capability`. */
export class ListenerControl implements SubscriptionControl {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Lists listeners, without those of agents whose tasks this user may not read. */
  async list(topic: string, agent = "*", capability = "*") {
    const listing = this.#session.tasks.inAllStreams(async (one) => {
      const all = positionSubject(one, agent, capability, topic);
      return (await noneWithoutStream(one.js.subjects(one.store.tasks, all))) ?? [];
    });
    return ((await listing.catch(ignoring("UNAUTHORIZED"))) ?? []).map(listenerAt);
  }

  async lag(topic: string): Promise<TopicLag[]> {
    const { topics } = this.#session;
    const read = async (): Promise<TopicLag[]> => {
      const rows: TopicLag[] = [];
      for (const { agent, capability } of await this.list(topic)) {
        const reading = this.read(topic, `${agent}.${capability}`);
        const found = await reading.catch(ignoring("UNAUTHORIZED", "NO_SUBSCRIPTION"));
        if (found) rows.push(await lagOf(found, (await topics.find(topic)).durable!.partitions));
      }
      return rows;
    };
    return topics.services.retryUntilDecided(read, { unneeded: () => !this.#session.connected });
  }

  async stuck(topic: string, name: string, limit: number): Promise<StuckKey[]> {
    return stuckOf(await this.read(topic, name), () => this.#session.topics.find(topic), limit);
  }

  async pause(_topic: string, name: string): Promise<void> {
    await new MeshQueues(this.#session).pause(name);
  }

  async resume(_topic: string, name: string): Promise<void> {
    await new MeshQueues(this.#session).resume(name);
  }

  /**
   * Also cancels the waiting tasks and discards the dead letters of the events that will be read again. They would otherwise run twice,
   * and first out of order.
   */
  async rewind(topic: string, name: string, to: From): Promise<void> {
    const stored = await this.read(topic, name);
    const { agent, capability, tasks, topics, position } = stored;
    const { stream, subject } = position.progress;
    const before = await sequenceBefore(topics, stream, to);
    // A task or a dead letter is the only copy of an event that the topic has deleted.
    const isReadAgain = async (sequence: number, storedAt: number): Promise<boolean> => {
      const event = sequence > before ? await topics.js.next(stream, subject, sequence) : undefined;
      return event?.sequence === sequence && event.storedAt === storedAt;
    };
    const letters = await deadTasks(tasks, agent, capability); // list them first, because the rewind may cause new ones
    await this.#append(stored, ["rewind", before, newId()]);
    await mapConcurrently(await unstarted(stored), CANCELS_AT_ONCE, async ({ task, span }) => {
      if (await isReadAgain(span[0], task.storedAt)) await this.#cancel(agent, task.id);
    });
    const discarding = mapConcurrently([...letters], CANCELS_AT_ONCE, async (id) => {
      const letter = await findLetter(tasks, id);
      const event = letter && eventOf(letter);
      if (event && (await isReadAgain(event.sequence, event.storedAt)))
        await this.#session.tasks.deadLetters.discard(id).catch(ignoring("NO_TASK"));
    });
    // Without the right to discard them, the letters stay. The dispatcher then releases their keys, and cancels their retries.
    await discarding.catch(ignoring("UNAUTHORIZED"));
  }

  async countRewind(topic: string, name: string, to: From): Promise<EventCount> {
    const stored = await this.read(topic, name);
    const { topics, position } = stored;
    const { stream, subject } = position.progress;
    const before = await sequenceBefore(topics, stream, to);
    const info = await topics.js.info(stream);
    const { events, isExact } = await countEvents(topics, info, subject, before, position.passed);
    if (!isExact) return { events, isExact };
    const open = new Set(await openEvents(stored, () => this.#session.topics.find(topic)));
    const unhandled = [...open].filter((one) => one > before && one >= info.state.first_seq);
    return { events: Math.max(0, events - unhandled.length), isExact };
  }

  async skip(
    topic: string,
    name: string,
    which: SkipSelection,
    dryRun: boolean,
  ): Promise<SkipCount> {
    const stored = await this.read(topic, name);
    const skip = await skipOf(stored, which);
    const count = await countSkip(stored, skip);
    if (dryRun) return count;
    await this.#append(stored, ["skip", skip]);
    // Read the position again, because the dispatcher may have made tasks until the request was stored.
    const covered = await tasksToSkip(await this.read(topic, name), skip);
    await mapConcurrently(covered, CANCELS_AT_ONCE, ({ task }) =>
      this.#cancel(stored.agent, task.id),
    );
    return count;
  }

  /** Gives the open events back to the subscription that this one has replaced, or else cancels their tasks. Dead letters stay. */
  async remove(topic: string, name: string): Promise<void> {
    const stored = await this.read(topic, name);
    const { agent, capability, tasks, position, log } = stored;
    const [host] = listeningHosts(tasks.runtime, agent, capability, topic);
    if (host) {
      const text = `Instance ${host.id} still listens to ${topic}, and would create ${name} again. Stop the hosts of ${agent} first, or deploy them without this listener.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const { renamedFrom = name } = position.progress;
    const otherName = log.copyOf ?? renamedFrom;
    const other =
      otherName === name
        ? undefined
        : await this.read(topic, otherName).catch(ignoring("NO_SUBSCRIPTION"));
    if (other === undefined) await this.#handBack(stored);
    const queued = await queuedTasks(tasks, agent, capability);
    const shared = new Set(Array.from(other?.position.keys.values() ?? [], ({ task }) => task?.id));
    const open = [...position.keys.values()].flatMap(({ task }) => task?.id ?? []);
    await mapConcurrently(
      open.filter((id) => queued.has(id)),
      CANCELS_AT_ONCE,
      async (id) => {
        if (!other || !shared.has(id)) return this.#cancel(agent, id);
        const message = await tasks.store.queued(id);
        if (message) await handOver(tasks, message, other, resolveDurability(true));
      },
    );
    await log.remove();
  }

  /** Lets the named subscription that a listener has replaced continue with the open events. */
  async #handBack(stored: StoredSubscription): Promise<void> {
    const { topic, tasks, position } = stored;
    const { replaces } = position.progress;
    if (replaces === undefined) return;
    const { topics } = this.#session;
    const warn = (text: string) => tasks.runtime.log.warn({ topic, subscription: replaces }, text);
    try {
      const open = await openEvents(stored, () => topics.find(topic));
      const sequence = Math.min(open[0] ?? Infinity, position.passed + 1);
      const ranges = HandledRanges.around(open, position.passed);
      const handled = ranges.isEmpty ? undefined : ranges.encode();
      await topics.named.advance(topic, replaces, sequence, handled);
      if (ranges.isEmpty || handled) return;
      warn(
        `${replaces} continues at the open event ${sequence}. Too many events are open, so it repeats the handled events up to ${position.passed}`,
      );
    } catch (error) {
      if (isMeshError(error, "UNAUTHORIZED"))
        warn(`this role may not move ${replaces} forward, so it would repeat the handled events`);
      else if (!isMeshError(error, "NO_SUBSCRIPTION")) throw error;
    }
  }

  /** Stores an operator's change. A renamed listener may have no host that would copy it, and a rollback reads only the former log. */
  async #append(stored: StoredSubscription, change: Change): Promise<void> {
    const { agent, capability, topic, topics, position, log } = stored;
    const name = `${agent}.${capability}`;
    const { renamedFrom = name } = position.progress;
    await topics.retryUntilDecided(() => log.append(change));
    if (renamedFrom === name) return;
    const copy = async (): Promise<void> => {
      const former = (await this.read(topic, renamedFrom)).log;
      // A conflict means that a dispatcher has written since. It has then copied the change, or is that of a rollback.
      if (former.copyOf === name) await former.commit([change, ["copy", name]]);
    };
    await topics
      .retryUntilDecided(copy)
      .catch(ignoring("CONFLICT", "NO_SUBSCRIPTION", "UNAUTHORIZED"));
  }

  async #cancel(agent: string, id: string): Promise<void> {
    await this.#session.tasks.open(id, agent).cancel().catch(ignoring("NO_TASK"));
  }

  async read(topic: string, name: string): Promise<StoredSubscription> {
    const [agent = "", capability = ""] = name.split(".");
    const tasks = this.#session.tasks.services(agent);
    const log = new PositionLog(tasks, positionSubject(tasks, agent, capability, topic));
    const position = await log.read();
    if (position === undefined)
      throw new MeshError("NO_SUBSCRIPTION", `Topic ${topic} has no subscription ${name}.`);
    for (const change of position.skipping()) position.apply(change); // as the dispatcher does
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
