import { Part } from "@a2a-js/sdk";
import { ContentTypeNotSupportedError, RequestMalformedError } from "@a2a-js/sdk/errors";
import { parseAnswer } from "@plexus/core";

interface Schema {
  readonly type?: unknown;
  readonly anyOf?: readonly Schema[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
}

/** A string as text, any other JSON as data. */
export function partOf(value: unknown): Part {
  if (typeof value === "string") return Part.fromJSON({ text: value });
  // ProtoJSON reads data that are null as no content at all.
  const content = value === null ? { text: "null" } : { data: value };
  return Part.fromJSON({ ...content, mediaType: "application/json" });
}

/** What the parts of a message mean to a JSON Schema: their data, or else their text. */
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

function fromText(text: string, schema: Schema): unknown {
  if ([schema, ...(schema.anyOf ?? [])].some(({ type }) => type === "string")) return text;
  const { properties = {}, required = Object.keys(properties) } = schema;
  const field = required.length === 1 ? required[0]! : "";
  if (properties[field]?.type !== "string") return text === "" ? undefined : parseAnswer(text);
  return hasField(text, field) ? parseAnswer(text) : { [field]: text };
}

function hasField(text: string, field: string): boolean {
  try {
    return Object.hasOwn(JSON.parse(text) as object, field);
  } catch {
    return false;
  }
}
