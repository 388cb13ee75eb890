import { MeshError, decodePayload, encodePayload } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import type { LinkSubscription } from "../connection/link.ts";
import { isDecidedConflict, noneWithoutStream } from "../jetstream/error.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import { KeyValueStream } from "./key-value-stream.ts";
import type { StoreContext } from "./store-context.ts";
import type { StoredMessage } from "../jetstream/stored-message.ts";

const KEY = "key.";
const GONE = "gone.";

/**
 * The bucket with the encryption keys of one forgettable contract: `key.<id>` until the key is erased, and the mark `gone.<id>` from then
 * on. Replacing and purging are disabled, because they would leave the old bytes in the broker's files. The broker republishes only marks,
 * never keys.
 */
export class KeyStore {
  readonly #js: JetStream;
  readonly #values: KeyValueStream;

  constructor(context: Pick<StoreContext, "link" | "subjects">, js: JetStream, bucket: string) {
    const name = `${context.subjects.mesh}-${bucket}`;
    const prefix = `$KV.${name}.`;
    const republishPrefix = context.subjects.bucket(bucket, "");
    this.#js = js;
    this.#values = new KeyValueStream(context.link, js, {
      name: `KV_${name}`,
      prefix,
      republishPrefix,
      storage: "file",
      madeByUse: false,
      config: {
        description: "Plexus: a key for each id; without it, what is stored cannot be read",
        discard_new_per_subject: true,
        deny_delete: false,
        republish: { src: `${prefix}${GONE}*`, dest: `${republishPrefix}${GONE}{{wildcard(1)}}` },
      },
    });
  }

  async make(): Promise<void> {
    await this.#values.make();
  }

  key(token: string): Promise<StoredMessage | undefined> {
    return this.#read(KEY + token);
  }

  /** Reads the tombstone that marks an id as forgotten. Undefined if the id is not forgotten. */
  mark(token: string): Promise<StoredMessage | undefined> {
    return this.#read(GONE + token);
  }

  /** Stores an id's key, unless the id already has one. */
  addKey(token: string, key: Uint8Array): Promise<void> {
    return this.#add(KEY + token, key);
  }

  addMark(token: string, keyId: string): Promise<void> {
    return this.#add(GONE + token, Buffer.from(keyId, "hex"));
  }

  /** Deletes a key, and has the broker overwrite its bytes in the stream's files. */
  async erase(token: string): Promise<void> {
    const found = await this.key(token);
    if (found === undefined) return;
    const { name } = this.#values;
    let failure: unknown;
    await this.#js
      .api(`STREAM.MSG.DELETE.${name}`, { seq: found.sequence, no_erase: false })
      .catch((error: unknown) => (failure = error)); // another process may have been faster
    if ((await this.key(token)) === undefined) return;
    throw failure ?? new MeshError("TIMEOUT", `Stream ${name} still has the key.`);
  }

  /** Calls `listener` with the escaped id each time that an id is marked as forgotten from now on. */
  follow(listener: (token: string) => void): LinkSubscription {
    return this.#values.follow(`${GONE}*`, ({ key }) => listener(key.slice(GONE.length)));
  }

  #read(key: string): Promise<StoredMessage | undefined> {
    const values = this.#values;
    return noneWithoutStream(this.#js.last(values.name, values.subject(key)));
  }

  async #add(key: string, value: Uint8Array): Promise<void> {
    const bytes = Uint8Array.from(encodePayload(value));
    await this.#values.write(key, bytes, { revision: 0 }).catch(ignoring(isDecidedConflict));
  }
}

/** Returns the bytes of a stored encryption key, or of a forgotten key's tombstone. Throws `UNTRUSTED` or `BAD_MESSAGE`. */
export function bytesOf({ data, subject }: StoredMessage): Uint8Array {
  const value = decodePayload(data);
  if (value instanceof Uint8Array) return value;
  throw new MeshError("BAD_MESSAGE", `What is stored on ${subject} is no key and no mark.`);
}
