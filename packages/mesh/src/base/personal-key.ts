import { createHmac, randomBytes } from "node:crypto";
import { MeshError, decodePayload, encodePayload } from "@plexus/core";
import { BOX_BYTES, box, unbox } from "@plexus/core/keys";

/** Identifies an encryption key. The label precedes the ciphertext unencrypted, and is authenticated with it. */
export interface KeyLabel {
  readonly bucket: string;
  /** The id of the person or thread, as `escapeKey` writes it. */
  readonly token: string;
  /** A random id, which reveals nothing about the person or the key. */
  readonly keyId: string;
}

// Encrypted bytes are: MARK, VERSION, length of the label, label, nonce, ciphertext, tag.
const MARK = 0xc1; // MessagePack never uses this byte, so no plaintext payload begins with it
const VERSION = 1;
const HEAD = 3;
const LABEL =
  /^(keys~(?:journal|state|agent|decision)~[\w-]{1,63}) ([\w=-]{1,128}) ([0-9a-f]{16})$/;
const ID_BYTES = 8;
const KEY_BYTES = 32;

/** The most that encryption adds, in bytes. */
export const ENCRYPTION_BYTES = HEAD + 255 + BOX_BYTES;

/** Generates a key in its stored form: an id, an encryption secret and a digest secret. */
export function newKeyBytes(): Uint8Array {
  return randomBytes(ID_BYTES + 2 * KEY_BYTES);
}

/** Returns the key id in a stored key, or in the tombstone of a forgotten key. */
export function keyIdOf(stored: Uint8Array): string {
  return Buffer.from(stored.subarray(0, ID_BYTES)).toString("hex");
}

/** True for the output of {@link PersonalKey.encrypt}, and false for every plaintext payload. */
export function isEncrypted(bytes: unknown): boolean {
  return bytes instanceof Uint8Array && bytes[0] === MARK && bytes[1] === VERSION;
}

/** Reads the key label at the start of encrypted bytes. Throws `BAD_MESSAGE` if there is no valid label. */
export function labelOf(encrypted: Uint8Array): KeyLabel {
  if (isEncrypted(encrypted)) {
    const label = Buffer.from(encrypted.subarray(HEAD, HEAD + encrypted[2]!)).toString("latin1");
    const [, bucket, token, keyId] = LABEL.exec(label) ?? [];
    if (bucket && token && keyId) return { bucket, token, keyId };
  }
  throw new MeshError("BAD_MESSAGE", "An encrypted record does not name its key.");
}

/** The encryption key of one id in one forgettable contract. */
export class PersonalKey implements KeyLabel {
  readonly bucket: string;
  readonly token: string;
  readonly keyId: string;
  readonly #secret: Uint8Array;
  readonly #digestSecret: Uint8Array;
  readonly #head: Uint8Array;

  /** Throws `KEY_MISSING` if `stored` does not have the length of a key. */
  constructor(bucket: string, token: string, stored: Uint8Array) {
    if (stored.length !== ID_BYTES + 2 * KEY_BYTES) throw keyMissing({ bucket, token });
    this.bucket = bucket;
    this.token = token;
    this.keyId = keyIdOf(stored);
    this.#secret = Uint8Array.from(stored.subarray(ID_BYTES, ID_BYTES + KEY_BYTES));
    this.#digestSecret = Uint8Array.from(stored.subarray(ID_BYTES + KEY_BYTES));
    const label = Buffer.from(`${bucket} ${token} ${this.keyId}`, "latin1");
    this.#head = Uint8Array.of(MARK, VERSION, label.length, ...label);
  }

  encrypt(clear: Uint8Array): Uint8Array {
    return Buffer.concat([this.#head, box(this.#secret, this.#head, clear)]);
  }

  /** Throws `KEY_MISSING` if another key encrypted the bytes, and `BAD_MESSAGE` if the bytes were altered. */
  decrypt(encrypted: Uint8Array): Uint8Array {
    const start = this.#head.length;
    if (Buffer.compare(this.#head, encrypted.subarray(0, start)) !== 0) {
      throw keyMissing(labelOf(encrypted));
    }
    try {
      return unbox(this.#secret, this.#head, encrypted.subarray(start));
    } catch (cause) {
      const text = `A record that is encrypted with key ${this.keyId} of bucket ${this.bucket} is damaged.`;
      throw new MeshError("BAD_MESSAGE", text, { cause });
    }
  }

  /** Leaves out the label, which names the person. The reader must know whose key it needs. */
  get unlabeled() {
    return {
      encrypt: (clear: Uint8Array) => box(this.#secret, this.#head, clear),
      decrypt: (boxed: unknown) => this.decrypt(Buffer.concat([this.#head, boxed as Uint8Array])),
    };
  }

  encryptValue(value: unknown): Uint8Array {
    return this.encrypt(encodePayload(value));
  }

  decryptValue(encrypted: Uint8Array): unknown {
    return decodePayload(this.decrypt(encrypted));
  }

  /** Returns an HMAC of the text. Equal texts have equal digests, but nobody can test a guess without the key. */
  digest(text: string): string {
    return createHmac("sha256", this.#digestSecret).update(text).digest("base64url");
  }
}

/** Creates the error for a key that is missing although it was never forgotten. */
export function keyMissing({ bucket, token }: Omit<KeyLabel, "keyId">): MeshError {
  return new MeshError(
    "KEY_MISSING",
    `What is stored about ${token} is encrypted with a key that is not in bucket ${bucket}, and was not forgotten. Restore that bucket from its backup; move a journal to another mesh with \`plexus journal export --decrypt\`.`,
  );
}
