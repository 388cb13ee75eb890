import {
  KINDS,
  LongInteger,
  MeshError,
  NO_PARAMETER,
  decodePayload,
  encodePayload,
  fromEventJson,
  isCloudEventType,
  isDeeperJson,
  isPlainObject,
  outsideToken,
  packLineage,
  parseLongJson,
  quote,
  readLineage,
  toJson,
  toJsonSchema,
  tooDeep,
  ulidToTraceparent,
  unescapeKey,
  unwrapCloudEvent,
  validate,
  type Envelope,
  type EnvelopeFields,
  type Heritage,
  type Topic,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { outsideSchema } from "../../base/schema-issues.ts";
import { fromOutside } from "../../base/traceparent.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";

type JsonSchema = { properties?: Record<string, { type?: string }> };

/** The metadata that a route has beside an event's JSON. */
interface Route {
  /** True if the content type is that of a structured CloudEvent. */
  readonly isCloudEvent?: boolean;
  /** The NATS subject, which has the topic's parameters. */
  readonly subject?: string;
  /** True if the broker has made the subject from an MQTT topic. */
  readonly isMqtt?: boolean;
}

const KEY = "Plexus-Key";
const LINEAGE = "Plexus-Lineage";
const COUNTER = /^_INBOX.*\.tally$/;
const UTF8 = new TextDecoder("utf-8", { fatal: true });
const schemas = new WeakMap<Topic, JsonSchema>();

/** An event of a JSON topic as a NATS message. Throws `INVALID_INPUT` if readers would refuse it, as they would a NaN that became null. */
export function jsonMessage(topic: Topic, subject: string, fields: EnvelopeFields): Outgoing {
  const { id, payload, trace, recipient: key, lineage = 0 } = fields;
  const text = JSON.stringify(toJson(decodePayload(payload)) ?? null);
  const read = validate(topic.schema, valueOf(topic, text, { subject }));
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
  const [key, lineage] = [message.header(KEY), message.header(LINEAGE)];
  const parent = message.header("traceparent", "insensitive");
  const route = {
    isCloudEvent: isCloudEventType(message.header("content-type", "insensitive")),
    subject: message.subject,
    isMqtt: Boolean(message.header("Nmqtt-Pub")),
  };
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
      payload: encodePayload(valueOf(topic, UTF8.decode(message.data), route)),
    });
    return readEnvelope(bytes);
  } catch (cause) {
    const text = `Not a JSON event of topic ${topic.name}: ${(cause as Error).message}`;
    throw new MeshError("BAD_MESSAGE", text, { cause });
  }
}

/**
 * Converts an event from NATS, HTTP or a file to the input of its topic's schema, with its dates,
 * bigints and bytes. `json` comes from `parseLongJson`. Throws `INVALID_INPUT`.
 */
export function eventFromJson(topic: Topic, json: unknown, route: Route = {}): unknown {
  const isOnNats = route.subject !== undefined;
  const data = unwrapCloudEvent(schemaOf(topic), json, {
    topic: topic.name,
    isDeclared: route.isCloudEvent === true,
    isOnNats,
    parameters: isOnNats ? topic.parameters : [],
    accepts(part) {
      const copy = isPlainObject(part) ? { ...part } : part; // it gets the subject's parameters
      return ifReadable(() => validate(topic.schema, inputOf(topic, copy, route)).success) === true;
    },
  });
  return inputOf(topic, data, route);
}

function inputOf(topic: Topic, data: unknown, route: Route): unknown {
  if (typeof data === "object" && data !== null)
    takeParameters(topic, route, data as Record<string, unknown>);
  const tooLong = new Set<unknown>();
  const value = fromEventJson(schemaOf(topic), data, (digits) => tooLong.add(digits));
  if (tooLong.size === 0) return value;
  // The schema would call these digits a string, unless it coerces them.
  const { error } = topic.schema.safeParse(value, { reportInput: true });
  const issue = error?.issues.find(({ input }) => tooLong.has(input));
  if (issue === undefined) return value;
  const text = `A number would round ${quote(issue.input)}. Declare ${issue.path.join(".") || "the event"} as z.bigint() or z.string().`;
  throw new MeshError("INVALID_INPUT", text);
}

function schemaOf(topic: Topic): JsonSchema {
  let schema = schemas.get(topic);
  if (!schema) schemas.set(topic, (schema = toJsonSchema(topic.schema, "input")));
  return schema;
}

function valueOf(topic: Topic, text: string, route: Route): unknown {
  if (isDeeperJson(text)) throw tooDeep("The event");
  return eventFromJson(topic, parseLongJson(text), route);
}

/** Adds the parameters that only the subject has. The others must agree with the subject, on which `where` and permissions rely. */
function takeParameters(
  topic: Topic,
  { subject, isMqtt }: Route,
  json: Record<string, unknown>,
): void {
  if (subject === undefined) return;
  const [parts, tokens] = [topic.subject!.split("."), subject.split(".")];
  for (const name of topic.parameters) {
    const token = tokens[parts.indexOf(`{${name}}`)]!;
    const given = json[name] as string | number | LongInteger | undefined;
    const field = given instanceof LongInteger ? given.digits : given;
    if (token === NO_PARAMETER && typeof field !== "string" && typeof field !== "number") continue;
    if (field === undefined) {
      const text = unescapeKey(token) ?? (isMqtt ? mqttLevel(token) : token);
      const type = schemaOf(topic).properties?.[name]?.type;
      const isNumber = (type === "number" || type === "integer") && String(Number(text)) === text;
      json[name] = isNumber ? Number(text) : text;
    } else if (!standsFor(token, String(field))) {
      const text = `Its ${name} is ${quote(field)}, but its subject has ${quote(token)}.`;
      throw new MeshError("INVALID_INPUT", text);
    }
  }
}

function standsFor(token: string, value: string): boolean {
  return token === value || token === outsideToken(value) || mqttLevel(token) === value;
}

/** The level of an MQTT topic. nats-server writes its dots as `//`, and an empty level as `/`. */
function mqttLevel(token: string): string {
  return token === "/" ? "" : token.replaceAll("//", ".");
}

function heritageIn(header: string): Heritage {
  return /^\d{1,9}$/.test(header) ? Number(header) : onlyLimits(Buffer.from(header, "base64"));
}

/** Headers are not signed, so they may only restrict a handler: they can name no tenant, and no subject but that of a budget's counter. */
function onlyLimits(packed: Uint8Array): Uint8Array {
  const { hops, trail, limits, rounds = 0, cascade, loop } = readLineage(packed);
  const accounts = (limits?.accounts ?? []).map((one) =>
    (one.counter === undefined || COUNTER.test(one.counter)) && !one.repeat
      ? one
      : Object.assign(one, { counter: undefined, stored: undefined, repeat: undefined }),
  );
  const restricting = limits && { ...limits, accounts };
  return packLineage({ hops, trail, rounds, cascade, loop, limits: restricting });
}
