import { decodeCopy, decodePayload, encodePayload } from "./codec.ts";
import { decode, type Cut } from "./decoder.ts";
import { alteration } from "./plain-encoder.ts";

/**
 * Validates a value with `check`, which throws for an invalid one, and encodes it with {@link encodePayload}. If the value will decode
 * differently (a Buffer as a Uint8Array, undefined in an array as null, a Date of another realm as a local one), the decoded form is
 * checked, because every receiver will check that form.
 */
export function encodeChecked(value: unknown, check: (value: unknown) => void): Uint8Array {
  let refusal: { readonly error: unknown } | undefined;
  try {
    check(value);
  } catch (error) {
    refusal = { error };
  }
  let encoded: Uint8Array;
  try {
    encoded = encodePayload(value);
  } catch (error) {
    throw refusal === undefined ? error : refusal.error;
  }
  if (alteration.seen) {
    const own = encoded.slice();
    check(decodePayload(own));
    return own;
  }
  if (refusal !== undefined) throw refusal.error;
  return encoded;
}

/**
 * Round-trips a value through the codec, and returns a copy that shares nothing with `value`. An execution uses this copy, so that a replay
 * sees the same value. Bytes become Buffers, so that a program's own Buffer stays a Buffer. With `asSent`, they are the Uint8Arrays that
 * other processes get. Throws `UNENCODABLE`.
 */
export function asRecorded<T>(value: T, asSent = false): T {
  const encoded = encodePayload(value);
  if (asSent || encoded.length === 0) return decodeCopy(encoded) as T;
  return decode(encoded, 0, encoded.length, copiedBuffer) as T;
}

const copiedBuffer: Cut = (buffer, offset, length) =>
  Buffer.from(buffer.slice(offset, offset + length));

/**
 * Returns the value as a receiver would decode it, or the value itself if that is the same or it cannot be encoded. Use it to repeat a
 * failed validation: zod refuses a Date from another realm, but accepts it after decoding.
 */
export function asArriving(value: unknown): unknown {
  try {
    const encoded = encodePayload(value);
    return alteration.seen ? decodePayload(encoded.slice()) : value;
  } catch {
    return value;
  }
}
