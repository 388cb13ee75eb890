import { hash } from "node:crypto";
import {
  KINDS,
  MeshError,
  hexToUlid,
  readFrame,
  unescapeKey,
  type Envelope,
  type Topic,
} from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { jsonEnvelope } from "./json-event.ts";

/** An event as its stream returns it: a `Delivery` or a `StoredMessage`. */
type Stored = Omit<StoredMessage, "time">;

/** True for the empty message that a broker adds when the last message of a subject expires. */
export function isExpiryMarker(message: Pick<Stored, "data" | "header">): boolean {
  return message.data.length === 0 && Boolean(message.header("Nats-Marker-Reason"));
}

/** The id of a plain JSON event that was published without one. */
export function generatedId(
  { name }: Topic,
  { sequence, storedAt }: Pick<Stored, "sequence" | "storedAt">,
): string {
  return hexToUlid(storedAt.toString(16).padStart(12, "0") + hash("sha256", `${name} ${sequence}`));
}

/** The envelope of a stored event. Its value is not validated yet. Throws `BAD_MESSAGE`. */
export function readStored(topic: Topic, message: Stored): Envelope {
  const { data, storedAt } = message;
  if (topic.subject !== undefined)
    return jsonEnvelope(topic, message, generatedId(topic, message), storedAt * 1_000);
  const envelopes: Envelope[] = [];
  readFrame(data, (envelope) => envelopes.push(envelope));
  const [envelope] = envelopes;
  if (envelopes.length > 1) {
    const why = "a publisher whose contract is not durable has sent a frame of several events.";
    throw new MeshError("BAD_MESSAGE", `Not an event of a durable topic: ${why}`);
  }
  if (envelope?.kind === KINDS.event) return envelope;
  throw new MeshError("BAD_MESSAGE", "Not an event.");
}

/**
 * The key within which a stored event keeps its order: the `key` that it was published with, else the contract's, else the values of the
 * parameters, else its partition. Throws `INVALID_INPUT`, or whatever the contract's `key` throws.
 * @param value the envelope's value, which is the schema's input
 * @param envelope saves reading the message again
 */
export function keyOfEvent(
  topic: Topic,
  message: Stored,
  value: unknown,
  envelope: Envelope = readStored(topic, message),
): string {
  const given = envelope.recipient;
  if (given !== undefined) return given;
  if (topic.key) {
    const key: unknown = topic.key(value as never);
    if (typeof key === "string") return key;
    throw new MeshError("INVALID_INPUT", `Topic ${topic.name}: an event's key must be a string.`);
  }
  if (topic.parameters.length === 0) return eventSubject(topic, message.subject);
  return topic.parameters.map((name) => (value as Record<string, string>)[name]).join("/");
}

/** The key of an event that has none from its publisher or from a function. */
export function keyInSubject(topic: Topic, stored: string): string {
  const subject = eventSubject(topic, stored);
  return topic.parameters.length === 0 ? subject : valuesInSubject(topic, subject).join("/");
}

/** The values of a topic's parameters in a subject as its handler sees it. */
export function valuesInSubject(topic: Topic, subject: string): string[] {
  const [parts, tokens] = [(topic.subject ?? topic.name).split("."), subject.split(".")];
  const values = topic.parameters.map((name) => tokens[parts.indexOf(`{${name}}`)] ?? "");
  return values.map((token) => unescapeKey(token) ?? token);
}

/** The subject of an event as its handler sees it: without `<mesh>.evt.`. */
export function eventSubject(topic: Topic, subject: string): string {
  if (topic.subject !== undefined) return subject;
  return subject.slice(subject.indexOf(".") + ".evt.".length);
}
