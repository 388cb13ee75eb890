import { MeshError, encodePayload, isPlainObject } from "@plexus/core";

const MAX_DEPTH = 64;

/**
 * Throws `UNENCODABLE` for a state that a checkpoint could not store. Otherwise one command, for example with a key `__proto__`, would stop
 * every replica permanently. Parts that are shared with the previous state are not checked again.
 */
export function assertStorable(value: unknown, before: unknown, depth = 0): void {
  if (value === before || value === null || typeof value === "string" || typeof value === "number")
    return;
  if (depth > MAX_DEPTH)
    throw new MeshError("UNENCODABLE", `The state is nested deeper than ${MAX_DEPTH} levels.`);
  if (Array.isArray(value)) {
    const old: unknown[] = Array.isArray(before) ? before : [];
    for (let at = 0; at < value.length; at++) assertStorable(value[at], old[at], depth + 1);
  } else if (value instanceof Map || value instanceof Set) {
    for (const [key, item] of value.entries()) {
      if (key !== item) assertStorable(key, undefined, depth + 1);
      assertStorable(item, before instanceof Map ? before.get(key) : undefined, depth + 1);
    }
  } else if (isStorableObject(value)) {
    const old = isStorableObject(before) ? before : {};
    for (const key of Object.keys(value))
      assertStorable(value[key], Object.hasOwn(old, key) ? old[key] : undefined, depth + 1);
  } else encodePayload(value);
}

function isStorableObject(value: unknown): value is Record<string, unknown> {
  return isPlainObject(value) && !Object.hasOwn(value, "__proto__");
}
