import { z } from "zod";
import { MeshError } from "../base/errors.ts";
import { warnOnce } from "../base/warn-once.ts";

interface JsonSchema {
  readonly properties?: object;
  readonly required?: readonly string[];
  readonly anyOf?: readonly JsonSchema[];
  readonly oneOf?: readonly JsonSchema[];
  readonly allOf?: readonly JsonSchema[];
}

/** How some JSON has reached a topic. */
interface Route {
  readonly topic: string;
  /** True if the content type says that the JSON is a CloudEvent. */
  readonly isDeclared: boolean;
  /** An event from NATS is stored as it came and unwrapped by each reader, so it stays whole for a schema that reads it so. */
  readonly isOnNats: boolean;
  /** The fields that the subject supplies. */
  readonly parameters: readonly string[];
  /** True if the topic's schema takes this JSON as an event. */
  readonly accepts: (json: unknown) => boolean;
}

/** The optional attributes of CloudEvents 1.0, and those of its extension for tracing. */
const OPTIONAL = new Set([
  "subject",
  "time",
  "datacontenttype",
  "dataschema",
  "traceparent",
  "tracestate",
]);
const FOR_WHOLE = "To get every event whole, add specversion to the schema.";
const text = z.string().min(1);
const CloudEvent = z.object({
  specversion: z.literal("1.0"),
  id: text,
  source: text,
  type: text,
  data: z.unknown().optional(),
  data_base64: z.null("send the event's value as JSON in data").optional(),
});

/** Checks a CloudEvent 1.0 in its JSON format. Throws `INVALID_INPUT`. */
export function parseCloudEvent(json: unknown): { id: string; source: string; data?: unknown } {
  const { data, error } = CloudEvent.safeParse(json);
  if (data) return data;
  const { path, message } = error.issues[0]!;
  throw new MeshError("INVALID_INPUT", `${["CloudEvent", ...path].join(".")}: ${message}.`);
}

/** True for the content type of one CloudEvent in structured mode. */
export function isCloudEventType(contentType = ""): boolean {
  return /^application\/cloudevents(?!-batch)/i.test(contentType);
}

/** True for a valid CloudEvent with data. A file has no content type that could say so. */
export function isCloudEvent(json: unknown): boolean {
  return has(json, "specversion") && has(json, "data") && CloudEvent.safeParse(json).success;
}

/**
 * Returns the data of a CloudEvent, unless the schema describes the whole CloudEvent. Returns other
 * JSON unchanged. Throws `INVALID_INPUT`.
 */
export function unwrapCloudEvent(schema: JsonSchema, json: unknown, route: Route): unknown {
  const { topic, isDeclared, isOnNats, parameters, accepts } = route;
  if (!isDeclared && !isCloudEvent(json)) return json;
  const objects = objectsIn(schema);
  const fields = objects.flatMap(({ properties = {} }) => Object.keys(properties));
  if (fields.includes("specversion")) return json;
  const data = has(json, "data") ? json.data : undefined;
  const outer = objects.flatMap(({ required = [] }) => required).filter((one) => has(json, one));
  const onlyOuter = outer.filter((field) => !has(data, field));
  const namesData = fields.includes("data");
  const namesOnlyAttributes = fields.every(
    (field) => has(json, field) || OPTIONAL.has(field) || parameters.includes(field),
  );
  if (onlyOuter.includes("data")) return json;

  if (isDeclared) {
    if (!isOnNats) return parseCloudEvent(json).data;
    if (namesData && outer.length > 0 && accepts(json)) return json;
  } else {
    // The sender has called it plain JSON, so it stays whole for any schema that may want it so.
    if (fields.length === 0 || onlyOuter.length > 0) return json;
    if (namesData) return !has(data, "data") || accepts(json) ? json : data;
    if (outer.length > 0 && accepts(json)) {
      const arrives = namesOnlyAttributes ? "the whole event" : "the data";
      warnOnce(
        `Topic ${topic}: its schema may describe a CloudEvent or its data, and gets ${arrives}. ${FOR_WHOLE} For the data, send it alone or use the content type application/cloudevents+json.`,
      );
      if (namesOnlyAttributes) return json;
    }
  }

  // A schema of the data alone must refuse bad data, and not replace it by its defaults.
  const mayBeWhole = namesData || namesOnlyAttributes || onlyOuter.length > 0;
  const takesData = () => CloudEvent.safeParse(json).success && accepts(data);
  if (!mayBeWhole || takesData() || !accepts(json)) return parseCloudEvent(json).data;
  warnOnce(
    `Topic ${topic}: a CloudEvent arrives whole, because the schema refuses its data. One whose data fits would arrive as that data. ${FOR_WHOLE}`,
  );
  return json;
}

function objectsIn(schema: JsonSchema): JsonSchema[] {
  if (schema.properties) return [schema];
  return [schema.anyOf, schema.oneOf, schema.allOf].flatMap((parts = []) =>
    parts.flatMap(objectsIn),
  );
}

function has<K extends string>(json: unknown, field: K): json is Record<K, unknown> {
  return typeof json === "object" && json !== null && Object.hasOwn(json, field);
}
