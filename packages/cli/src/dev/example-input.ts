import { JSON_FORM } from "@plexus/core";
import type { Schema } from "../terminal/schema-text.ts";

const FORMATS = new Map([
  ["date-time", "2026-01-31T09:00:00Z"],
  ["date", "2026-01-31"],
  ["email", "ada@example.com"],
  ["uri", "https://example.com"],
  ["uuid", "00000000-0000-4000-8000-000000000000"],
]);

/** A small value that a JSON Schema takes: its first example, if it has any. Patterns and refinements are not met. */
export function exampleOf(schema: Schema = {}): unknown {
  const given = schema.examples?.[0] ?? schema.default ?? schema.const ?? schema.enum?.[0];
  if (given !== undefined) return given;
  const [choice] = schema.anyOf ?? schema.oneOf ?? [];
  if (choice) return exampleOf(choice);
  if (schema[JSON_FORM] === "bigint") return "1";
  if (schema[JSON_FORM] === "bytes") return "aGk=";
  switch ([schema.type].flat()[0] ?? "any") {
    case "object":
      return Object.fromEntries(
        (schema.required ?? []).map((name) => [name, exampleOf(schema.properties?.[name]) ?? null]),
      );
    case "array":
      return (
        schema.prefixItems?.map(exampleOf) ??
        Array.from({ length: schema.minItems ?? 1 }, () => exampleOf(schema.items))
      );
    case "string":
      return (
        FORMATS.get(schema.format ?? "") ??
        "hello".padEnd(schema.minLength ?? 0, "o").slice(0, schema.maxLength)
      );
    case "number":
    case "integer":
      return numberIn(schema);
    case "boolean":
      return true;
    case "null":
      return null;
    default:
      return undefined;
  }
}

function numberIn({
  minimum = -Infinity,
  maximum = Infinity,
  exclusiveMinimum: above = -Infinity,
  exclusiveMaximum: below = Infinity,
}: Schema): number {
  const fits = (n: number): boolean => n >= minimum && n <= maximum && n > above && n < below;
  return [1, minimum, above + 1, maximum, below - 1].find(fits) ?? (above + below) / 2;
}
