import {
  MeshError,
  defined,
  eventOfCascade,
  mapConcurrently,
  settledWithin,
  toJson,
  toMeshError,
  type Topic,
} from "@plexus/core";
import { isEventTask } from "../base/event-task-id.ts";
import { ifReadable, ignoring } from "../base/expected-errors.ts";
import { MAX_ASKED, findLater, positionOf, type Later } from "../durable/causes/later-events.ts";
import type { Place } from "../durable/causes/task-ids.ts";
import { readableTopic } from "../durable/causes/topic-search.ts";
import { FETCHES_AT_ONCE, idOf } from "../durable/listeners/event-reader.ts";
import { listeningHosts } from "../durable/listeners/subscription.ts";
import type { EventTrail } from "../durable/questions/event-trail.ts";
import type { Question } from "../durable/questions/question.ts";
import { viewOf, type Sources } from "../durable/questions/view.ts";
import { EXTERNAL_ID } from "../messaging/topics/event-labels.ts";
import { ifAllowed } from "../runtime/if-allowed.ts";
import { readStored } from "../messaging/topics/read-stored.ts";
import { ask } from "../runtime/control/control-request.ts";
import type { Runtime } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";

type LaterEvents = NonNullable<Question["laterEvents"]>;

/** The event that has led to a question, and its listener. */
interface Origin extends Place {
  readonly topic: string;
  readonly agent: string;
  /** Empty after a delay or a wake-up, which keep only the agent. */
  readonly capability: string;
}

const HOST_MS = 3_000;
const LOOKUP_MS = 10_000;
const MAX_VALUE_BYTES = 32_000;
const UNTRACED = "A host of an earlier release has not recorded the event behind the question.";

/** Adds the later events of its key to each open question. A failed lookup is only reported. */
export async function showQuestions(
  session: Session,
  stored: readonly Sources[],
  brief: boolean | undefined,
): Promise<Question[]> {
  const questions = stored.map((one) => viewOf(one));
  if (brief) return questions;
  const later = new Map<Question, LaterEvents>();
  const traced = questions.flatMap((question, at) => {
    const { run, note } = stored[at]!;
    const trail = run ? run.cascade : note!.cascade;
    if (question.state !== "open" || !(trail ?? isEventTask(question.task ?? ""))) return [];
    const origin = trail && originOf(trail);
    if (origin === undefined) later.set(question, { problem: UNTRACED });
    return origin ? [{ question, ...origin }] : [];
  });
  const listeners = Map.groupBy(traced, (one) => [one.agent, one.capability, one.topic].join());
  await mapConcurrently([...listeners.values()], FETCHES_AT_ONCE, async (origins) => {
    const { topic } = origins[0]!;
    const failed = (problem: string) => origins.map(() => ({ topic, problem }));
    const lookup = lookUp(session, origins).catch((error) => failed(toMeshError(error).message));
    const isInTime = await settledWithin(lookup, LOOKUP_MS);
    const found = isInTime ? await lookup : failed("The broker has not answered in time.");
    for (const [at, { question }] of origins.entries()) later.set(question, found[at]!);
  });
  for (const [question, laterEvents] of later) Object.assign(question, { laterEvents });
  return questions;
}

function originOf({ id, way, latest }: EventTrail): Origin | undefined {
  if (latest === undefined && way.length > 1) return undefined;
  const [agent = "", capability = ""] = way.at(-1)?.split(".") ?? [];
  return { ...eventOfCascade(latest ?? id), agent, capability };
}

/** Finds the later events for the questions of one listener. */
async function lookUp(session: Session, origins: readonly Origin[]): Promise<LaterEvents[]> {
  const { topic: name, agent, capability } = origins[0]!;
  const { services } = session.topics;
  const topic = await readableTopic(session.topics, name);
  const tasks = session.tasks.services(agent);
  const read = () => positionOf(tasks, agent, capability, name);
  const mayRead = topic !== undefined && capability !== "";
  const position = mayRead
    ? await ifAllowed(services, `STREAM.MSG.GET.${tasks.store.tasks}`, read)
    : undefined;
  const all = position
    ? await findLater(services, topic!, position, origins)
    : await askHost(session, origins).catch((error: unknown) => {
        if (topic) return findLater(services, topic, undefined, origins);
        const lack = `This role may not read topic ${name}.`;
        throw new MeshError("UNAUTHORIZED", `${lack} ${toMeshError(error).message}`);
      });
  return mapConcurrently(all, FETCHES_AT_ONCE, async ({ count, last, problem }) => {
    if (count === 0 && problem) return { topic: name, problem };
    const events = topic && (await Promise.all(last.map((one) => contentOf(session, topic, one))));
    return { topic: name, count, ...defined({ events: events?.flat(), problem }) };
  });
}

async function askHost(session: Session, origins: readonly Origin[]): Promise<Later[]> {
  const { topic, agent } = origins[0]!;
  const { runtime } = session.topics.services;
  const capability = origins[0]!.capability || listenerOf(runtime, agent, topic);
  const [host] = listeningHosts(runtime, agent, capability, topic);
  if (host === undefined)
    throw new MeshError("NO_AGENT", `No host of ${agent} that could count its events is running.`);
  let all: Later[] = [];
  while (all.length < origins.length) {
    const some = origins.slice(all.length, all.length + MAX_ASKED);
    const places = some.map(({ sequence, storedAt }) => ({ sequence, storedAt }));
    all = all.concat(
      (await ask(runtime, host.id, "later", HOST_MS, { capability, places })) as Later[],
    );
  }
  return all;
}

/** The name of a hosted listener of an agent on a topic. Empty if there is none. */
function listenerOf({ directory }: Runtime, agent: string, topic: string): string {
  const hosts = [...directory.peers()].filter(({ info }) => info.agent === agent);
  const listeners = hosts.flatMap(({ info }) => Object.entries(info.listens ?? {}));
  return listeners.find(([, one]) => one.topic === topic)?.[0] ?? "";
}

/** Reads an event. The result is empty if the topic has deleted it, or this role lacks its key. */
async function contentOf({ topics: { services } }: Session, topic: Topic, sequence: number) {
  const { stream, subject } = services.store.source(topic);
  const event = await services.js
    .next(stream, subject, sequence)
    .catch(ignoring("UNAUTHORIZED", "UNTRUSTED"));
  if (event?.sequence !== sequence) return [];
  const envelope = ifReadable(() => readStored(topic, event));
  const isShown = envelope !== undefined && event.data.length <= MAX_VALUE_BYTES;
  const value = isShown ? ifReadable(() => toJson(envelope.value)) : undefined;
  const id = event.header(EXTERNAL_ID) ?? idOf(event, envelope);
  return [{ id, sequence, storedAt: event.storedAt, ...defined({ value }) }];
}
