import { isPlainObject } from "@plexus/core";
import type { Wire } from "../families/family.ts";

/** These send a tool's JSON result as text, in which `JSON.stringify` has escaped any half. */
const RESULTS_AS_TEXT: ReadonlySet<Wire> = new Set(["openai", "responses", "anthropic"]);

/**
 * Replaces half of a surrogate pair, as `slice()` leaves it in an emoji, in all texts of a request.
 * JSON can carry such a half, but providers refuse the whole request. Copies only what changes.
 */
export function wellFormed<T>(request: T, wire: Wire = "sdk"): T {
  const skipsResults = RESULTS_AS_TEXT.has(wire);
  function hasHalf(value: unknown): boolean {
    if (typeof value === "string") return !value.isWellFormed();
    if (Array.isArray(value)) return value.some(hasHalf);
    if (!isPlainObject(value) || (skipsResults && isJsonResult(value))) return false;
    for (const key in value) if (!key.isWellFormed() || hasHalf(value[key])) return true;
    return false;
  }
  function mend(value: unknown): unknown {
    if (!hasHalf(value)) return value;
    if (typeof value === "string") return value.toWellFormed();
    if (Array.isArray(value)) return value.map(mend);
    return Object.fromEntries(Object.entries(value as object).map(mend) as [string, unknown][]);
  }
  return mend(request) as T;
}

function isJsonResult({ type, output }: Record<string, unknown>): boolean {
  return type === "tool-result" && isPlainObject(output) && output["type"] === "json";
}
