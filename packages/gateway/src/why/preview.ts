import { toJson } from "@plexus/core";
import { words } from "./findings.ts";

const LENGTH = 110;
const FIELDS = 8;
const DEPTH = 3;

/** A short preview of a value without JSON's punctuation, enough to distinguish it from similar values. */
export function preview(value: unknown): string {
  return words(flatten(toJson(value), 0), LENGTH);
}

function flatten(value: unknown, depth: number): string {
  if (typeof value !== "object" || value === null) return words(value, LENGTH);
  if (depth > DEPTH) return "…";
  const fields = Object.entries(value);
  const parts = fields.slice(0, FIELDS).map(([name, one]) => {
    const text = flatten(one, depth + 1);
    if (Array.isArray(value)) return text;
    return one && typeof one === "object" ? `${name} (${text})` : `${name}: ${text}`;
  });
  return parts.join(", ") + (fields.length > FIELDS ? ", …" : "");
}
