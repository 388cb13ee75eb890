import { asciiAt } from "../base/ascii.ts";
import { ROOT, learn, type KnownKey } from "./known-keys.ts";

/** The result of {@link decodePlain} for bytes that it leaves to the reference decoder, @msgpack/msgpack. */
export const NOT_PLAIN = Symbol("not plain");

const MAX_DEPTH = 90;
const WORD_CACHE_SIZE = 4_096;
const MAX_WORD = 12; // longer values are ids and prose, which do not repeat

const utf8Slice = Buffer.prototype.utf8Slice;
const words = Array.from<string | undefined>({ length: WORD_CACHE_SIZE });

/** Makes a binary value from a part of the message's memory. */
export type Cut = (buffer: ArrayBuffer, offset: number, length: number) => Uint8Array;

// The value being decoded. Decoding is synchronous and never nested, so one shared cursor is enough.
const cursor: { bytes: Uint8Array; view: DataView; at: number; end: number; cut: Cut | undefined } =
  {
    cut: undefined,
    bytes: Buffer.alloc(0),
    view: new DataView(new ArrayBuffer(0)),
    at: 0,
    end: 0,
  };
let keyRead = "";

/**
 * Fast path for the types in almost every payload: objects with string keys, arrays, strings, numbers, booleans and nil. It takes a
 * fraction of the time of @msgpack/msgpack, gives the same value, and allocates no more than the bytes hold. For anything else, including
 * malformed bytes, it returns `NOT_PLAIN`, and the caller falls back to that library.
 * @param cut without it, binary values are left to the library too
 */
export function decodePlain(
  message: Uint8Array,
  from = 0,
  to = message.length,
  cut?: Cut,
): unknown {
  if (message !== cursor.bytes) {
    cursor.view = new DataView(message.buffer, message.byteOffset, message.length);
    cursor.bytes = message;
  }
  cursor.at = from;
  cursor.end = to;
  cursor.cut = cut;
  const value = read(0, ROOT);
  return cursor.at === to ? value : NOT_PLAIN;
}

function read(depth: number, within: KnownKey): unknown {
  if (cursor.at >= cursor.end) return NOT_PLAIN;
  const head = cursor.bytes[cursor.at++]!;
  if (head < 0x80) return head;
  if (head < 0x90) return readMap(head & 0x0f, depth, within);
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
      return readBytes(readUint(1));
    case 0xc5:
      return readBytes(readUint(2));
    case 0xcb:
      return readDouble();
    case 0xcc:
      return readNumber(1);
    case 0xcd:
      return readNumber(2);
    case 0xce:
      return readNumber(4);
    case 0xcf:
      return readNumber(8);
    case 0xd0:
      return readSigned(1);
    case 0xd1:
      return readSigned(2);
    case 0xd2:
      return readSigned(4);
    case 0xd9:
      return readText(readUint(1));
    case 0xda:
      return readText(readUint(2));
    case 0xdc:
      return readArray(readUint(2), depth, within);
    case 0xde:
      return readMap(readUint(2), depth, within);
    default:
      return NOT_PLAIN;
  }
}

/** Returns NaN if the bytes end too early. Every length check then fails, so nothing more is read. */
function readUint(size: 1 | 2 | 4): number {
  const { view, at } = cursor;
  if (at + size > cursor.end) return Number.NaN;
  cursor.at = at + size;
  if (size === 1) return view.getUint8(at);
  return size === 2 ? view.getUint16(at) : view.getUint32(at);
}

function readNumber(size: 1 | 2 | 4 | 8): unknown {
  if (cursor.at + size > cursor.end) return NOT_PLAIN;
  return size === 8 ? readUint(4) * 0x1_0000_0000 + readUint(4) : readUint(size);
}

function readSigned(size: 1 | 2 | 4): unknown {
  const unused = 32 - 8 * size;
  return cursor.at + size > cursor.end ? NOT_PLAIN : (readUint(size) << unused) >> unused;
}

function readBytes(length: number): unknown {
  const { bytes, at, cut } = cursor;
  if (cut === undefined || !(at + length <= cursor.end)) return NOT_PLAIN;
  cursor.at = at + length;
  return cut(bytes.buffer as ArrayBuffer, bytes.byteOffset + at, length);
}

function readDouble(): unknown {
  if (cursor.at + 8 > cursor.end) return NOT_PLAIN;
  cursor.at += 8;
  return cursor.view.getFloat64(cursor.at - 8);
}

function readText(length: number): string | typeof NOT_PLAIN {
  const { bytes, view, at: start } = cursor;
  const stop = start + length;
  if (!(stop <= cursor.end)) return NOT_PLAIN;
  cursor.at = stop;
  let ascii = true;
  let i = start;
  for (const last = stop - 4; i <= last && (view.getInt32(i, true) & 0x8080_8080) === 0;) i += 4;
  for (; i < stop; i++) {
    const byte = bytes[i]!;
    if (byte < 0x80) continue;
    if (byte === 0xed) return NOT_PLAIN; // may encode a lone surrogate, which the reference decoder preserves
    ascii = false;
  }
  return ascii ? asciiAt(bytes, start, length) : utf8Slice.call(bytes, start, stop);
}

/** Reads a short string through a cache, because keys and short values such as symbols repeat from message to message. */
function readWord(length: number): string | typeof NOT_PLAIN {
  const { bytes, at: start } = cursor;
  const stop = start + length;
  if (stop > cursor.end) return NOT_PLAIN;
  let hash = length;
  for (let i = start; i < stop; i++) hash = (hash * 31 + bytes[i]!) & (WORD_CACHE_SIZE - 1);
  const known = words[hash];
  if (known !== undefined && known.length === length) {
    let i = 0;
    while (i < length && known.charCodeAt(i) === bytes[start + i]) i++;
    if (i === length) {
      cursor.at = stop;
      return known;
    }
  }
  const word = readText(length);
  if (typeof word === "symbol") return NOT_PLAIN;
  if (word.length === length) words[hash] = word;
  return word;
}

function readArray(count: number, depth: number, within: KnownKey): unknown {
  if (!(count <= cursor.end - cursor.at) || depth >= MAX_DEPTH) return NOT_PLAIN;
  const list: unknown[] = [];
  for (let i = 0; i < count; i++) {
    const item = read(depth + 1, within);
    if (typeof item === "symbol") return NOT_PLAIN;
    list.push(item);
  }
  return list;
}

function readMap(count: number, depth: number, within: KnownKey): unknown {
  if (!(count * 2 <= cursor.end - cursor.at) || depth >= MAX_DEPTH) return NOT_PLAIN;
  const map: Record<string, unknown> = {};
  let last: KnownKey | undefined = within;
  for (let i = 0; i < count; i++) {
    last = readKey(last, i === 0);
    if (last === undefined) return NOT_PLAIN;
    const key = keyRead;
    const value = read(depth + 1, last);
    if (typeof value === "symbol") return NOT_PLAIN;
    map[key] = value;
  }
  return map;
}

/** Reads a key into `keyRead`. Returns the known key that predicts the next key, or undefined if the fast path cannot read it. */
function readKey(before: KnownKey, isFirst: boolean): KnownKey | undefined {
  const { bytes, view, at, end } = cursor;
  const guess = isFirst ? before.inner : before.next;
  if (guess !== undefined && at + guess.size + 3 <= end && guess.isAt(view, at)) {
    keyRead = guess.text;
    cursor.at = at + guess.size;
    return guess;
  }
  const head = at < end ? bytes[cursor.at++]! : 0;
  if (head < 0xa0 || head > 0xbf) return undefined;
  const key = readWord(head & 0x1f);
  if (key === NOT_PLAIN || key === "__proto__") return undefined;
  keyRead = key;
  return learn(key, before, isFirst);
}
