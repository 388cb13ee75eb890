// A host may drop the input fields that the sender's own contract does not know, but no other field.
// The sender lists those fields in a parameter of the envelope's content type, which needs no header.
import { hash } from "node:crypto";
import type { z } from "zod";
import { isSchema } from "../contracts/schema.ts";
import { unknownFields, type FieldPath } from "../contracts/schema-fields.ts";
import { undeclaredFields } from "../json/json-schema-fields.ts";

const TYPE = "msgpack;strays=";
const MAX_UNKNOWN_FIELDS = 100;

/**
 * Returns the content type of a call, command or task, which lists the input's unknown fields.
 * Undefined if the sender cannot list them.
 * @param schema the sender's zod schema of the input, or its JSON Schema
 */
export function typeWithUnknownFields(schema: unknown, input: unknown): string | undefined {
  if (typeof input !== "object" || input === null) return undefined;
  const zod: z.ZodType | undefined = isSchema(schema) ? schema : undefined;
  if (zod?.def.type === "unknown" || zod?.def.type === "any") return undefined;
  const unknown = zod ? unknownFields(zod, input) : undeclaredFields(schema, input);
  if (unknown.length === 0) return TYPE;
  const marks = new Set(unknown.map(markOf));
  return marks.size > MAX_UNKNOWN_FIELDS ? undefined : TYPE + [...marks].join(",");
}

/** Returns a test for whether the sender's contract knows a field. Undefined if it sent no list. */
export function knownToSender(
  type: string | undefined,
): ((field: FieldPath) => boolean) | undefined {
  if (!type?.startsWith(TYPE)) return undefined;
  const marks = type.slice(TYPE.length).split(",");
  return (field) => !marks.includes(markOf(field));
}

/** Formats a field path for people: `lines.*.note`. */
export function fieldName(field: FieldPath): string {
  return field.map((key) => (typeof key === "string" ? key : "*")).join(".");
}

/** Hashes a field name, to keep the list short and to avoid plaintext names beside an encrypted input. */
function markOf(field: FieldPath): string {
  return hash("sha256", fieldName(field), "base64url").slice(0, 8);
}
