import { hash } from "node:crypto";
import { types } from "node:util";
import { encodePayload, isPlainInAnyRealm } from "./codec.ts";

const LENGTH = 22; // characters of base64: 132 bits

/**
 * Hashes an input, so that inputs can be compared without being stored. If the schema's `parsed` output differs, its hash is appended.
 * Property order is ignored, and an undefined property equals a missing one. Returns "" for an input that cannot be encoded.
 */
export function fingerprint(input: unknown, parsed: unknown = input): string {
  const given = digest(input);
  const made = given === "" || isCopy(parsed, input) ? given : digest(parsed);
  // `made` is empty if the schema's output cannot be encoded, as with class instances.
  return made === given || made === "" ? given : `${given}.${made}`;
}

/**
 * Whether two fingerprints belong to equal inputs: equal as given, or equal after parsing (which fills in defaults, for example). A missing
 * or empty fingerprint matches any other.
 */
export function isSameInput(one: string | undefined, other: string | undefined): boolean {
  if (!one || !other || one === other) return true;
  const [given, made = given] = one.split(".");
  const [otherGiven, otherMade = otherGiven] = other.split(".");
  return given === otherGiven || made === otherMade;
}

/** True only if both values would have the same digest. Most schemas return a copy, and checking that is cheaper than hashing twice. */
function isCopy(made: unknown, given: unknown): boolean {
  if (made === given) return true;
  if (Array.isArray(made) && Array.isArray(given)) {
    if (made.length !== given.length) return false;
    for (let i = 0; i < made.length; i++) if (!isCopy(made[i], given[i])) return false;
    return true;
  }
  if (!isPlainInAnyRealm(made) || !isPlainInAnyRealm(given)) return false;
  const [names, others] = [Object.keys(made), Object.keys(given)];
  return (
    names.length === others.length &&
    names.every((name, i) => name === others[i] && isCopy(made[name], given[name]))
  );
}

function digest(value: unknown): string {
  try {
    return hash("sha256", encodePayload(inOrder(value)), "base64url").slice(0, LENGTH);
  } catch {
    return "";
  }
}

/** Returns the value with its object keys, Maps and Sets in a canonical order. */
function inOrder(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(inOrder);
  if (isPlainInAnyRealm(value)) {
    const ordered: Record<string, unknown> = {};
    for (const name of Object.keys(value).toSorted()) {
      const item = value[name];
      if (item === undefined) continue;
      if (name === "__proto__") return value;
      ordered[name] = inOrder(item);
    }
    return ordered;
  }
  if (types.isMap(value)) {
    return new Map(
      byBytes([...value].map(([key, item]) => [inOrder(key), inOrder(item)] as const)),
    );
  }
  if (types.isSet(value)) return new Set(byBytes([...value].map(inOrder)));
  return value; // bytes, a date, or a value that the encoder will refuse
}

function byBytes<T>(items: readonly T[]): T[] {
  return items
    .map((item) => ({ item, bytes: Buffer.from(encodePayload(item)) }))
    .toSorted((a, b) => Buffer.compare(a.bytes, b.bytes))
    .map(({ item }) => item);
}
