import { JSON_FORM, isObject } from "@plexus/core";

export type Json = Record<string, unknown>;

const MAPS = new Set([
  "properties",
  "patternProperties",
  "dependentSchemas",
  "$defs",
  "definitions",
]);
const PARTS = new Set(
  "items prefixItems contains propertyNames anyOf oneOf allOf not if then else".split(" "),
);
const RESTS = new Set([
  "additionalProperties",
  "additionalItems",
  "unevaluatedProperties",
  "unevaluatedItems",
]);

/** False for the schemas of `z.void()` and `z.unknown()`, which look alike. */
export function isTyped(schema: Json): boolean {
  return ["type", "anyOf", "oneOf", "allOf", "$ref", "enum", "const"].some((key) => key in schema);
}

/**
 * Rewrites a schema without the forms that some clients reject: `true`, `false` and lists of types.
 * @param root the JSON pointer at which the schema will be placed in its document
 */
export function portable(schema: unknown, root = "#"): Json {
  if (!isObject(schema)) return schema === false ? { not: {} } : {};
  const part = (one: unknown) => portable(one, root);
  const valueOf = (key: string, value: unknown): unknown => {
    if (key === "$ref" && typeof value === "string") return value.replace(/^#(?=\/|$)/, root);
    if (MAPS.has(key) && isObject(value))
      return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, part(one)]));
    if (PARTS.has(key)) return Array.isArray(value) ? value.map(part) : part(value);
    if (RESTS.has(key) && isObject(value)) return Object.keys(value).length === 0 || part(value);
    return value;
  };
  const copy = Object.fromEntries(
    Object.entries(schema)
      .filter(([key]) => key !== JSON_FORM)
      .map(([key, value]) => [key, valueOf(key, value)]),
  );
  const { type, ...rest } = copy;
  return Array.isArray(type) && !rest["anyOf"]
    ? { ...rest, anyOf: type.map((one: unknown) => ({ type: one })) }
    : copy;
}

/** The arguments of a tool are an object, so any other input becomes its property `input`. */
export function wrapped(schema: unknown): Json {
  const { $schema, ...input } = portable(schema, "#/properties/input");
  if (!isTyped(input))
    input["description"] ??= "Leave this out, unless the tool's description asks for it.";
  return {
    ...($schema !== undefined && { $schema }),
    type: "object",
    properties: { input },
    ...(isTyped(input) && !("default" in input) && { required: ["input"] }),
  };
}
