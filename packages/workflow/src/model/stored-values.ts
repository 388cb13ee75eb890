import { isObject, mapParts, type FieldPath } from "@plexus/core";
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

function isWithin(path: FieldPath, outer: FieldPath): boolean {
  return outer.every((key, index) => path[index] === key);
}
