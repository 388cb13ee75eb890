import { MeshError, unknownFields, type FieldPath } from "@plexus/core";
import type { Plan } from "../model/plan.ts";

/** The maximum number of unknown fields that an error or warning names. */
const NAMED = 10;

/** The fields of an input that the graph would drop, as `order.lines.*.note`. */
export function droppedOfInput(plan: Plan, input: unknown): string[] {
  return plan.input ? namesOf(unknownFields(plan.input, input)) : droppedOfUpdate(plan, input);
}

/** The fields of an update that the graph would drop. Includes unknown channels, although those are always refused. */
export function droppedOfUpdate({ channels }: Plan, update: unknown): string[] {
  if (typeof update !== "object" || update === null) return [];
  const paths = Object.entries(update).flatMap(([key, value]) => {
    const schema = channels.get(key)?.schema;
    if (schema === undefined) return value === undefined ? [] : [[key]];
    return unknownFields(schema, value).map((path) => path.toSpliced(0, 0, key));
  });
  return namesOf(paths);
}

/**
 * Throws `INVALID_INPUT` if the host would drop a field that the caller's graph version knows. Returns a warning for other fields.
 * @param strays the fields that the caller's version does not know either, or undefined if the caller does not have the graph
 */
export function checkDroppedFields(
  { name, version }: Plan,
  dropped: readonly string[],
  strays: readonly string[] | undefined,
): string | undefined {
  if (dropped.length === 0) return undefined;
  const isStray = (field: string): boolean =>
    strays?.some((one) => field === one || field.startsWith(`${one}.`)) ?? true;
  const fields = dropped.filter((field) => !isStray(field));
  if (fields.length === 0) {
    return `graph ${name} ${version} does not know the field ${listed(dropped)}, and ignores it`;
  }
  throw new MeshError(
    "INVALID_INPUT",
    `The host of this thread has version ${version} of graph ${name}, which does not know the field ${listed(fields)}. Nothing was done. Deploy the hosts before their callers send a new field.`,
    { details: { fields: fields.slice(0, NAMED), version } },
  );
}

function namesOf(paths: readonly FieldPath[]): string[] {
  const names = paths.map((path) => path.map((key) => (typeof key === "string" ? key : "*")));
  return [...new Set(names.map((path) => path.join(".")))];
}

function listed(fields: readonly string[]): string {
  const more = fields.length > NAMED ? ` and ${fields.length - NAMED} more` : "";
  return fields.slice(0, NAMED).join(", ") + more;
}
