import {
  parseKeeping,
  unknownFields,
  warnOnce,
  withUnknownFields,
  fieldName,
  type FieldPath,
  type State,
} from "@plexus/core";
import { fieldNames } from "../../base/dropped-fields.ts";
import type { StateParts } from "./parts.ts";

const HINT = "Copy an inner object with { ...object } to keep such fields.";

/**
 * Applies the function of an `update`, and keeps the fields that this process's schema does not
 * know, or warns that they are lost. The function gets them too, so that they move with their
 * objects.
 * @param stored the value as it was written, of which `parsed` is the schema's output
 */
export function applyUpdate(
  { name, schema }: State,
  parts: StateParts,
  { stored, parsed }: { readonly stored: unknown; readonly parsed: unknown },
  change: (value: unknown) => unknown,
): unknown {
  const unknown = unknownFields(schema, stored);
  if (unknown.length === 0) return change(parsed);
  const names = [...new Set(unknown.map((path) => String(path.at(-1))))];
  const changed = change(parseKeeping(schema, stored, names).data);
  const next = withUnknownFields(schema, stored, changed);
  const kept = unknownFields(schema, next);
  if (kept.length >= unknown.length) return next;
  const left = new Set(kept.map(fieldName));
  const lost = unknown.filter((path) => !left.has(fieldName(path)) && isErased(path, stored, next));
  if (lost.length > 0) {
    const text = `State ${name}: an update erases the field ${fieldNames(lost)}, which the schema of this process does not know. ${HINT}`;
    warnOnce({ owner: parts, warn: (line) => parts.log.warn({ state: name }, line) }, text);
  }
  return next;
}

/** False if the update has removed what held the field, so that the field is rightly gone. */
function isErased(path: FieldPath, stored: unknown, next: unknown): boolean {
  for (const key of path.slice(0, -1)) {
    if (Array.isArray(stored) && Array.isArray(next) && next.length < stored.length) return false;
    [stored, next] = [partOf(stored, key), partOf(next, key)];
  }
  return typeof next === "object" && next !== null;
}

function partOf(value: unknown, key: unknown): unknown {
  return value instanceof Map ? value.get(key) : Reflect.get(Object(value), key as PropertyKey);
}
