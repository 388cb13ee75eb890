import {
  KINDS,
  MeshError,
  decodePayload,
  encodePayload,
  fromJson,
  isDeeperJson,
  outsideToken,
  packLineage,
  quote,
  readLineage,
  toJson,
  toJsonSchema,
  tooDeep,
  ulidToTraceparent,
  unescapeKey,
  validate,
  type Envelope,
  type EnvelopeFields,
  type Heritage,
  type Topic,
} from "@plexus/core";
import { outsideSchema } from "../../base/schema-issues.ts";
import { fromOutside } from "../../base/traceparent.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";

type JsonSchema = { properties?: Record<string, { type?: string }> };

const KEY = "Plexus-Key";
const LINEAGE = "Plexus-Lineage";
const COUNTER = /^_INBOX.*\.tally$/;
const UTF8 = new TextDecoder("utf-8", { fatal: true });
const schemas = new WeakMap<Topic, JsonSchema>();

/** An event of a JSON topic as a NATS message. Throws `INVALID_INPUT` if readers would refuse it, as they would a NaN that became null. */
export function jsonMessage(topic: Topic, subject: string, fields: EnvelopeFields): Outgoing {
  const { id, payload, trace, recipient: key, lineage = 0 } = fields;
  const text = JSON.stringify(toJson(decodePayload(payload)) ?? null);
  const read = validate(topic.schema, valueOf(topic, subject, text));
  if (!read.success) throw outsideSchema(`Topic ${topic.name}, as JSON`, read.error);
  const headers = {
    traceparent: trace ?? ulidToTraceparent(id),
    [LINEAGE]:
      typeof lineage === "number"
        ? String(lineage)
        : Buffer.from(onlyLimits(lineage)).toString("base64"),
    ...(key !== undefined && { [KEY]: Buffer.from(key).toString("base64") }),
  };
  return { subject, data: Buffer.from(text), headers };
}

/** Makes an envelope, which has no principal, for a message of a JSON topic. Its value is not validated yet. Throws `BAD_MESSAGE`. */
export function jsonEnvelope(
  topic: Topic,
  message: Pick<StoredMessage, "subject" | "data" | "header">,
  id: string,
  sentAt: number,
): Envelope {
  const [key, lineage, parent] = [KEY, LINEAGE, "traceparent"].map((one) => message.header(one));
  const trace = fromOutside(parent);
  try {
    const bytes = envelopeBytes({
      kind: KINDS.event,
      id,
      sender: "outside",
      recipient: key ? Buffer.from(key, "base64").toString() : undefined,
      name: topic.name,
      sentAt,
      trace: trace && lineage ? parent : trace, // a process of the mesh has already set the mesh's own flags
      lineage: lineage ? heritageIn(lineage) : undefined,
      payload: encodePayload(valueOf(topic, message.subject, UTF8.decode(message.data))),
    });
    return readEnvelope(bytes);
  } catch (cause) {
    const text = `Not a JSON event of topic ${topic.name}: ${(cause as Error).message}`;
    throw new MeshError("BAD_MESSAGE", text, { cause });
  }
}

/** Converts JSON to the input of a topic's schema, with its dates, bigints and bytes. */
export function eventFromJson(topic: Topic, json: unknown): unknown {
  return fromJson(schemaOf(topic), json);
}

function schemaOf(topic: Topic): JsonSchema {
  let schema = schemas.get(topic);
  if (!schema) schemas.set(topic, (schema = toJsonSchema(topic.schema, "input")));
  return schema;
}

function valueOf(topic: Topic, subject: string, text: string): unknown {
  if (isDeeperJson(text)) throw tooDeep("The event");
  const json: unknown = /\d{16}/.test(text) ? JSON.parse(text, keepDigits) : JSON.parse(text);
  if (typeof json === "object" && json !== null)
    takeParameters(topic, subject, json as Record<string, unknown>);
  return eventFromJson(topic, json);
}

/** Keeps an integer that a number may round as its digits. It then fits a bigint or a string, and does no harm in an unknown field. */
function keepDigits(
  _key: string,
  value: unknown,
  { source = "" }: { source?: string } = {},
): unknown {
  return !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? source : value;
}

/** Adds the parameters that only the subject has. The others must agree with the subject, on which `where` and permissions rely. */
function takeParameters(topic: Topic, subject: string, json: Record<string, unknown>): void {
  const [parts, tokens] = [topic.subject!.split("."), subject.split(".")];
  for (const name of topic.parameters) {
    const token = tokens[parts.indexOf(`{${name}}`)]!;
    const field = json[name] as string | number | undefined;
    if (field === undefined) {
      const type = schemaOf(topic).properties?.[name]?.type;
      const isNumber = (type === "number" || type === "integer") && String(Number(token)) === token;
      json[name] = isNumber ? Number(token) : (unescapeKey(token) ?? token);
    } else if (String(field) !== token && outsideToken(String(field)) !== token) {
      const text = `Its ${name} is ${quote(field)}, but its subject has ${quote(token)}.`;
      throw new MeshError("INVALID_INPUT", text);
    }
  }
}

function heritageIn(header: string): Heritage {
  return /^\d{1,9}$/.test(header) ? Number(header) : onlyLimits(Buffer.from(header, "base64"));
}

/** Headers are not signed, so they may only restrict a handler: they can name no tenant, and no subject but that of a budget's counter. */
function onlyLimits(packed: Uint8Array): Uint8Array {
  const { hops, trail, limits, rounds = 0 } = readLineage(packed);
  const accounts = (limits?.accounts ?? []).map((one) =>
    COUNTER.test(one.counter ?? "") ? one : Object.assign(one, { counter: undefined }),
  );
  return packLineage({ hops, trail, rounds, limits: limits && { ...limits, accounts } });
}
