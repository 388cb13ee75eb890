// Keeps the fields of a stored value that a newer version of its schema has written.
import type { z } from "zod";
import { isObject } from "../base/objects.ts";
import { mapParts, unknownFields, type FieldPath } from "./schema-fields.ts";

type Fields = Record<string, unknown>;

/** Parses a value, but passes through the fields listed in `names` where the schema does not know them. */
export function parseKeeping(
  schema: z.ZodType,
  update: unknown,
  names: readonly string[],
): z.ZodSafeParseResult<unknown> {
  const kept = unknownFields(schema, update).filter((path) => names.includes(String(path.at(-1))));
  if (kept.length === 0) return schema.safeParse(update);
  const byPlace = Map.groupBy(kept, (path) => placeOf(path.slice(0, -1)));
  const taken = new Map<string, Fields>();
  const known = mapParts(schema, update, "input", (part, _, path) => {
    const keys = byPlace.get(placeOf(path))?.map((one) => one.at(-1));
    if (keys === undefined) return part;
    const entries = Object.entries(part as Fields);
    taken.set(placeOf(path), Object.fromEntries(entries.filter(([key]) => keys.includes(key))));
    return Object.fromEntries(entries.filter(([key]) => !keys.includes(key)));
  });
  const parsed = schema.safeParse(known);
  if (!parsed.success) return parsed;
  const data = mapParts(schema, parsed.data, "output", (part, forms, path) => {
    const fields = taken.get(placeOf(path));
    const hasObjectForm = forms.some(({ _zod }) => _zod.def.type === "object");
    return fields && hasObjectForm ? { ...(part as Fields), ...fields } : part;
  });
  return { success: true, data };
}

function placeOf(path: FieldPath): string {
  return path.map((key) => `${String(key)}\0`).join("");
}

/**
 * Adds to `next` the fields of `stored` that the schema does not know, in each object that is still
 * there and is the same option of its union. Items of arrays are left alone, as they may have moved.
 */
export function withUnknownFields(schema: z.ZodType, stored: unknown, next: unknown): unknown {
  const unknown = unknownFields(schema, stored).filter((path) => path.every(isName));
  const byPlace = Map.groupBy(unknown, (path) => placeOf(path.slice(0, -1)));
  const found = new Map<string, { readonly form: unknown; readonly fields: Fields }>();
  mapParts(schema, stored, "input", (part, [form], path) => {
    const keys = byPlace.get(placeOf(path))?.map((one) => one.at(-1) as string);
    const entries = keys?.map((key) => [key, (part as Fields)[key]] as const);
    if (entries) found.set(placeOf(path), { form, fields: Object.fromEntries(entries) });
    return part;
  });
  return mapParts(schema, next, "input", (part, [form], path) => {
    const before = found.get(placeOf(path));
    if (before?.form !== form || !isObject(part)) return part;
    return { ...before!.fields, ...part };
  });
}

function isName(key: unknown): boolean {
  return typeof key === "string";
}
