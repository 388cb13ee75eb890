import { MeshError, type From, type Topic } from "@plexus/core";
import { listAll } from "../../transport/jetstream/broker-api.ts";
import { Streams } from "../../transport/streams/streams.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { subscriptionsIn } from "./consumers.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import type { TopicServices } from "./services.ts";

/** A listener or a named subscription that has no position yet. */
interface Newcomer {
  readonly name: string;
  readonly topic: Topic;
  readonly where: Readonly<Record<string, string | number | undefined>> | undefined;
  /** The listeners of the same contract, of which none can be the newcomer's former name. */
  readonly siblings: readonly string[];
}

/**
 * Chooses where a subscriber begins whose program names no `from`: at the first event, unless it
 * may have handled stored events under another name. Then it throws `INVALID_CONTRACT`, because
 * one choice would skip events, and the other would repeat them.
 */
export async function unstatedFrom(services: TopicServices, newcomer: Newcomer): Promise<From> {
  const { name, topic, where, siblings } = newcomer;
  const { stream, subject } = services.store.source(topic, where);
  const { total, state } = await services.js.info(stream, { subjects_filter: subject });
  if (!total) return { sequence: state.last_seq + 1 };
  const { names, isWhole } = await subscribersOf(services, topic);
  if (names.includes(name)) return "new"; // the start of a faster replica or of a rewind counts
  const others = names.filter((one) => !siblings.includes(one));
  if (others.length === 0 && isWhole && topic.stream === undefined) return "all";
  const [former = "<former name>"] = others;
  const text = `${name} is new, and topic ${topic.name} has events that ${others.join(", ") || "another subscriber"} may have handled. Say where it begins: from: "all" handles the stored events, and from: "new" skips them. A renamed listener continues with on: { topic, replaces: "${former}" }.`;
  throw new MeshError("INVALID_CONTRACT", text);
}

/** Names a topic's named subscriptions and listeners, as far as this user may see them. */
async function subscribersOf(services: TopicServices, topic: Topic) {
  const { js, store, runtime } = services;
  const { subjects, link } = runtime;
  const { stream } = store.source(topic);
  let isWhole = true;
  const list = async <T>(request: string, read: () => Promise<T[]>): Promise<T[]> => {
    const found = await ifAllowed(services, request, read);
    isWhole &&= found !== undefined;
    return found ?? [];
  };
  const all = await list(`CONSUMER.LIST.${stream}`, () => new Streams(link).consumers(stream));
  const named = subscriptionsIn(topic.name, await js.info(stream), all);
  const names = named.map(({ subscription }) => subscription);
  const streams = () => listAll(js, "STREAM.NAMES", { subject: `${subjects.mesh}.>` });
  for (const queue of await list("STREAM.NAMES", streams)) {
    const [kind, owner] = queue.split("~");
    if (kind !== subjects.stream("tasks")) continue;
    const own = owner === undefined ? subjects : subjects.of(owner);
    const filter = own.position("*", "*", topic.name.replaceAll(".", "+"));
    for (const one of await list(`STREAM.INFO.${queue}`, () => js.subjects(queue, filter))) {
      const { agent, capability } = addressOf(one);
      names.push(`${agent}.${capability}`);
    }
  }
  return { names, isWhole };
}
