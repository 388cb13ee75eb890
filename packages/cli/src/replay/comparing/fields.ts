import { canonicalJson, isObject } from "@plexus/core";

/** A field in which JSON values differ, with its values on both sides. All items of a list share one path, such as `items[].price`. */
export interface FieldChange {
  readonly path: string;
  readonly values: readonly unknown[];
}

/** Compares two sets of JSON values field by field. A field that is empty or missing on one side gets a path of its own. */
export function changedFields(one: readonly unknown[], other: readonly unknown[]): FieldChange[] {
  if (unordered(one) === unordered(other)) return [];
  const [before, after] = [one.map((json) => fieldsOf(json)), other.map((json) => fieldsOf(json))];
  const paths = new Set([...before, ...after].flatMap((fields) => Array.from(fields.keys())));
  const changes = [...paths].flatMap((path): FieldChange[] => {
    const valuesIn = (fields: Map<string, unknown[]>) => fields.get(path) ?? [];
    const [old, now] = [before.map(valuesIn), after.map(valuesIn)];
    if (unordered(old) === unordered(now)) return [];
    const more = now.flat().length - old.flat().length;
    if (more === 0) return [{ path, values: [...old, ...now].flat() }];
    return [{ path: `${path} (${more > 0 ? "added" : "missing"})`, values: [] }];
  });
  // Equal fields can still be grouped differently.
  return changes.length > 0 ? changes : [{ path: "", values: [] }];
}

function unordered(values: readonly unknown[]): string {
  return values
    .map((one) => canonicalJson(one))
    .toSorted()
    .join();
}

function fieldsOf(
  json: unknown,
  path = "",
  fields = new Map<string, unknown[]>(),
): Map<string, unknown[]> {
  if (Array.isArray(json)) for (const item of json) fieldsOf(item, `${path}[]`, fields);
  else if (isObject(json))
    for (const [key, value] of Object.entries(json)) fieldsOf(value, `${path}.${key}`, fields);
  else if (json !== null && json !== "") {
    if (!fields.has(path)) fields.set(path, []);
    fields.get(path)!.push(json);
  }
  return fields;
}
