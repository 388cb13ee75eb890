/** The size in bytes of the longest cached key, including its header. */
export const KEY_BYTES = 16;
const MAX_KEYS = 2_048;
const MAX_TURNED_AWAY = 100_000;
const FITS = /^[ -~]{1,15}$/;

/**
 * A cached object key with its MessagePack bytes. Messages repeat their keys in the same order, so each key remembers its successor. The
 * codec checks that prediction, and then handles four bytes at a time. A wrong prediction costs only time.
 */
export class KnownKey {
  readonly text: string;
  readonly size: number = 0;
  /** The key that followed this key in the last object that had it. It predicts the next key. */
  next: KnownKey | undefined;
  /** If this key's value was an object last time: the first key of that object. It predicts the next nested key. */
  inner: KnownKey | undefined;
  readonly #a: number = 0;
  readonly #b: number = 0;
  readonly #c: number = 0;
  readonly #d: number = 0;
  readonly #lastMask: number = 0;

  constructor(text: string) {
    this.text = Object.keys({ [text]: 0 })[0]!; // V8's interned copy of the string, which it compares by address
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

  /** Writes the encoded key. May overwrite up to {@link KEY_BYTES} bytes. */
  write(view: DataView, at: number): void {
    view.setInt32(at, this.#a, true);
    view.setInt32(at + 4, this.#b, true);
    if (this.size <= 8) return;
    view.setInt32(at + 8, this.#c, true);
    view.setInt32(at + 12, this.#d, true);
  }

  /** Whether the bytes at `at` are this key. May read up to three bytes beyond the key. */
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

/** The pseudo-key of a payload's top-level value. */
export const ROOT = new KnownKey("");
/** The placeholder for any key that is not cached. */
const OTHER = new KnownKey("");

const keys = new Map<string, KnownKey>();
let turnedAway = 0;

/** Updates the key predictions: `text` followed the key `before`, or began the object in its value. Returns the cache entry for `text`. */
export function learn(text: string, before: KnownKey, isFirst: boolean): KnownKey {
  const key = text.length < KEY_BYTES ? (keys.get(text) ?? admit(text)) : undefined;
  if (isFirst) before.inner = key;
  else before.next = key;
  return key ?? OTHER;
}

/** Adds a key to the cache. Ids used as keys can fill the cache, so a full cache is cleared from time to time. */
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
