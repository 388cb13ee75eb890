// A host may drop the input fields that the submitter's own contract does not know, but no other field.
// The submitter lists those fields in a parameter of the envelope's content type, which needs no header and which earlier releases ignore.
import { hash } from "node:crypto";
import { unknownFields, type FieldPath } from "@plexus/core";
import type { z } from "zod";
import { fieldName } from "../../base/dropped-fields.ts";

const TYPE = "msgpack;strays=";
const MAX_UNKNOWN_FIELDS = 100;

/** Returns a task's content type, which lists the input's unknown fields. Undefined if the submitter cannot list them. */
export function typeWithUnknownFields(schema: z.ZodType, input: unknown): string | undefined {
  if (typeof input !== "object" || input === null) return undefined;
  if (["unknown", "any"].includes(schema.def.type)) return undefined;
  const marks = new Set(unknownFields(schema, input).map(markOf));
  return marks.size > MAX_UNKNOWN_FIELDS ? undefined : TYPE + [...marks].join(",");
}

/** Returns a test for whether the submitter's contract knows a field. Undefined if the submitter sent no list of unknown fields. */
export function knownToSubmitter(
  type: string | undefined,
): ((field: FieldPath) => boolean) | undefined {
  if (!type?.startsWith(TYPE)) return undefined;
  const marks = type.slice(TYPE.length).split(",");
  return (field) => !marks.includes(markOf(field));
}

/** Hashes a field name, to keep the list short and to avoid plaintext names beside an encrypted input. */
function markOf(field: FieldPath): string {
  return hash("sha256", fieldName(field), "base64url").slice(0, 8);
}
