// A model may write an id as a bare number, which `JSON.parse` would round.
import { partsOf, typesOf } from "./json-schema-fields.ts";

const PROBLEM =
  "A whole number beyond 2^53 loses digits. Write it as a string if the schema takes one. Otherwise round a quantity, as in 1.2e18, but never an id.";

/** Like `JSON.parse`, but an integer whose digits a number would change becomes a string of them. */
export function parseKeepingDigits(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_key, value: unknown, { source = "" }: { source?: string } = {}) =>
    isTooLong(source) ? source : value,
  );
}

/** Tells a model why a value of {@link parseKeepingDigits} cannot be exact under a JSON Schema. */
export function longNumberProblem(schema: unknown, json: unknown): string | undefined {
  for (const open = [{ value: json, schemas: [schema] }]; open.length > 0;) {
    const { value, schemas } = open.pop()!;
    if (mayBeRounded(value) || (isTooLong(value) && wantsNumber(typesOf(schema, schemas))))
      return PROBLEM;
    if (typeof value !== "object" || value === null) continue;
    for (const [key, inner] of Array.isArray(value) ? value.entries() : Object.entries(value))
      open.push({ value: inner, schemas: partsOf(schema, schemas, key) });
  }
  return undefined;
}

function wantsNumber(types: readonly unknown[]): boolean {
  return !types.includes("string") && (types.includes("number") || types.includes("integer"));
}

function isTooLong(value: unknown): boolean {
  if (typeof value !== "string" || !/^-?[1-9]\d{15,}$/.test(value)) return false;
  return String(Number(value)) !== value;
}

/** The library of a user's model object may have parsed a number first. 1e18 has lost no digits. */
function mayBeRounded(value: unknown): boolean {
  if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return false;
  return /\.\d{14}/.test(value.toExponential());
}
