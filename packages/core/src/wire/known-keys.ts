/** Bytes of the longest key that is kept, with its header. */
export const KEY_BYTES = 16;
const MAX_KEYS = 2_048;
const MAX_TURNED_AWAY = 100_000;
const FITS = /^[ -~]{1,15}$/;

/** The keys of objects that come often, in their order. */
export interface Shape {
  readonly count: number;
  /** Reads an object of so many keys, from behind its first one. */
  readonly read: (depth: number, first: KnownKey) => unknown;
}

/**
 * A key of objects, as MessagePack writes it. Messages repeat their keys in one order, so each key remembers which came after it.
 * The codec checks that guess, and then handles four bytes at a time. A wrong guess costs only time.
 */
export class KnownKey {
  readonly text: string;
  readonly size: number = 0;
  /** The key that last followed this one in its object. */
  next: KnownKey | undefined;
  /** The first key of the last object within this one's value. */
  inner: KnownKey | undefined;
  /** Of the objects that begin with this key. */
  shapes: readonly Shape[] = [];
  /** How many of them have been read without one. */
  unshaped = 0;
  readonly #a: number = 0;
  readonly #b: number = 0;
  readonly #c: number = 0;
  readonly #d: number = 0;
  readonly #lastMask: number = 0;

  constructor(text: string) {
    this.text = Object.keys({ [text]: 0 })[0]!; // the engine's own copy, which it compares by address
    this.size = text.length + 1;
    const bytes = Buffer.alloc(KEY_BYTES);
    bytes[0] = 0xa0 | text.length;
    bytes.write(text, 1, "latin1");
    this.#a = bytes.readInt32LE(0);
    this.#b = bytes.readInt32LE(4);
    this.#c = bytes.readInt32LE(8);
    this.#d = bytes.readInt32LE(12);
    this.#lastMask = ~(-256 << (8 * (text.length % 4)));
  }

  /** May write up to {@link KEY_BYTES}. */
  write(view: DataView, at: number): void {
    view.setInt32(at, this.#a, true);
    view.setInt32(at + 4, this.#b, true);
    if (this.size <= 8) return;
    view.setInt32(at + 8, this.#c, true);
    view.setInt32(at + 12, this.#d, true);
  }

  /** May read three bytes beyond its size. */
  isAt(view: DataView, at: number): boolean {
    const { size } = this;
    const a = view.getInt32(at, true);
    if (size <= 4) return (a & this.#lastMask) === this.#a;
    if (a !== this.#a) return false;
    const b = view.getInt32(at + 4, true);
    if (size <= 8) return (b & this.#lastMask) === this.#b;
    if (b !== this.#b) return false;
    const c = view.getInt32(at + 8, true);
    if (size <= 12) return (c & this.#lastMask) === this.#c;
    return c === this.#c && (view.getInt32(at + 12, true) & this.#lastMask) === this.#d;
  }
}

/** Stands for the key of a whole payload. */
export const ROOT = new KnownKey("");
/** Stands for every key that is not kept. */
const OTHER = new KnownKey("");

const keys = new Map<string, KnownKey>();
let turnedAway = 0;

/** Notes that `text` has come after the key `before`, or as the first one within it. Returns what to guess the next key from. */
export function learn(text: string, before: KnownKey, isFirst: boolean): KnownKey {
  const key = text.length < KEY_BYTES ? (keys.get(text) ?? admit(text)) : undefined;
  if (isFirst) before.inner = key;
  else before.next = key;
  return key ?? OTHER;
}

/** Keys that are ids fill the table: so it begins anew once in a while. */
function admit(text: string): KnownKey | undefined {
  if (keys.size >= MAX_KEYS) {
    if (++turnedAway < MAX_TURNED_AWAY) return undefined;
    turnedAway = 0;
    for (const key of keys.values()) key.next = key.inner = undefined;
    keys.clear();
  }
  if (!FITS.test(text)) return undefined;
  const key = new KnownKey(text);
  keys.set(key.text, key);
  return key;
}
