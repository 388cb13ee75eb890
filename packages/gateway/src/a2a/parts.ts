import { Part } from "@a2a-js/sdk";
import { ContentTypeNotSupportedError, RequestMalformedError } from "@a2a-js/sdk/errors";
import { parseAnswer, tryParseJson, type Attachment } from "@plexus/core";

interface Schema {
  readonly type?: unknown;
  readonly anyOf?: readonly Schema[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
}

const CONTEXT = "contextId";
/** Data longer than this are not repeated as text, because clients limit the size of an answer. */
const MAX_REPEATED = 262_144;

/** A string as text, any other JSON as data. */
export function partOf(value: unknown): Part {
  if (typeof value === "string") return Part.fromJSON({ text: value });
  // ProtoJSON reads data that are null as no content at all.
  const content = value === null ? { text: "null" } : { data: value };
  return Part.fromJSON({ ...content, mediaType: "application/json" });
}

/** Converts a result to parts. Data are followed by their JSON as text, since many clients read only text. */
export function partsOf(result: unknown): Part[] {
  const part = partOf(result);
  const text = part.content?.$case === "data" && JSON.stringify(result);
  return text && text.length <= MAX_REPEATED ? [part, partOf(text)] : [part];
}

/** Whether a capability's input schema has a plain string field `contextId`, which then receives the A2A message's context id. */
export function takesContext(schema: unknown): boolean {
  const field = (schema as Schema).properties?.[CONTEXT];
  return (
    field?.type === "string" && !["format", "pattern", "enum", "const"].some((key) => key in field)
  );
}

/** Builds the input of a capability that takes a `contextId`. A `contextId` in the message's data takes precedence. */
export function inputWithContext(parts: readonly Part[], schema: unknown, id: string): unknown {
  const { properties: { [CONTEXT]: _, ...properties } = {}, required } = schema as Schema;
  const others = required?.filter((one) => one !== CONTEXT);
  const input = valueOf(parts, { properties, ...(others?.length && { required: others }) }) ?? {};
  return typeof input === "object" && !Array.isArray(input) ? { [CONTEXT]: id, ...input } : input;
}

/** Converts a message's parts to a value for a JSON Schema, from their data or else from their text. */
export function valueOf(parts: readonly Part[], schema: unknown): unknown {
  const texts: string[] = [];
  const data: unknown[] = [];
  for (const { content } of parts) {
    if (content?.$case === "text" && typeof content.value === "string") texts.push(content.value);
    else if (content?.$case === "data") data.push(content.value);
    else if (content?.$case === "raw" || content?.$case === "url") {
      throw new ContentTypeNotSupportedError(
        "This agent takes text and data. Put a file's address or bytes into the data.",
      );
    } else throw new RequestMalformedError('Each part needs "text" or "data".');
  }
  if (data.length > 1) throw new RequestMalformedError("A message may have one part with data.");
  return data.length === 1 ? data[0] : fromText(texts.join("\n"), schema as Schema);
}

/** Converts a message's parts to text and attachments for an assistant. Data become JSON text. */
export function contentIn(parts: readonly Part[]): { text: string; attachments: Attachment[] } {
  const texts: string[] = [];
  const attachments: Attachment[] = [];
  for (const { content, mediaType, filename } of parts) {
    const file = { mediaType, ...(filename && { name: filename }) };
    if (content?.$case === "text" && typeof content.value === "string") texts.push(content.value);
    else if (content?.$case === "data") texts.push(JSON.stringify(content.value));
    else if (content?.$case === "raw") attachments.push({ ...file, data: content.value });
    else if (content?.$case === "url") attachments.push({ ...file, url: content.value });
    else throw new RequestMalformedError('Each part needs "text", "data" or a file.');
  }
  return { text: texts.join("\n"), attachments };
}

function fromText(text: string, schema: Schema): unknown {
  if ([schema, ...(schema.anyOf ?? [])].some(({ type }) => type === "string")) return text;
  const { properties = {}, required = Object.keys(properties) } = schema;
  const field = required.length === 1 ? required[0]! : "";
  if (properties[field]?.type !== "string") return text === "" ? undefined : parseAnswer(text);
  return hasField(text, field) ? parseAnswer(text) : { [field]: text };
}

function hasField(text: string, field: string): boolean {
  return Object.hasOwn(tryParseJson(text) ?? {}, field);
}
