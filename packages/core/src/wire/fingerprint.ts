import { hash } from "node:crypto";
import { types } from "node:util";
import { encodePayload, isRecord } from "./codec.ts";

const LENGTH = 22; // characters of base64: 132 bits

/**
 * Tells inputs apart without keeping them: by what was given and, if that is something else, by what a schema made of it. The order of
 * properties does not count, nor whether one is missing or undefined. Empty for an input that cannot travel.
 */
export function fingerprint(input: unknown, parsed: unknown = input): string {
  const given = digest(input);
  const made = given === "" || isCopy(parsed, input) ? given : digest(parsed);
  // A schema may make anything, instances of classes for example.
  return made === given || made === "" ? given : `${given}.${made}`;
}

/**
 * Whether two fingerprints are of equal inputs: equal as they were given, or in what their schemas made of them, such as defaults. One
 * that is not known, or empty, is taken for equal.
 */
export function isSameInput(one: string | undefined, other: string | undefined): boolean {
  if (!one || !other || one === other) return true;
  const [given, made = given] = one.split(".");
  const [otherGiven, otherMade = otherGiven] = other.split(".");
  return given === otherGiven || made === otherMade;
}

/** True only if both have one digest. Most schemas make a copy, and to see that costs less than a second digest. */
function isCopy(made: unknown, given: unknown): boolean {
  if (made === given) return true;
  if (Array.isArray(made) && Array.isArray(given)) {
    if (made.length !== given.length) return false;
    for (let i = 0; i < made.length; i++) if (!isCopy(made[i], given[i])) return false;
    return true;
  }
  if (!isRecord(made) || !isRecord(given)) return false;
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

/** The value with all that has no order in one order. */
function inOrder(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(inOrder);
  if (isRecord(value)) {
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
  return value; // bytes, a date; or what cannot travel, as the encoder says
}

function byBytes<T>(items: readonly T[]): T[] {
  return items
    .map((item) => ({ item, bytes: Buffer.from(encodePayload(item)) }))
    .toSorted((a, b) => Buffer.compare(a.bytes, b.bytes))
    .map(({ item }) => item);
}
