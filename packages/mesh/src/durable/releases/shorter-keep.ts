import { statedLimits, type Topic } from "@plexus/core";
import { countEvents } from "../../messaging/topics/event-count.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { Topics } from "../../messaging/topics/topics.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { ageMsOf } from "../../transport/streams/stream-age.ts";
import type { TaskRouter } from "../isolation/task-router.ts";
import { sequenceBefore } from "../listeners/first-position.ts";
import { PositionLog } from "../listeners/position-log.ts";
import type { Position } from "../listeners/position.ts";
import {
  listenerAt,
  positionSubject,
  type ListenerSubscription,
} from "../listeners/subscription.ts";
import { positionFor, waitingIn } from "./open-work.ts";

type Count = (position: Position) => Promise<number>;

/**
 * Returns a function that counts the unhandled events of a position which the contract's `keep`
 * would delete at once. An event that has a task is safe, because the task holds a copy.
 * Undefined if the stream keeps events no longer than the contract says.
 */
async function counterFor(topics: TopicServices, topic: Topic): Promise<Count | undefined> {
  const { durable, stream: existing, name } = topic;
  if (!durable) return undefined;
  const setsKeep = !existing && statedLimits(durable).includes("keepMs");
  if (!setsKeep) return undefined;
  const stream = topics.store.stream(name);
  const info = await noneWithoutStream(topics.js.info(stream));
  if (!info) return undefined;
  const keptMs = ageMsOf(info) || Infinity; // 0 means no limit
  if (durable.keepMs >= keptMs) return undefined;
  const time = Date.parse(info.ts!) - durable.keepMs;
  const deletesNothing = info.state.messages === 0 || Date.parse(info.state.first_ts) > time;
  if (deletesNothing) return undefined;
  const upTo = await sequenceBefore(topics, stream, { time });
  return async (position) => {
    const waiting = waitingIn(position).filter((one) => one >= info.state.first_seq && one <= upTo);
    const unread = await countEvents(
      topics,
      info,
      position.progress.subject,
      position.passed,
      upTo,
    );
    return waiting.length + unread.events;
  };
}

function describe({ name, durable }: Topic, events: string, subscription: string): string {
  return `The shorter keep of topic ${name} (${durable!.keepMs / 1_000} s) deletes ${events} that ${subscription} has not handled.`;
}

function counted(events: number): string {
  return events === 1 ? "1 event" : `${events} events`;
}

/** Says what a listener would lose if its contract's `keep` were applied. Undefined if nothing. */
export async function lossByKeep(listener: ListenerSubscription): Promise<string | undefined> {
  const count = await counterFor(listener.topics, listener.on.topic);
  const position = count && (await positionFor(listener));
  const events = position ? await count(position) : 0;
  return events > 0 ? describe(listener.on.topic, counted(events), listener.name) : undefined;
}

/** Says what all subscribers of a topic lose, for the process that is about to apply its `keep`. */
export async function lossesByKeep(
  { tasks, topics }: { readonly tasks: TaskRouter; readonly topics: Topics },
  topic: Topic,
): Promise<string[]> {
  const count = await counterFor(topics.services, topic);
  if (count === undefined) return [];
  const ofListeners = await tasks.inAllStreams(async (one) => {
    const all = positionSubject(one, "*", "*", topic.name);
    const losses = [];
    for (const subject of (await noneWithoutStream(one.js.subjects(one.store.tasks, all))) ?? []) {
      const log = new PositionLog(one, subject);
      const position = await log.read();
      const events = position && log.copyOf === undefined ? await count(position) : 0;
      const { agent, capability } = listenerAt(subject);
      if (events > 0) losses.push(describe(topic, counted(events), `${agent}.${capability}`));
    }
    return losses;
  });
  const named = await topics.named.lag(topic.name);
  const behind = named.filter(({ oldestMs }) => oldestMs > topic.durable!.keepMs);
  return [...ofListeners, ...behind.map((one) => describe(topic, "events", one.subscription))];
}
