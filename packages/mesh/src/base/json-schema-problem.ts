import { toJson } from "@plexus/core";
import { errorFinder, type SchemaError } from "./json-schema-errors.ts";

/** JSON Schema keywords whose errors only say that a nested value is invalid. */
const SUMMARIES = new Set([
  "properties",
  "items",
  "prefixItems",
  "anyOf",
  "allOf",
  "$ref",
  "false",
]);

/** Describes why a value fails a JSON Schema. Returns undefined if the value is valid. */
export function problemOf(schema: unknown, value: unknown): string | undefined {
  return problemFinder(schema)(value);
}

/** @internal Like {@link problemOf}, for many values of one schema. */
export function problemFinder(schema: unknown): (value: unknown) => string | undefined {
  let errorsIn: ReturnType<typeof errorFinder> | undefined;
  return (value) => {
    const json: unknown = JSON.parse(JSON.stringify(toJson(value)));
    try {
      errorsIn ??= errorFinder(schema);
      return describe(errorsIn(json));
    } catch {
      return undefined; // a pattern that only zod can read; the receiver validates the value too
    }
  };
}

function describe(errors: readonly SchemaError[]): string | undefined {
  if (errors.length === 0) return undefined;
  const specific = errors.filter(({ keyword }) => !SUMMARIES.has(keyword));
  const lines = (specific.length > 0 ? specific : errors)
    .slice(0, 4)
    .map(({ instanceLocation, error }) => {
      const place = instanceLocation.slice(2).replaceAll("/", ".");
      const text = error
        .replace(/^Instance type "(\w+)" is invalid\. (.*)\.$/, "$2, not $1.")
        .replace(/^Instance/, "It");
      return place ? `${place}: ${text}` : text;
    });
  return lines.join(" ");
}
