// A task that fails for good stores its dead letter, then publishes the letter's event, and only
// then records its result. So a host that dies in between leaves the task in the queue, and the
// next host finds the letter and publishes the event under the same id.
import { hash } from "node:crypto";
import {
  NO_WORK,
  eventOfCascade,
  fromWireError,
  packLineage,
  readLineage,
  withRootCause,
  type DeadLetterEvent,
  type DeadLetterTopic,
  type Heritage,
  type MeshError,
  type Topic,
} from "@plexus/core";
import { ifReadable } from "../../../base/expected-errors.ts";
import { inWords } from "../../../runtime/encrypted-task.ts";
import { readEnvelope } from "../../../runtime/stored-envelope.ts";
import { summarize } from "../../dead-letters/dead-letter.ts";
import { eventOf } from "../message.ts";
import type { EndingRun } from "./ending-run.ts";

const HIDDEN = "The task is about a person, so only its dead letter has the error's message.";

/** Publishes the event of a task's stored dead letter, if its capability names a topic for it. */
export async function publishLetterEvent(run: EndingRun, error: MeshError): Promise<void> {
  const topic = topicOf(run);
  if (topic === undefined) return;
  const { owner, delivered, address } = run;
  const { runtime } = owner.services;
  const letter = await readLetter(run);
  // A retry that fails has a new letter. A task whose key is used again may find the letter of the
  // earlier task in its place, but has other bytes.
  const bytes = hash("sha256", delivered.data, "hex").slice(0, 12);
  const emitted = {
    prefix: `${address.id}.dead-${letter?.sequence ?? 0}-${bytes}`,
    at: Math.max(letter?.storedAt ?? 0, delivered.storedAt),
    events: [runtime.emitted.prepare(topic, describe(run, error), undefined)],
  };
  const lineages = [lineageOf(run, topic)];
  const publish = () => Array.fromAsync(runtime.emitted.publish(NO_WORK, emitted, lineages, 0));
  await run.record(`of topic ${topic.name}`, () => NO_WORK.run(publish));
}

/**
 * Reads the error of an earlier execution that has stored its dead letter and no result. Returns
 * undefined at once if the capability names no topic.
 */
export function storedFailure(run: EndingRun): Promise<MeshError | undefined> | undefined {
  return topicOf(run) && readFailure(run);
}

async function readFailure(run: EndingRun): Promise<MeshError | undefined> {
  const letter = await readLetter(run);
  if (!letter || Buffer.compare(letter.data, run.delivered.data) !== 0) return undefined;
  const { services, agent } = run.owner;
  const { reason, message } = await inWords(
    services.runtime.personalKeys,
    agent,
    summarize(letter),
  );
  return fromWireError({ code: reason, message });
}

function readLetter({ owner: { services }, address: { agent, capability, id } }: EndingRun) {
  const { store, runtime } = services;
  const subject = runtime.subjects.dead(agent, capability, id);
  return services.retryUntilDecided(() => store.certainly(store.dead, subject));
}

/**
 * The event keeps only the task's tenant, so that a spent budget or a stop does not hold it back.
 * A failure in the reaction to such an event may be a loop, so it keeps its budget and cascade.
 */
function lineageOf({ owner, address, delivered }: EndingRun, topic: Topic): Heritage | undefined {
  const lineage = ifReadable(() => readEnvelope(delivered.data))?.lineage;
  if (typeof lineage !== "object") return undefined;
  const { cascade, tenant } = readLineage(lineage);
  const source = owner.served(address.capability)?.served.capability.on?.topic;
  if (source && "reportsDeadLetters" in source) return lineage;
  if (cascade && eventOfCascade(cascade.id).topic === topic.name) return lineage;
  return tenant === undefined ? undefined : packLineage({ hops: 0, trail: [], tenant });
}

function describe({ address, delivered, key }: EndingRun, error: MeshError): DeadLetterEvent {
  const { id: task, agent, capability } = address;
  const handled = eventOf(delivered);
  const ids = handled?.ids && { ids: [...handled.ids] };
  return {
    task,
    agent,
    capability,
    ...(handled && { event: { id: handled.id, key: handled.key, ...ids } }),
    error: { code: error.code, message: key ? HIDDEN : withRootCause(error) },
  };
}

function topicOf({ owner, address }: EndingRun): DeadLetterTopic | undefined {
  return owner.served(address.capability)?.durability.deadLetterTopic;
}
