import { isPlainObject } from "@plexus/core";

type Json = Record<string, unknown>;

/** Defaults that are nested deeper than this are left to the server. */
const MAX_DEPTH = 32;

/**
 * Fills in a value's missing fields, at any depth, from the defaults of a remote JSON Schema. Many servers list a field with a default as
 * required, or do not apply the default themselves. An `anyOf` is followed only if it has a single branch besides `null`.
 */
export function withDefaults(input: unknown, root: Json): unknown {
  function fill(value: unknown, given: readonly unknown[], depth: number): unknown {
    if (depth > MAX_DEPTH || !(Array.isArray(value) || isPlainObject(value))) return value;
    const schemas = expanded(given, root);
    if (schemas.length === 0) return value;
    if (Array.isArray(value)) {
      const items = schemas.flatMap((one) => (one["prefixItems"] ? [] : [one["items"]]));
      return value.map((one) => fill(one, items, depth + 1));
    }
    const required = new Set(schemas.flatMap((one) => one["required"]));
    const fields = Map.groupBy(
      schemas.flatMap(({ properties }) =>
        isPlainObject(properties) ? Object.entries(properties) : [],
      ),
      ([name]) => name,
    );
    const filled = new Map(Object.entries(value));
    for (const [name, entries] of fields) {
      const ofField = entries.map(([, one]) => one);
      if (filled.get(name) !== undefined) {
        filled.set(name, fill(filled.get(name), ofField, depth + 1));
        continue;
      }
      const usual = expanded(ofField, root).find((one) => "default" in one)?.["default"];
      // Schema generators write a null default for "no default", even where the type rejects null.
      if (usual !== undefined && (usual !== null || required.has(name))) filled.set(name, usual);
    }
    return Object.fromEntries(filled);
  }
  return fill(input, [root], 0);
}

/** The given schemas, plus all schemas that apply to the same value through `$ref`, `allOf` and a nullable `anyOf`. */
function expanded(schemas: readonly unknown[], root: Json): Json[] {
  const found = new Set(schemas.filter(isPlainObject));
  for (const { $ref, allOf, anyOf } of found) {
    const branches = [anyOf].flat().filter((one) => !isPlainObject(one) || one["type"] !== "null");
    const more = [referred($ref, root), allOf, branches.length === 1 ? branches : []].flat();
    for (const one of more.filter(isPlainObject)) found.add(one);
  }
  return [...found];
}

/** Resolves a `$ref` that points into the same schema. */
function referred(reference: unknown, root: Json): unknown {
  if (typeof reference !== "string" || !/^#(?:\/|$)/.test(reference)) return undefined;
  let at: unknown = root;
  for (const step of reference.split("/").slice(1)) {
    const key = step.replaceAll("~1", "/").replaceAll("~0", "~");
    at = typeof at === "object" && at && Object.hasOwn(at, key) ? (at as Json)[key] : undefined;
  }
  return at;
}
