import { Buffer } from "node:buffer";
import { asciiAt } from "./ascii.ts";
import type { Random } from "./clock.ts";

const BASE32 = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const LOW_LIMIT = 2 ** 25; // the five least significant characters, kept as a number so that a step is one addition
const CODES = Buffer.from(BASE32, "latin1");

/**
 * Makes a generator of monotonic ULIDs (https://github.com/ulid/spec): 26 characters of Crockford base 32, 48 bits of
 * milliseconds and 80 of randomness, each greater than the one before, also within one millisecond or when the
 * clock steps back.
 * @param now milliseconds since the epoch
 */
export function createUlid(now: () => number, random: Random): () => string {
  let lastMs = -1;
  let low = LOW_LIMIT;
  const bytes = Buffer.alloc(26); // 10 characters of time, 11 of randomness, 5 of `low`
  return () => {
    const ms = Math.floor(now());
    if (ms > lastMs || low === LOW_LIMIT) {
      lastMs = ms > lastMs ? ms : lastMs + 1;
      putDigits(bytes, 0, 10, lastMs);
      putDigits(bytes, 10, 16, draw(random, 6));
      putDigits(bytes, 16, 21, draw(random, 5));
      low = Math.floor(random() * (LOW_LIMIT / 2));
    }
    for (let at = 25, rest = low++; at >= 21; at--, rest >>= 5) bytes[at] = CODES[rest & 31]!;
    return asciiAt(bytes, 0, 26);
  };
}

function putDigits(bytes: Uint8Array, from: number, to: number, value: number): void {
  for (let at = to - 1, rest = value; at >= from; at--, rest = Math.floor(rest / 32))
    bytes[at] = CODES[rest % 32]!;
}

/** A number of `length` random base 32 digits. */
function draw(random: Random, length: number): number {
  return Math.floor(random() * 32 ** length);
}

/** Converts 32 hexadecimal digits, such as the beginning of a hash, to a ULID. The inverse of {@link ulidToHex}. */
export function hexToUlid(hex: string): string {
  const part = (from: number, to: number): number => Number.parseInt(hex.slice(from, to), 16);
  putDigits(digits, 0, 2, part(0, 2)); // the first 8 of 128 bits, in two digits: a ULID has room for 130
  for (let i = 0; i < 3; i++)
    putDigits(digits, 2 + 8 * i, 10 + 8 * i, part(2 + 10 * i, 12 + 10 * i));
  return asciiAt(digits, 0, 26);
}

const DIGITS = Uint8Array.from({ length: 128 }, (_, code) =>
  Math.max(0, BASE32.indexOf(String.fromCharCode(code))),
);
const HEX = Buffer.from("0123456789abcdef", "latin1");
const digits = Buffer.alloc(32);
const traceparent = Buffer.from(`00-${"0".repeat(32)}-${"0".repeat(16)}-01`, "latin1");

/** The 128 bits of a ULID as 32 lower-case hexadecimal digits: the shape of a W3C trace id. */
export function ulidToHex(ulid: string): string {
  putLastBits(digits, 0, 32, ulid);
  return asciiAt(digits, 0, 32);
}

/**
 * Returns the W3C traceparent, with the flags 01, of the span whose id is derived from a ULID.
 * @param parent a traceparent that supplies the trace id; without it, the ULID is the root of a new trace
 */
export function ulidToTraceparent(ulid: string, parent?: string): string {
  if (parent === undefined) putLastBits(traceparent, 3, 35, ulid);
  else for (let at = 3; at < 35; at++) traceparent[at] = parent.charCodeAt(at) & 0x7f;
  putLastBits(traceparent, 36, 52, ulid);
  return asciiAt(traceparent, 0, 55);
}

/** The last 20 bits of a ULID. */
export function ulidLowBits(ulid: string): number {
  let bits = 0;
  for (let i = 22; i < 26; i++) bits = (bits << 5) | digitAt(ulid, i);
  return bits;
}

/** Fills `bytes` from `from` to `to` with the ULID's last bits, as hexadecimal digits. */
function putLastBits(bytes: Uint8Array, from: number, to: number, ulid: string): void {
  let bits = 0;
  let held = 0;
  for (let at = to - 1, next = ulid.length - 1; at >= from; at--, bits >>= 4, held -= 4) {
    if (held < 4) {
      bits |= digitAt(ulid, next--) << held;
      held += 5;
    }
    bytes[at] = HEX[bits & 15]!;
  }
}

function digitAt(ulid: string, i: number): number {
  return DIGITS[ulid.charCodeAt(i)] ?? 0;
}
