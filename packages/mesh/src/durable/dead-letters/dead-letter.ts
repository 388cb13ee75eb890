import {
  DEFAULT_TENANT,
  MeshError,
  decodePayload,
  encodePayload,
  isTopicAgent,
  sharedForm,
  unescapeKey,
} from "@plexus/core";
import { editedTaskId, isEventTask } from "../../base/event-task-id.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import {
  ABOUT,
  HISTORY,
  MESSAGE,
  ORIGIN,
  REASON,
  KEPT_HEADERS,
  STACK,
  handlesOf,
  parseHistory,
  measuredDeadlineOf,
  taskFields,
  type FailedAttempt,
} from "../tasks/message.ts";
import { envelopeBytes, lastingLineage, readEnvelope } from "../../runtime/stored-envelope.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import { keyedId } from "../tasks/keyed-task.ts";
import { OWN_LANE } from "../tasks/placement.ts";
import { inWords, keyOf } from "../../runtime/encrypted-task.ts";
import type { NewBlob } from "../../data/blobs/blob.ts";
import { isReference } from "../../data/blobs/reference.ts";
import { priorityOf, addressOf } from "../../transport/tasks/task-lane.ts";
import { contentOf, inputOwner, taskWithInput } from "../tasks/large-values.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import type { TaskServices } from "../tasks/services.ts";
import { isEncrypted } from "../../base/personal-key.ts";

/** The headers of a dead letter. */
export const LETTER = [REASON, MESSAGE, HISTORY, STACK, ORIGIN, ...KEPT_HEADERS, ABOUT];

/** Work that has failed for good. */
export interface DeadLetter {
  readonly id: string;
  readonly agent: string;
  readonly capability: string;
  /** Present if the work is not a task or an event. It names the work, whose kind is in `capability`, such as `command` or `turn`. */
  readonly about?: string;
  /** The event that a listener's task handles. */
  readonly handles?: HandledEvent;
  /** The error code with which the task failed. */
  readonly reason: string;
  readonly message: string;
  /** The total number of attempts. */
  readonly attempts: number;
  /** When the task failed for good, in milliseconds since the epoch. */
  readonly at: number;
}

/** A dead letter with its input and its history of attempts. */
export interface DeadLetterReport extends DeadLetter {
  /** The last attempts, oldest first. */
  readonly history: readonly FailedAttempt[];
  /** The stack traces of the last failed attempt's error and its causes, as text for people to read. */
  readonly stack?: string;
  /** False if the task's message cannot be decoded. `input` and other fields from the message are then unknown. */
  readonly readable: boolean;
  readonly input?: unknown;
  readonly priority: string;
  readonly tenant: string;
  /** The client that submitted the task. */
  readonly client?: string;
  /** When the task was submitted, in milliseconds since the epoch. */
  readonly submittedAt?: number;
  /** The subject on which a retry will queue the task. */
  readonly subject: string;
  /** The task's message, exactly as it was queued, or the bytes of the event. */
  readonly data: Uint8Array;
  /** Present if a named subscription has given an event up. `input` is then the event's value. */
  readonly event?: DeadEvent;
}

/** The event that a dead letter of a named subscription holds. */
export interface DeadEvent {
  readonly topic: string;
  readonly subscription: string;
  /** The NATS subject on which the event is stored. */
  readonly subject: string;
  readonly sequence: number;
  readonly partition: number;
  /** When the topic stored the event, in milliseconds since the epoch. */
  readonly storedAt: number;
}

/** The input of the task that stands for an event in the dead letters. It is complete, because the topic may delete the event first. */
export interface EventLetter {
  readonly event: DeadEvent;
  readonly data: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
  /** The event's value, for people to read. Absent if the bytes cannot be decoded. */
  readonly decoded?: { readonly input: unknown };
  /** True if an operator has replaced `decoded`, which the handler then gets in place of the bytes. */
  readonly edited?: true;
}

/** Summarizes a stored dead letter from its subject and headers, without decoding its body. */
export function summarize(message: StoredMessage): DeadLetter {
  const [, , agent = "", capability = "", id = ""] = sharedForm(message.subject).split(".");
  const last = parseHistory(message.header(HISTORY)).at(-1);
  const about = ifReadable((): unknown => JSON.parse(message.header(ABOUT) ?? "null"));
  return {
    id,
    agent,
    capability,
    ...(typeof about === "string" && { about }),
    ...handlesOf(message),
    reason: message.header(REASON) ?? "",
    message: message.header(MESSAGE) ?? "",
    attempts: last?.attempt ?? 1,
    at: last?.at ?? message.storedAt,
  };
}

/** Builds the full report of a stored dead letter. */
export function describeLetter(message: StoredMessage): DeadLetterReport {
  const subject = originOf(message);
  const { priority, tenant } = addressOf(subject);
  const stack = ifReadable((): unknown => JSON.parse(message.header(STACK) ?? "null"));
  return {
    ...summarize(message),
    history: parseHistory(message.header(HISTORY)),
    ...(typeof stack === "string" && { stack }),
    subject,
    priority: priorityOf(priority),
    tenant: unescapeKey(tenant) ?? tenant,
    data: message.data,
    ...contents(message),
  };
}

/** Decrypts a dead letter's report and fetches its large input, where possible. */
export async function clearLetter(
  services: TaskServices,
  letter: DeadLetterReport,
): Promise<DeadLetterReport> {
  const keys = services.runtime.personalKeys;
  const { agent, data, stack } = letter;
  const { id = "", payload } = ifReadable(() => readEnvelope(data)) ?? {};
  if (payload === undefined || !(isEncrypted(payload) || isReference(payload))) return letter;
  const input = await contentOf(services, agent, inputOwner(id), payload).catch(() => undefined);
  return {
    ...(await inWords(keys, agent, letter)),
    history: await Promise.all(letter.history.map((attempt) => inWords(keys, agent, attempt))),
    ...(stack && { stack: (await inWords(keys, agent, { message: stack })).message }),
    ...(input && { readable: true, input: decodePayload(input) }),
  };
}

/** Shows the event that a named subscription's dead letter holds. Returns any other report unchanged. */
export function withEvent(letter: DeadLetterReport): DeadLetterReport {
  const { input, ...rest } = letter;
  if (!isTopicAgent(letter.agent) || !input) return letter;
  const { event, data, decoded } = input as EventLetter;
  return { ...rest, event, data, readable: decoded !== undefined, ...decoded };
}

/** Returns the subject for a retry: the task's original subject, but on the shared lane if the task was placed on an instance. */
export function originOf(message: StoredMessage): string {
  const parts = (message.header(ORIGIN) ?? "").split(".");
  const tenant = parts.length - 2;
  if (parts[tenant]?.startsWith(OWN_LANE)) parts[tenant] = DEFAULT_TENANT; // the instance may be gone, and its lane with it
  return parts.join(".");
}

function contents(
  message: StoredMessage,
): Pick<DeadLetterReport, "readable" | "input" | "client" | "submittedAt"> {
  const envelope = ifReadable(() => readEnvelope(message.data));
  if (envelope === undefined) return { readable: false };
  const { sender: client, sentAt } = envelope;
  const known = { client, submittedAt: Math.round(sentAt / 1_000) };
  const decoded = ifReadable(() => ({ input: envelope.value }));
  return { readable: decoded !== undefined, ...known, ...decoded };
}

/** Builds the message with which a dead letter is queued again. Drops an expired deadline, since a retry asks for the work anyway. */
export async function firstAttempt(
  letter: StoredMessage,
  { store }: TaskServices,
  retry?: string,
): Promise<Uint8Array> {
  const envelope = ifReadable(() => readEnvelope(letter.data));
  if (envelope === undefined) return letter.data; // requeue it unchanged: a newer release may be able to read it
  const late = (await measuredDeadlineOf(letter, store.clock)) <= nowMs();
  const deadline = late ? undefined : envelope.deadline;
  const lineage = lastingLineage(envelope, retry);
  return Uint8Array.from(envelopeBytes({ ...taskFields(envelope), deadline, lineage, seq: 1 }));
}

/** The id of the task that replaces a dead letter with another input. It is deterministic, so that repeating the retry is idempotent. */
export function successorId(letter: StoredMessage): string {
  const { id, agent, capability, at } = summarize(letter);
  return keyedId(agent, capability, `\n${id}\n${at}`);
}

/** Builds a new task that replaces a dead letter with another input. An encrypted task's successor uses the same personal key. */
export async function successorOf(
  services: TaskServices,
  letter: StoredMessage,
  again: Uint8Array,
  input: unknown,
): Promise<{ readonly id: string; readonly bytes: Uint8Array; readonly blob?: NewBlob }> {
  const keys = services.runtime.personalKeys;
  const { id: failed, agent, capability, about } = summarize(letter);
  if (about !== undefined)
    throw new MeshError(
      "INVALID_INPUT",
      `Dead letter ${failed} is a ${capability}, which cannot be retried with another input.`,
    );
  const task = readEnvelope(again);
  const key = isEncrypted(task.payload) ? await keyOf(keys, agent, task.payload) : undefined;
  const id = isEventTask(failed) ? editedTaskId(failed) : successorId(letter);
  const fields = { ...taskFields(task), id, parents: [failed], sentAt: nowUs(), seq: 1 };
  const kept = { lineage: task.lineage, contentType: undefined }; // the content type lists unknown fields of the old input
  const bytesOf = (payload: Uint8Array) =>
    Uint8Array.from(envelopeBytes({ ...fields, ...kept, payload }));
  if (isTopicAgent(agent)) {
    const old = decodePayload(await contentOf(services, agent, inputOwner(failed), task.payload));
    input = { ...(old as EventLetter), decoded: { input }, edited: true } satisfies EventLetter;
  }
  const next = { id, name: `${agent}.${capability}`, key };
  return { id, ...taskWithInput(services, next, encodePayload(input), bytesOf) };
}
