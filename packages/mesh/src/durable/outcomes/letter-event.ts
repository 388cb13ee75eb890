// A task that fails for good stores its dead letter, then publishes the letter's event, and only
// then records its result. So a host that dies in between leaves the task in the queue, and the
// next host finds the letter and publishes the event under the same id.
import { hash } from "node:crypto";
import {
  fromWireError,
  withRootCause,
  type AttemptFailure,
  type DeadLetterEvent,
  type DeadLetterTopic,
  type MeshError,
} from "@plexus/core";
import { inWords } from "../../runtime/encrypted-task.ts";
import { runInScope } from "../../runtime/handler-context.ts";
import { summarize } from "../dead-letters/dead-letter.ts";
import { eventOf } from "../tasks/message.ts";
import type { EndingRun } from "./ending-run.ts";

const HIDDEN = "The task is about a person, so only its dead letter has the error's message.";

/** Publishes the event of a task's stored dead letter, if its capability names a topic for it. */
export async function publishLetterEvent(run: EndingRun, error: MeshError): Promise<void> {
  const topic = topicOf(run);
  if (topic === undefined) return;
  const { owner, delivered, address } = run;
  const { services } = owner;
  const { store, runtime } = services;
  const letter = await services.retryUntilDecided(() =>
    store.certainly(store.dead, subjectOf(run)),
  );
  // A retry that fails has a new letter. A task whose key is used again may find the letter of the
  // earlier task in its place, but has other bytes.
  const bytes = hash("sha256", delivered.data, "hex").slice(0, 12);
  const emitted = {
    prefix: `${address.id}.dead-${letter?.sequence ?? 0}-${bytes}`,
    at: Math.max(letter?.storedAt ?? 0, delivered.storedAt),
    events: [runtime.emitted.prepare(topic, describe(run, error), undefined)],
  };
  // Without a scope and a lineage, the event has neither the task's budget nor its cascade.
  const publish = () => Array.fromAsync(runtime.emitted.publish(emitted, [], 0));
  await run.record(`of topic ${topic.name}`, () => runInScope(undefined, publish));
}

/**
 * Returns the failure of an earlier execution that has stored its dead letter and no result. The
 * handler must not run again, because its success would contradict the letter's event.
 */
export function storedFailure(run: EndingRun): Promise<AttemptFailure | undefined> | undefined {
  return topicOf(run) && readFailure(run);
}

async function readFailure(run: EndingRun): Promise<AttemptFailure | undefined> {
  const { services, agent } = run.owner;
  const { js, store, runtime } = services;
  const letter = await services.retryUntilDecided(() => js.last(store.dead, subjectOf(run)));
  if (!letter || Buffer.compare(letter.data, run.delivered.data) !== 0) return undefined;
  const { reason: code, message } = await inWords(runtime.personalKeys, agent, summarize(letter));
  return { error: fromWireError({ code, message }), final: true };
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

function subjectOf({ owner, address: { agent, capability, id } }: EndingRun): string {
  return owner.services.runtime.subjects.dead(agent, capability, id);
}
