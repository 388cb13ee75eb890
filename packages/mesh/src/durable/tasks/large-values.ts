// Stores a task's large values as blobs, with references in their place. A reference is encrypted whenever the value would be.
import { MeshError, escapeKey } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { isEncrypted, type PersonalKey } from "../../base/personal-key.ts";
import { NewBlob, dropBlob, readBlob } from "../../data/blobs/blob.ts";
import { isReference } from "../../data/blobs/reference.ts";
import { clearBytes } from "../../runtime/encrypted-task.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { isLargeLane } from "../../transport/tasks/task-lane.ts";
import { HEADER_ROOM, ORIGIN } from "./message.ts";
import type { TaskServices } from "./services.ts";

/** Returns the owner name of a task's input blob. The blob is kept while the task is queued or is a dead letter. */
export function inputOwner(task: string): string {
  return `${task}.input`;
}

export function resultOwner(task: string): string {
  return `${task}.result`;
}

export function effectOwner(task: string, effect: string): string {
  return `${task}.effect.${escapeKey(effect)}`;
}

export function scheduleOwner(agent: string, schedule: string): string {
  return `${agent}.schedule.${schedule}`;
}

/**
 * Builds a task's message, with the input inline if it fits. Otherwise the message refers to a blob, which the caller must store.
 * @param bytesOf encodes the task's message with the given payload
 * @param most the largest message that the caller wants to queue
 */
export function taskWithInput(
  services: TaskServices,
  { id, name, key }: { id: string; name: string; key: PersonalKey | undefined },
  input: Uint8Array,
  bytesOf: (payload: Uint8Array) => Uint8Array,
  most = Infinity,
): { bytes: Uint8Array; blob?: NewBlob } {
  const limit = services.runtime.link.maxPayload - HEADER_ROOM;
  const whole = input.length <= limit ? bytesOf(key ? key.encrypt(input) : input) : undefined;
  if (whole && whole.length <= Math.min(limit, most)) return { bytes: whole };
  const blob = new NewBlob(services, inputOwner(id), input, `The input of ${name}`);
  const bytes = bytesOf(key ? key.encrypt(blob.reference) : blob.reference);
  if (bytes.length <= limit) return { bytes, blob };
  const text = `A task of ${name} has ${bytes.length} bytes without its input, more than the ${limit} that it may have at this broker. Raise max_payload.`;
  throw new MeshError("MESSAGE_TOO_LARGE", text);
}

/** Returns an error if hosts run, and none of them reads large values. */
export function noHostForLarge(
  { directory }: Runtime,
  agent: string,
  capability: string,
): MeshError | undefined {
  const hosts = directory.candidates(agent, capability);
  if (hosts.length === 0 || hosts.some(({ info }) => info.takesParts)) return undefined;
  const text = `A task of ${agent}.${capability} has a large value, which none of its hosts can read. It waits for one that can.`;
  return new MeshError("NO_AGENT", text);
}

/** The encoded value that a payload holds or refers to. Rejects like {@link clearBytes} and {@link readBlob}. */
export async function contentOf(
  services: TaskServices,
  agent: string,
  owner: string,
  payload: Uint8Array,
): Promise<Uint8Array> {
  const clear = await decrypted(services, agent, payload);
  return isReference(clear) ? readBlob(services, owner, clear) : clear;
}

/** Deletes the large input of a task that will never run again. Never rejects, because the sweeper deletes any leftovers. */
export async function dropInput(
  services: TaskServices,
  task: Pick<StoredMessage, "subject" | "data" | "header">,
): Promise<void> {
  const lane = task.header(ORIGIN) ?? task.header("Nats-Schedule-Target") ?? task.subject;
  if (isLargeLane(lane.split(".").at(-3) ?? "")) await dropInputOf(services, task.data);
}

async function dropInputOf(services: TaskServices, data: Uint8Array): Promise<void> {
  try {
    const { id, recipient = "", payload } = readEnvelope(data);
    const clear = await decrypted(services, recipient, payload);
    if (isReference(clear)) await dropBlob(services, inputOwner(id), clear);
  } catch {
    // The reference may be unreadable, for example if the person's key was forgotten.
  }
}

/** Deletes a duplicate submission's large input, unless the task already queued under the same key refers to the same blob. */
export async function dropInputUnless(
  services: TaskServices,
  queued: StoredMessage,
  data: Uint8Array,
): Promise<void> {
  const theirs = ifReadable(() => readEnvelope(queued.data).payload);
  if (theirs && Buffer.compare(theirs, readEnvelope(data).payload) !== 0)
    await dropInputOf(services, data);
}

function decrypted({ runtime }: TaskServices, agent: string, payload: Uint8Array) {
  return isEncrypted(payload) ? clearBytes(runtime.personalKeys, agent, payload) : payload;
}
