// The JSON that a host and its service exchange.
import type { IncomingMessage } from "node:http";
import {
  LongInteger,
  canonicalJson,
  fromJson,
  isPlainObject,
  parseJsonBody,
  toJson,
  toJsonSchema,
} from "@plexus/core";
import type { z } from "zod";
import { Refusal } from "../base/errors.ts";

const MAX_MIB = 32;
const TOO_LARGE = `A body may have ${MAX_MIB} MiB. Send a reference to what is larger.`;
const LIMITS = { values: 4_000_000, levels: 64 };

const described = new WeakMap<z.ZodType, unknown>();
const textOf = (part: unknown) => canonicalJson(toJson(part) ?? null);

/** Reads a request or a response. Rejects with a `Refusal` as soon as it is too large. */
export function readBody(message: IncomingMessage): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    // The rest of a large body is read and dropped, so that its sender gets to see the refusal.
    message.on("data", (chunk: Buffer) => {
      size += chunk.length;
      if (size <= MAX_MIB * 1_048_576) chunks.push(chunk);
      else if (chunks.splice(0).length > 0)
        reject(new Refusal(413, "MESSAGE_TOO_LARGE", TOO_LARGE));
    });
    message.on("end", () => resolve(Buffer.concat(chunks))).on("error", reject);
  });
}

/** Parses a body. With `long`, integers beyond 2^53 become `LongInteger`. Throws a `Refusal`. */
export function parseBody(body: Buffer, long = true): unknown {
  return parseJsonBody(body, { ...LIMITS, long });
}

/** Converts parsed JSON to the values that a contract's schema expects, such as dates. */
export function valueFor(schema: z.ZodType, json: unknown): unknown {
  // Most languages have only null for the absence of a value.
  if (json === null || json === undefined) return schema.safeParse(null).success ? null : undefined;
  return fromJson(
    described.getOrInsertComputed(schema, () => toJsonSchema(schema, "input")),
    json,
  );
}

/**
 * Turns the JSON of each date, bigint, set, map or binary value of `old` back into that value, if
 * `next` has it in a field of the same name. No schema does that for the fields of a newer version.
 */
export function withStoredValues(old: unknown, next: unknown): unknown {
  const stored = new Map<string, Map<string, unknown>>();
  const note = (part: unknown, field: string): void => {
    if (Array.isArray(part)) for (const one of part) note(one, field);
    else if (isPlainObject(part)) for (const [name, one] of Object.entries(part)) note(one, name);
    else if (toJson(part) !== part)
      stored.getOrInsertComputed(field, () => new Map()).set(textOf(part), part);
  };
  const restore = (part: unknown, field: string): unknown => {
    const found = stored.get(field)?.get(textOf(part));
    if (found !== undefined) return found;
    if (Array.isArray(part)) return part.map((one) => restore(one, field));
    if (!isPlainObject(part)) return part;
    return Object.fromEntries(
      Object.entries(part).map(([name, one]) => [name, restore(one, name)]),
    );
  };
  note(old, "");
  return stored.size === 0 ? next : restore(next, "");
}

/** Converts parsed JSON that has no schema, so that it can be stored without rounding. */
export function withBigints(json: unknown): unknown {
  if (json instanceof LongInteger) return BigInt(json.digits);
  if (Array.isArray(json)) return json.map(withBigints);
  if (!isPlainObject(json)) return json;
  return Object.fromEntries(Object.entries(json).map(([key, one]) => [key, withBigints(one)]));
}

/**
 * Writes JSON in which a bigint is a number again, as the service has sent it. Half of a surrogate
 * pair becomes U+FFFD, because other languages cannot encode it.
 */
export function stringify(value: unknown): string {
  const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => object };
  const text = JSON.stringify(value, (_, one: unknown) =>
    typeof one === "bigint" ? rawJSON(String(one)) : one,
  );
  // JSON.stringify escapes a surrogate only if it is alone.
  if (!text.includes("\\ud")) return text;
  return text.replaceAll(/\\(?:(ud[89a-f]..)|.)/g, (escape, half) => (half ? "\ufffd" : escape));
}
