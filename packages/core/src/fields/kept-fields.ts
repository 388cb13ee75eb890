// Keeps the fields of a stored value that a newer version of its schema has written.
import type { z } from "zod";
import { isObject } from "../base/objects.ts";
import { mapParts, unknownFields, type FieldPath } from "../contracts/schema-fields.ts";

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
  // A transform may have moved the objects inside its value, so their places no longer name them.
  mapParts(schema, parsed.data, "output", (part, forms, path) => {
    if (!forms.some(rewrites)) return part;
    const outer = placeOf(path);
    for (const place of taken.keys())
      if (place !== outer && place.startsWith(outer)) taken.delete(place);
    return part;
  });
  const data = mapParts(schema, parsed.data, "output", (part, forms, path) => {
    const fields = taken.get(placeOf(path));
    const hasObjectForm = forms.some(({ _zod }) => _zod.def.type === "object");
    return fields && hasObjectForm ? { ...(part as Fields), ...fields } : part;
  });
  return { success: true, data };
}

function rewrites({ _zod: { def } }: z.core.$ZodType): boolean {
  return (
    def.type === "pipe" || (def.checks ?? []).some(({ _zod }) => _zod.def.check === "overwrite")
  );
}

function placeOf(path: FieldPath): string {
  return path.map((key) => `${String(key)}\0`).join("");
}

/**
 * Adds to `next` the top-level fields of `stored` that the schema does not know, if both are the
 * same option of a union. An inner object gets none: its place does not say which object it is.
 */
export function withUnknownFields(schema: z.ZodType, stored: unknown, next: unknown): unknown {
  if (!isObject(next) || formOf(schema, stored) !== formOf(schema, next)) return next;
  const names = unknownFields(schema, stored).flatMap((path) => (path.length === 1 ? path : []));
  if (names.length === 0) return next;
  const kept = Object.entries(stored as Fields).filter(([name]) => names.includes(name));
  return { ...Object.fromEntries(kept), ...next };
}

function formOf(schema: z.ZodType, value: unknown): unknown {
  let found: unknown;
  mapParts(schema, value, "input", (part, [form], path) => {
    if (path.length === 0) found = form;
    return part;
  });
  return found;
}
