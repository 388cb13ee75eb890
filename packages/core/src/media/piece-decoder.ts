/** The byte order marks. The longer ones come first. */
const MARKS = [
  { name: "UTF-32", encoding: undefined, bytes: [0xff, 0xfe, 0, 0] },
  { name: "UTF-32", encoding: undefined, bytes: [0, 0, 0xfe, 0xff] },
  { name: "UTF-8", encoding: "utf-8", bytes: [0xef, 0xbb, 0xbf] },
  { name: "UTF-16", encoding: "utf-16le", bytes: [0xff, 0xfe] },
  { name: "UTF-16", encoding: "utf-16be", bytes: [0xfe, 0xff] },
] as const;
const SAVE = "Save it as UTF-8.";
const NO_BYTES = new Uint8Array();

/** Decodes chunks of UTF-8, or of UTF-16 with a byte order mark. Refuses other encodings by name, as a guess could garble the text. */
export class PieceDecoder {
  readonly #what: string;
  readonly #fail: (message: string) => Error;
  #decoder: InstanceType<typeof TextDecoder> | undefined;
  #isUtf8 = true;
  /** The number of bytes before the current chunk. */
  #offset = 0;
  #first: Uint8Array = NO_BYTES;
  /** The bytes of an incomplete character at the end of the previous chunk. */
  #open: Uint8Array = NO_BYTES;

  /**
   * @param what names the text at the start of an error message
   * @param fail creates the error to throw for an unsupported encoding
   */
  constructor(what: string, fail: (message: string) => Error) {
    this.#what = what;
    this.#fail = fail;
  }

  take(piece: Uint8Array): string {
    if (this.#decoder !== undefined) return this.#decode(piece);
    this.#first = this.#first.length === 0 ? piece : Buffer.concat([this.#first, piece]);
    return this.#first.length < 4 ? "" : this.#begin();
  }

  /** Returns the rest of the text after the last piece. */
  end(): string {
    const text = this.#decoder === undefined ? this.#begin() : "";
    return text + this.#decode(NO_BYTES, false);
  }

  #begin(): string {
    const first = this.#first;
    const mark = MARKS.find(({ bytes }) => bytes.every((byte, at) => first[at] === byte));
    const pairs = [first[0] === 0 && first[1] !== 0, first[1] === 0 && first[0] !== 0];
    if (mark === undefined && first.length > 1 && pairs.includes(true)) {
      throw this.#refusal("UTF-16 without its mark at the beginning");
    }
    if (mark !== undefined && mark.encoding === undefined) throw this.#refusal(mark.name);
    this.#isUtf8 = mark?.encoding === undefined || mark.encoding === "utf-8";
    this.#decoder = new TextDecoder(mark?.encoding ?? "utf-8", { fatal: true });
    this.#first = NO_BYTES;
    return this.#decode(first);
  }

  #decode(piece: Uint8Array, more = true): string {
    const bytes = this.#open.length === 0 ? piece : Buffer.concat([this.#open, piece]);
    try {
      const text = this.#decoder!.decode(piece, { stream: more });
      this.#offset += piece.length;
      this.#open = unfinished(bytes);
      return text;
    } catch {
      throw this.#isUtf8 ? this.#broken(bytes) : this.#refusal("UTF-16, broken or cut off");
    }
  }

  /** @param bytes the chunk that cannot be decoded, preceded by the incomplete character of the previous chunk */
  #broken(bytes: Uint8Array): Error {
    const at = invalidAt(bytes);
    const byte = bytes[at]!.toString(16).padStart(2, "0");
    const place = this.#offset - this.#open.length + at + 1;
    const text = `${this.#what} is not in UTF-8: byte ${place} is 0x${byte}, as in Windows-1252 (Latin-1) and other older encodings.`;
    return this.#fail(`${text} ${SAVE}`);
  }

  #refusal(encoding: string): Error {
    return this.#fail(`${this.#what} is in ${encoding}, which cannot be read. ${SAVE}`);
  }
}

/** Returns the offset of the first character that is not valid UTF-8. */
function invalidAt(bytes: Uint8Array): number {
  const isSound = (length: number): boolean => {
    try {
      new TextDecoder("utf-8", { fatal: true }).decode(bytes.subarray(0, length), { stream: true });
      return true;
    } catch {
      return false;
    }
  };
  let [sound, broken] = [0, bytes.length + 1];
  while (broken - sound > 1) {
    const middle = (sound + broken) >> 1;
    if (isSound(middle)) sound = middle;
    else broken = middle;
  }
  return sound - unfinished(bytes.subarray(0, sound)).length;
}

/** Returns the trailing bytes that form an incomplete UTF-8 character. */
function unfinished(bytes: Uint8Array): Uint8Array {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back]!;
    if (byte >= 0x80 && byte < 0xc0) continue;
    const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : byte >= 0xc0 ? 2 : 1;
    return length > back ? bytes.slice(-back) : NO_BYTES;
  }
  return NO_BYTES;
}
