import { ExtData, decodeTimestampExtension } from "@msgpack/msgpack";
import { asciiAt } from "../base/ascii.ts";
import { ROOT, learn, type KnownKey } from "./known-keys.ts";
import { MAX_DEPTH, malformed } from "./skim.ts";

// MessagePack extension types. −1 is the specification's timestamp; the others are ours and never change.
export const EXT_TIMESTAMP = -1;
export const EXT_BIGINT = 1; // ASCII hexadecimal with an optional minus sign
export const EXT_MAP = 2; // an array of keys and values in turn
export const EXT_SET = 3; // an array

const WORD_CACHE_SIZE = 4_096;
const MAX_WORD = 12; // longer values are ids and prose, which do not repeat

const utf8Slice = Buffer.prototype.utf8Slice;
const words = Array.from<string | undefined>({ length: WORD_CACHE_SIZE });

/** Makes a binary value from a part of the message's memory. */
export type Cut = (buffer: ArrayBuffer, offset: number, length: number) => Uint8Array;

interface Cursor {
  bytes: Uint8Array;
  view: DataView;
  at: number;
  end: number;
  cut: Cut;
  /** The number of Maps and Sets around the value that is being read. */
  nesting: number;
}

// The value being decoded. Decoding is synchronous, so one shared cursor is enough.
const cursor: Cursor = {
  bytes: Buffer.alloc(0),
  view: new DataView(new ArrayBuffer(0)),
  at: 0,
  end: 0,
  cut: () => new Uint8Array(0),
  nesting: 0,
};
let keyRead = "";

/**
 * Decodes exactly one MessagePack value, and allocates no more than the bytes hold. Throws `BAD_MESSAGE` for anything else.
 * The decoder of @msgpack/msgpack is slower, and refuses the keys `constructor` and `prototype`, which users' values may have.
 */
export function decode(message: Uint8Array, from: number, to: number, cut: Cut): unknown {
  if (message !== cursor.bytes) {
    cursor.view = new DataView(message.buffer, message.byteOffset, message.length);
    cursor.bytes = message;
  }
  cursor.at = from;
  cursor.end = to;
  cursor.cut = cut;
  cursor.nesting = 0;
  return readToEnd();
}

function readToEnd(): unknown {
  const value = read(0, ROOT);
  if (cursor.at !== cursor.end) throw malformed("there are extra bytes after its value");
  return value;
}

function read(depth: number, within: KnownKey): unknown {
  const head = cursor.bytes[take(1)]!;
  if (head < 0x80) return head;
  if (head < 0x90) return readObject(head & 0x0f, depth, within);
  if (head < 0xa0) return readArray(head & 0x0f, depth, within);
  if (head < 0xc0) return (head & 0x1f) > MAX_WORD ? readText(head & 0x1f) : readWord(head & 0x1f);
  if (head >= 0xe0) return head - 0x100;
  switch (head) {
    case 0xc0:
      return null;
    case 0xc2:
      return false;
    case 0xc3:
      return true;
    case 0xc4:
    case 0xc5:
    case 0xc6:
      return readBytes(readUint(1 << (head - 0xc4)));
    case 0xc7:
    case 0xc8:
    case 0xc9:
      return readExtension(readUint(1 << (head - 0xc7)));
    case 0xca:
      return cursor.view.getFloat32(take(4));
    case 0xcb:
      return cursor.view.getFloat64(take(8));
    case 0xcc:
    case 0xcd:
    case 0xce:
      return readUint(1 << (head - 0xcc));
    case 0xcf:
      return readUint(4) * 0x1_0000_0000 + readUint(4);
    case 0xd0:
    case 0xd1:
    case 0xd2:
      return readSigned(1 << (head - 0xd0));
    case 0xd3:
      return readSigned(4) * 0x1_0000_0000 + readUint(4);
    case 0xd4:
    case 0xd5:
    case 0xd6:
    case 0xd7:
    case 0xd8:
      return readExtension(1 << (head - 0xd4));
    case 0xd9:
    case 0xda:
    case 0xdb:
      return readText(readUint(1 << (head - 0xd9)));
    case 0xdc:
    case 0xdd:
      return readArray(readUint(2 << (head - 0xdc)), depth, within);
    case 0xde:
    case 0xdf:
      return readObject(readUint(2 << (head - 0xde)), depth, within);
    default:
      throw malformed(`byte 0x${head.toString(16)} is not MessagePack`);
  }
}

/** Moves the cursor past `size` bytes, and returns their offset. */
function take(size: number): number {
  const { at } = cursor;
  if (at + size > cursor.end) throw malformed("it ends too early");
  cursor.at = at + size;
  return at;
}

/** @param size 1, 2 or 4 bytes */
function readUint(size: number): number {
  const at = take(size);
  if (size === 1) return cursor.view.getUint8(at);
  return size === 2 ? cursor.view.getUint16(at) : cursor.view.getUint32(at);
}

function readSigned(size: number): number {
  const unused = 32 - 8 * size;
  return (readUint(size) << unused) >> unused;
}

function readBytes(length: number): Uint8Array {
  const { bytes, cut } = cursor;
  return cut(bytes.buffer as ArrayBuffer, bytes.byteOffset + take(length), length);
}

function readText(length: number): string {
  const { bytes, view } = cursor;
  const start = take(length);
  const stop = start + length;
  let ascii = true;
  let i = start;
  for (const last = stop - 4; i <= last && (view.getInt32(i, true) & 0x8080_8080) === 0;) i += 4;
  for (; i < stop; i++) {
    const byte = bytes[i]!;
    if (byte < 0x80) continue;
    if (byte === 0xed && isSurrogate(i, stop)) return withSurrogates(start, stop);
    ascii = false;
  }
  return ascii ? asciiAt(bytes, start, length) : utf8Slice.call(bytes, start, stop);
}

/** The library's encoder writes half of a surrogate pair in a short text as three bytes, which UTF-8 forbids. */
function isSurrogate(at: number, stop: number): boolean {
  return at + 3 <= stop && (cursor.view.getUint16(at + 1) & 0xe0c0) === 0xa080;
}

function withSurrogates(start: number, stop: number): string {
  const { bytes } = cursor;
  let text = "";
  let from = start;
  for (let i = start; i < stop; i++) {
    if (bytes[i] !== 0xed || !isSurrogate(i, stop)) continue;
    const half = 0xd000 | ((bytes[i + 1]! & 0x3f) << 6) | (bytes[i + 2]! & 0x3f);
    text += utf8Slice.call(bytes, from, i) + String.fromCharCode(half);
    from = i + 3;
  }
  return text + utf8Slice.call(bytes, from, stop);
}

/** Reads a short string through a cache, because keys and short values such as symbols repeat from message to message. */
function readWord(length: number): string {
  const { bytes } = cursor;
  const start = take(length);
  const stop = start + length;
  let hash = length;
  for (let i = start; i < stop; i++) hash = (hash * 31 + bytes[i]!) & (WORD_CACHE_SIZE - 1);
  const known = words[hash];
  if (known !== undefined && known.length === length) {
    let i = 0;
    while (i < length && known.charCodeAt(i) === bytes[start + i]) i++;
    if (i === length) return known;
  }
  cursor.at = start;
  const word = readText(length);
  if (word.length === length) words[hash] = word;
  return word;
}

function assertDepth(count: number, depth: number): void {
  if (depth >= MAX_DEPTH && count > 0)
    throw malformed(`it is nested deeper than ${MAX_DEPTH} levels`);
}

function readArray(count: number, depth: number, within: KnownKey): unknown[] {
  assertDepth(count, depth);
  const list: unknown[] = [];
  for (let i = 0; i < count; i++) list.push(read(depth + 1, within));
  return list;
}

function readObject(count: number, depth: number, within: KnownKey): Record<string, unknown> {
  assertDepth(count, depth);
  const object: Record<string, unknown> = {};
  let last = within;
  for (let i = 0; i < count; i++) {
    last = readKey(last, i === 0, depth);
    const key = keyRead;
    object[key] = read(depth + 1, last);
  }
  return object;
}

/** Reads a key into `keyRead`. Returns the known key that predicts the next key. */
function readKey(before: KnownKey, isFirst: boolean, depth: number): KnownKey {
  const { view, at, end } = cursor;
  const guess = isFirst ? before.inner : before.next;
  if (guess !== undefined && at + guess.size + 3 <= end && guess.isAt(view, at)) {
    keyRead = guess.text;
    cursor.at = at + guess.size;
    return guess;
  }
  const key = read(depth + 1, before);
  if (typeof key !== "string" && typeof key !== "number")
    throw malformed("a key is neither a text nor a number");
  if (key === "__proto__") throw malformed("the key __proto__ is not allowed");
  keyRead = String(key);
  return learn(keyRead, before, isFirst);
}

function readExtension(length: number): unknown {
  const type = readSigned(1);
  if (type === EXT_SET) return new Set(readList(length));
  if (type === EXT_MAP) return toMap(readList(length));
  if (type === EXT_BIGINT) return toBigInt(readText(length));
  const data = readBytes(length);
  return type === EXT_TIMESTAMP ? toDate(data) : new ExtData(type, data);
}

/** Reads the content of a Map or a Set, in which the depth of arrays and objects counts anew. */
function readList(length: number): unknown[] {
  if (++cursor.nesting > MAX_DEPTH) throw malformed("Maps and Sets are nested too deep");
  const { end } = cursor;
  cursor.at = take(length);
  cursor.end = cursor.at + length;
  const list = readToEnd();
  cursor.end = end;
  cursor.nesting--;
  if (!Array.isArray(list)) throw malformed("a Map or Set is not written as one");
  return list;
}

function toMap(flat: readonly unknown[]): Map<unknown, unknown> {
  if (flat.length % 2 !== 0) throw malformed("a Map has a key without a value");
  const map = new Map<unknown, unknown>();
  for (let i = 0; i < flat.length; i += 2) map.set(flat[i], flat[i + 1]);
  return map;
}

function toDate(data: Uint8Array): Date {
  if (![4, 8, 12].includes(data.length)) throw malformed("a date is not written as one");
  const date = decodeTimestampExtension(data);
  if (Number.isNaN(date.getTime())) throw malformed("a date is out of range");
  return date;
}

function toBigInt(text: string): bigint {
  if (!/^-?[0-9a-f]+$/.test(text)) throw malformed("a bigint is not written as one");
  return text.startsWith("-") ? -BigInt(`0x${text.slice(1)}`) : BigInt(`0x${text}`);
}
