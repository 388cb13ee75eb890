import { Buffer } from "node:buffer"; // imported because the global `Buffer` is a getter
import { types } from "node:util";
import {
  Encoder,
  ExtData,
  encodeTimestampExtension,
  type ExtensionCodecType,
} from "@msgpack/msgpack";
import { MeshError, quote } from "../base/errors.ts";
import { EXT_BIGINT, EXT_MAP, EXT_SET, EXT_TIMESTAMP, decode, type Cut } from "./decoder.ts";
import { alteration, encodePlain } from "./plain-encoder.ts";
import { demandUnsealed } from "./sealed.ts";
import { MAX_DEPTH } from "./skim.ts";

const MAX_KEPT_BYTES = 1024 * 1024;
const NOTHING = new Uint8Array(0);

const extensionCodec: ExtensionCodecType<undefined> = {
  // Called for every value that is not nil, boolean, number or string.
  tryToEncode(value) {
    if (isPlain(value)) return null;
    if (typeof value === "bigint") return new ExtData(EXT_BIGINT, ascii(value));
    // Avoid instanceof, so that values from another realm (a vm context, a test runner) work too.
    if (types.isDate(value)) {
      alteration.seen ||= !(value instanceof Date);
      const ms = Date.prototype.getTime.call(value);
      const data = Number.isNaN(ms) ? null : encodeTimestampExtension(new Date(ms));
      if (data) return new ExtData(EXT_TIMESTAMP, data);
    }
    if (types.isMap(value)) {
      alteration.seen ||= !(value instanceof Map);
      return new ExtData(EXT_MAP, encodeList([...value].flat(1)));
    }
    if (types.isSet(value)) {
      alteration.seen ||= !(value instanceof Set);
      return new ExtData(EXT_SET, encodeList([...value]));
    }
    throw new TypeError("unencodable");
  },
  decode: (data, type) => new ExtData(type, data), // the interface demands it, but only encoders get this codec
};

// One encoder per nesting level of Maps and Sets, so that a nested call does not overwrite the outer call's buffer.
const encoders: Encoder[] = [];
let encoding = 0;

/**
 * Encodes a payload. Objects, arrays, strings, numbers, booleans, null, `Uint8Array`, Date, bigint, Map and Set
 * arrive as what they were; a property that is undefined is left out, and undefined itself is no bytes at all.
 * Throws `UNENCODABLE`, naming the path, for functions, symbols, class instances, invalid dates, cycles, properties
 * called `__proto__` and more than 100 levels.
 * @returns bytes that are valid until the next call: copy or send them at once
 */
export function encodePayload(value: unknown): Uint8Array {
  if (value === undefined) return NOTHING;
  const level = encoding;
  alteration.seen = false;
  try {
    const plain = encodePlain(value);
    if (plain !== undefined) return plain;
    const bytes = encode(value, level);
    if (bytes.length > MAX_KEPT_BYTES) encoders.length = 0; // the next call starts with small buffers
    return bytes;
  } catch (cause) {
    encoding = level;
    encoders.length = 0;
    const { path, why } = explain(value, cause);
    throw new MeshError("UNENCODABLE", `${path} cannot be encoded: ${why}.`, { details: { path } });
  }
}

/** Makes the latest result of {@link encodePayload} safe to keep beyond its next call. A large result needs no copy for that. */
export function lasting(encoded: Uint8Array): Uint8Array {
  if (encoded.length <= MAX_KEPT_BYTES) return Buffer.from(encoded);
  return Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length);
}

/** Like {@link decodePayload}, but binary values become Buffers. For values that a process recorded for its own program. */
export function decodeRecorded(bytes: Uint8Array): unknown {
  return decodeAs(bytes, 0, bytes.length, bufferView);
}

/**
 * Decodes the output of {@link encodePayload}, between the offsets `from` and `to`. Throws `BAD_MESSAGE` unless the bytes are exactly one
 * value. A `Uint8Array` in the value is a view of `bytes`, not a copy.
 */
export function decodePayload(bytes: Uint8Array, from = 0, to = bytes.length): unknown {
  // Use a plain view and not bytes.subarray(), because binary values cut out of a Buffer would be Buffers.
  return decodeAs(bytes, from, to, plainView);
}

/** Like {@link decodePayload}, but a change to the value's binary parts leaves `bytes` as it is. */
export function decodeCopy(bytes: Uint8Array): unknown {
  return decodeAs(bytes, 0, bytes.length, copiedView);
}

const plainView: Cut = (buffer, offset, length) => new Uint8Array(buffer, offset, length);
const copiedView: Cut = (buffer, offset, length) => plainView(buffer, offset, length).slice();
const bufferView: Cut = (buffer, offset, length) => Buffer.from(buffer, offset, length);

function decodeAs(bytes: Uint8Array, from: number, to: number, view: Cut): unknown {
  if (from === to) return undefined;
  try {
    return decode(bytes, from, to, view);
  } catch (cause) {
    demandUnsealed(bytes);
    if (cause instanceof MeshError) throw cause;
    // Thousands of levels, of objects within Maps, overflow the stack.
    throw new MeshError("BAD_MESSAGE", `The payload cannot be decoded: ${String(cause)}.`, {
      cause,
    });
  }
}

function encode(value: unknown, level: number): Uint8Array {
  const encoder = (encoders[level] ??= new Encoder({ extensionCodec, ignoreUndefined: true }));
  return encoder.encodeSharedRef(value);
}

function encodeList(list: readonly unknown[]): Uint8Array {
  if (encoding >= MAX_DEPTH) throw new RangeError("it is nested too deep");
  const bytes = encode(list, ++encoding);
  encoding--;
  return bytes;
}

function ascii(value: bigint): Uint8Array {
  return Buffer.from(value.toString(16), "latin1");
}

/** True for the values that the encoder handles without an extension: arrays, bytes and plain objects. */
function isPlain(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (Array.isArray(value)) {
    alteration.seen ||= value.includes(undefined);
    return true;
  }
  if (types.isUint8Array(value)) {
    alteration.seen ||= value.constructor !== Uint8Array; // usually a Buffer, which arrives as a plain Uint8Array
    return true;
  }
  return isPlainInAnyRealm(value) && !Object.hasOwn(value, "__proto__"); // receivers refuse a `__proto__` key
}

/** True for a plain object, even from another realm (a vm context, a test runner). */
export function isPlainInAnyRealm(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return (
    prototype === Object.prototype ||
    prototype === null ||
    Object.getPrototypeOf(prototype) === null
  );
}

interface Obstacle {
  readonly path: string;
  readonly why: string;
}

/** Finds the part of a value that made the encoder fail, and the reason. */
function explain(value: unknown, cause: unknown): Obstacle {
  try {
    const found = findUnencodable(value, "value", []);
    if (found) return found;
  } catch {
    // Most likely a getter threw. Fall back to the encoder's own error.
  }
  return { path: "value", why: cause instanceof Error ? cause.message : String(cause) };
}

function findUnencodable(
  value: unknown,
  path: string,
  ancestors: readonly unknown[],
): Obstacle | undefined {
  if (ancestors.length >= 100) return { path, why: "it is nested deeper than 100 levels" };
  if (
    value === null ||
    ["undefined", "boolean", "number", "string", "bigint"].includes(typeof value)
  )
    return undefined;
  if (typeof value !== "object") return { path, why: `it is a ${typeof value}` };
  if (ancestors.includes(value)) return { path, why: "it contains itself" };
  if (types.isUint8Array(value)) return undefined;
  if (types.isDate(value)) {
    const valid = !Number.isNaN(Date.prototype.getTime.call(value));
    return valid ? undefined : { path, why: "it is an invalid date" };
  }
  const children = childrenOf(value, path);
  if (children === undefined) return { path, why: `it is ${describeInstance(value)}` };
  const within = [...ancestors, value];
  for (const [childPath, child] of children) {
    const found = findUnencodable(child, childPath, within);
    if (found) return found;
  }
  return undefined;
}

/** Returns the children of a container with their paths, or undefined if the value is not an encodable container. */
function childrenOf(value: object, path: string): [string, unknown][] | undefined {
  if (types.isMap(value)) {
    return [...value].flatMap(([key, item]) => [
      [`${path}.key(${quote(key)})`, key],
      [`${path}.get(${quote(key)})`, item],
    ]);
  }
  if (Array.isArray(value) || types.isSet(value)) {
    return [...(value as Iterable<unknown>)].map((item, i) => [`${path}[${i}]`, item]);
  }
  if (!isPlain(value)) return undefined;
  return Object.entries(value).map(([key, item]) => [`${path}.${key}`, item]);
}

function describeInstance(value: object): string {
  if (Object.hasOwn(value, "__proto__")) return "an object with a property called __proto__";
  const { constructor } = value as { constructor?: { name?: unknown } };
  const name = typeof constructor?.name === "string" ? constructor.name : "a class";
  const instead =
    "toJSON" in value ? "a plain object, or what its toJSON() gives" : "a plain object";
  return `an instance of ${name}; pass ${instead}`;
}
