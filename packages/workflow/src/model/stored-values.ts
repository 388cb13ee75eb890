import { isObject, mapParts, unknownFields, type FieldPath } from "@plexus/core";
import { z } from "zod";

/* Handles values stored under an earlier schema. They are never parsed again: that would apply transforms twice and drop fields. */

type Fields = Record<string, unknown>;

/** Fills in the schema's default for each field that the value lacks, at any depth. */
export function withDefaults(schema: z.ZodType, value: unknown): unknown {
  return mapParts(schema, value, "output", (part, forms) => {
    if (!isObject(part)) return part;
    const added: Fields = {};
    for (const { _zod } of forms) {
      if (_zod.def.type !== "object") continue;
      for (const [key, field] of Object.entries(_zod.def.shape)) {
        if (Object.hasOwn(part, key) && (part as Fields)[key] !== undefined) continue;
        const { data } = z.safeParse(field, undefined);
        if (data !== undefined) added[key] = data;
      }
    }
    return Object.keys(added).length === 0 ? part : { ...part, ...added };
  });
}

/**
 * Explains why a stored value does not match a schema, or returns undefined if it matches. Unknown fields are allowed.
 * @param isMade whether the part at a path is the output of this transform, so that the transform's input schema does not apply
 */
export function schemaMismatchOf(
  schema: z.ZodType,
  value: unknown,
  isMade: (transform: z.core.$ZodType, path: FieldPath) => boolean,
): string | undefined {
  const { error } = schema.safeParse(value);
  if (error === undefined) return undefined;
  const made: FieldPath[] = [];
  mapParts(schema, value, "output", (part, forms, path) => {
    if (forms.some((form) => form["_zod"].def.type === "pipe" && isMade(form, path))) {
      made.push(path);
    }
    return part;
  });
  const counts = (issue: z.core.$ZodIssue, around: FieldPath): boolean => {
    const path = [...around, ...issue.path];
    if (issue.code === "unrecognized_keys" || made.some((one) => isWithin(path, one))) return false;
    if (issue.code !== "invalid_union") return true;
    return issue.errors.every((option) => option.some((one) => counts(one, path)));
  };
  const issues = error.issues.filter((issue) => counts(issue, []));
  return issues.length === 0 ? undefined : z.prettifyError({ issues });
}

/** Parses an update, but passes through the fields listed in `names` where the schema does not know them. */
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
  return path.map(String).join("\0");
}

function isWithin(path: FieldPath, outer: FieldPath): boolean {
  return outer.every((key, index) => path[index] === key);
}
