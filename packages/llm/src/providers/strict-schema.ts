import { isObject } from "@plexus/core";
import type { JsonSchema } from "../base/model.ts";
import { fieldsOf, mapValues } from "../base/fields.ts";

type Node = Readonly<Record<string, unknown>>;

/** The keywords that a strict schema allows besides its structure. */
const KEPT = new Set(
  "type enum const description pattern format multipleOf minimum maximum exclusiveMinimum exclusiveMaximum minItems maxItems".split(
    " ",
  ),
);
const FORMATS = new Set("date-time time date duration email hostname ipv4 ipv6 uuid".split(" "));
/** Keywords that move into the description when a strict schema cannot have them. */
const TOLD = ["minLength", "maxLength", "uniqueItems", "format", "pattern", "contentEncoding"];

/** A schema in the form that `strict: true` requires. */
export interface Strict {
  readonly schema: JsonSchema;
  /** Whether a value that matches the strict schema also matches the original, without {@link fromStrict}. */
  readonly exact: boolean;
}

/**
 * Closes every object of a schema and requires all its properties. An optional property becomes nullable, and a record becomes a list of
 * keys and values; {@link fromStrict} undoes both. Undefined if the schema has no strict form, as with `z.any()`.
 * "Supported schemas", https://developers.openai.com/docs/guides/structured-outputs
 */
export function toStrict(root: JsonSchema): Strict | undefined {
  let expressible = true;
  let exact = true;

  const convert = (node: unknown): JsonSchema => {
    const { $ref, anyOf, oneOf, type, description } = fieldsOf(node);
    if (typeof $ref === "string") {
      if (!/^#(?:\/\$defs\/[^/]+)?$/.test($ref)) expressible = false;
      return { $ref }; // strict mode allows no keyword beside `$ref`
    }
    if ("$defs" in fieldsOf(node)) expressible = false; // references to nested definitions would resolve against the root
    const about = description === undefined ? {} : { description };
    const choices = anyOf ?? oneOf;
    if (Array.isArray(choices)) {
      const kinds = alternatives(root, node);
      const ambiguous =
        kinds.some(isRecordSchema) && kinds.some((kind) => kind["type"] === "array");
      if (ambiguous || "properties" in fieldsOf(node)) expressible = false;
      return { ...about, anyOf: choices.map(convert) };
    }
    if (isRecordSchema(node)) {
      exact = false;
      const entry = {
        key: node["propertyNames"] ?? { type: "string" },
        value: node["additionalProperties"],
      };
      return { ...about, type: "array", items: closed(entry, ["key", "value"]) };
    }
    const properties = propertiesOf(node);
    if (properties !== undefined) return { ...about, ...closed(properties, requiredOf(node)) };
    if (type === "array") return { ...plain(node), items: items(node) };
    return plain(node);
  };

  const closed = (properties: Node, required: readonly unknown[]): JsonSchema => ({
    type: "object",
    properties: Object.fromEntries(
      Object.entries(properties).map(([name, node]) => {
        const own = convert(node);
        if (required.includes(name)) return [name, own];
        exact = false;
        return [name, takesNull(root, node) ? own : { anyOf: [own, { type: "null" }] }];
      }),
    ),
    required: Object.keys(properties),
    additionalProperties: false,
  });

  /** Strict arrays have one item type, so a tuple becomes an array of the union of its items. */
  const items = (node: unknown): JsonSchema => {
    const { prefixItems, items: rest } = fieldsOf(node);
    if (!Array.isArray(prefixItems)) return convert(rest);
    const all = isObject(rest) ? [...(prefixItems as unknown[]), rest] : prefixItems;
    return { anyOf: all.map(convert) };
  };

  const plain = (node: unknown): JsonSchema => {
    const own = fieldsOf(node);
    const values = (own["enum"] ?? ("const" in own ? [own["const"]] : undefined)) as unknown[];
    const type = own["type"] ?? (values && [...new Set(values.map(typeOf))]);
    const ofParts = Array.isArray(type) && (type.includes("object") || type.includes("array"));
    if (type === undefined || type === "object" || ofParts || "allOf" in own || "not" in own) {
      expressible = false;
    }
    const known = FORMATS.has(own["format"] as string);
    const refused = (key: string): boolean =>
      !KEPT.has(key) ||
      (key === "format" && !known) ||
      (key === "pattern" && (known || /\(\?<?[=!]/.test(own["pattern"] as string)));
    const kept = Object.entries(own).filter(([key]) => !refused(key));
    const told = TOLD.filter((key) => key in own && refused(key) && !(key === "pattern" && known));
    const words = told.map((key) => `${key}: ${JSON.stringify(own[key])}`).join(", ");
    const description = [own["description"], words].filter(Boolean).join("; ");
    return { ...Object.fromEntries(kept), type, ...(description === "" ? {} : { description }) };
  };

  const { $defs, ...rest } = root;
  const strict = convert(rest);
  if (isObject($defs)) strict["$defs"] = mapValues($defs, convert);
  return expressible ? { schema: strict, exact } : undefined;
}

/** Converts an answer from the strict form back to the original schema. Also accepts an answer in the original form. */
export function fromStrict(root: JsonSchema, answer: unknown): unknown {
  /** @param schemas the schemas that may describe the value */
  const read = (value: unknown, schemas: readonly unknown[]): unknown => {
    if (typeof value !== "object" || value === null) return value;
    const kinds = schemas.flatMap((one) => alternatives(root, one));
    if (Array.isArray(value)) {
      const records = kinds.filter(isRecordSchema);
      if (
        records.length > 0 &&
        value.every(isEntry) &&
        !kinds.some(({ type }) => type === "array")
      ) {
        const values = records.map((one) => one["additionalProperties"]);
        return Object.fromEntries(value.map((entry) => [entry.key, read(entry.value, values)]));
      }
      return value.map((item, at) =>
        read(
          item,
          kinds.map((kind) => itemOf(kind, at)),
        ),
      );
    }
    const object = value as Node;
    const fitting = kinds.filter((kind) => fits(kind, object));
    const meant = fitting.length === 0 ? kinds : fitting;
    const entries = Object.entries(object).flatMap(([name, item]) => {
      const knowing = meant.filter((kind) => isObject(propertyOf(kind, name)));
      const left = item === null && knowing.length > 0;
      if (left && knowing.every((kind) => leavesOut(root, kind, name))) return [];
      const own = knowing.map((kind) => propertyOf(kind, name));
      return [[name, read(item, own)]];
    });
    return Object.fromEntries(entries) as unknown;
  };
  return read(answer, [root]);
}

/** Whether null for a property can only mean that it is absent. */
function leavesOut(root: JsonSchema, kind: Node, name: string): boolean {
  const properties = propertiesOf(kind) ?? {};
  return (
    Object.hasOwn(properties, name) &&
    !requiredOf(kind).includes(name) &&
    !takesNull(root, properties[name])
  );
}

/** Whether an object can be this member of a union, judging by required properties and discriminators. */
function fits(kind: Node, value: Node): boolean {
  if (!requiredOf(kind).every((name) => Object.hasOwn(value, name as string))) return false;
  return Object.entries(propertiesOf(kind) ?? {}).every(([name, node]) => {
    const { const: only, enum: values = only === undefined ? undefined : [only] } = fieldsOf(node);
    return !Array.isArray(values) || values.includes(value[name]) || (value[name] ?? null) === null;
  });
}

/** Flattens references and unions into the list of schemas that a schema may stand for. */
function alternatives(root: JsonSchema, schema: unknown, seen = new Set<unknown>()): Node[] {
  if (!isObject(schema) || seen.has(schema)) return [];
  seen.add(schema);
  const { $ref, anyOf, oneOf, allOf } = schema;
  if (typeof $ref === "string") return alternatives(root, resolve(root, $ref), seen);
  const parts = anyOf ?? oneOf ?? allOf;
  return Array.isArray(parts) ? parts.flatMap((one) => alternatives(root, one, seen)) : [schema];
}

function resolve(root: JsonSchema, ref: string): unknown {
  return ref === "#" ? root : fieldsOf(root["$defs"])[ref.replace("#/$defs/", "")];
}

function takesNull(root: JsonSchema, schema: unknown): boolean {
  return alternatives(root, schema).some(({ type, enum: values, ...rest }) => {
    if (Array.isArray(values)) return values.includes(null);
    if ("const" in rest) return rest["const"] === null;
    return type === undefined || type === "null" || (Array.isArray(type) && type.includes("null"));
  });
}

/** The properties of an object; also those of a record whose keys are listed. */
function propertiesOf(schema: unknown): Node | undefined {
  const { type, properties, propertyNames, additionalProperties } = fieldsOf(schema);
  if (type !== "object") return undefined;
  const names = fieldsOf(propertyNames)["enum"];
  if (!Array.isArray(names)) return properties as Node | undefined;
  return Object.fromEntries(names.map((name) => [name, additionalProperties]));
}

function propertyOf(schema: Node, name: string): unknown {
  const properties = propertiesOf(schema) ?? {};
  return Object.hasOwn(properties, name) ? properties[name] : schema["additionalProperties"];
}

function itemOf({ prefixItems, items }: Node, at: number): unknown {
  return (Array.isArray(prefixItems) ? (prefixItems[at] as unknown) : undefined) ?? items;
}

function requiredOf(schema: unknown): readonly unknown[] {
  return (fieldsOf(schema)["required"] ?? []) as readonly unknown[];
}

/** Whether a schema describes a record: an object with arbitrary keys and one value type. */
export function isRecordSchema(schema: unknown): schema is Node {
  const { type, additionalProperties } = fieldsOf(schema);
  return type === "object" && propertiesOf(schema) === undefined && isObject(additionalProperties);
}

function isEntry(value: unknown): value is { key: string; value: unknown } {
  return isObject(value) && typeof value["key"] === "string" && "value" in value;
}

function typeOf(value: unknown): string {
  return value === null ? "null" : typeof value;
}
