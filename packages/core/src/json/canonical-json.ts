import { hash } from "node:crypto";

/** SHA-256, in hexadecimal, of a value's canonical JSON: the order of an object's properties does not count. */
export function jsonDigest(value: unknown): string {
  return hash("sha256", canonicalJson(value), "hex");
}

/** JSON with properties in the order of their names and without those that are undefined. Unlike in RFC 8785, integer names come first. */
export function canonicalJson(value: unknown): string {
  return JSON.stringify(ordered(value));
}

/** Copies a value with sorted keys. A copy is faster than a replacer, which would keep `JSON.stringify` off its fast path. */
function ordered(given: unknown): unknown {
  if (typeof given !== "object" || given === null) return given;
  const value: unknown =
    "toJSON" in given && typeof given.toJSON === "function" ? given.toJSON() : given;
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(ordered);
  const copy: Record<string, unknown> = Object.hasOwn(value, "__proto__")
    ? Object.create(null)
    : {};
  for (const key of Object.keys(value).toSorted()) copy[key] = ordered((value as typeof copy)[key]);
  return copy;
}
