import {
  MeshError,
  canceledError,
  demandValueSize,
  isMeshError,
  lasting,
  sleep,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { RequestOptions, StoreClient } from "../../runtime/store-client.ts";
import type { ObjectBucket, StoredObject } from "../../transport/stores/object-bucket.ts";
import { Reference } from "./reference.ts";

/** Client of the store that holds both the blobs and the records that refer to them. */
export type BlobContext = StoreClient<{ readonly objects: ObjectBucket }>;

const PATIENCE_MS = 30_000;
const LOOKS_IN_CLUSTER = 4; // lookups of a missing blob: a just-deposed stream leader does not know the newest objects
const LOOK_AGAIN_MS = 1_000;

/**
 * A large value that is being written to the object store. The writer stores the blob first, then the record with its reference. Between
 * the two writes, only the blob's lease protects it from the sweep.
 */
export class NewBlob {
  /** The encoded reference, which the record stores in place of the value. */
  readonly reference: Uint8Array;
  readonly content: Uint8Array;
  readonly #objects: ObjectBucket;
  readonly #owner: string;
  readonly #what: string;
  #storedMs = -Infinity;

  /**
   * Throws `MESSAGE_TOO_LARGE` if the value exceeds the size limit.
   * @param owner the name of the record that refers to the blob
   * @param encoded the result of `encodePayload`
   * @param what the start of error messages, such as `The input of risk.check`
   */
  constructor({ store }: BlobContext, owner: string, encoded: Uint8Array, what: string) {
    demandValueSize(what, encoded.length);
    this.content = lasting(encoded);
    this.reference = Reference.to(this.content).bytes;
    this.#objects = store.objects;
    this.#owner = owner;
    this.#what = what;
  }

  /** Uploads the blob, unless an earlier upload has over half of its lease left. Call before each write of the referring record. */
  async keep(): Promise<void> {
    const objects = this.#objects;
    if (nowMs() - this.#storedMs < objects.leaseMs / 2) return;
    const reference = new Reference(this.reference);
    try {
      await objects.put(nameOf(this.#owner, reference), reference.size, this.#pieces(reference));
    } catch (cause) {
      if (!isMeshError(cause, "UNAUTHORIZED")) throw cause;
      // Avoid the code UNAUTHORIZED: on that code a host waits, holding the value and its slot, until its credentials change.
      const text = `${this.#what} has ${reference.size} bytes, more than a message holds, and this process may not store large values. ${remedy(cause)}`;
      throw new MeshError("MESSAGE_TOO_LARGE", text, { cause });
    }
    this.#storedMs = nowMs();
  }

  *#pieces(reference: Reference): Generator<Uint8Array> {
    const { content } = this;
    const { chunkBytes } = this.#objects;
    const encrypt = reference.cipher();
    for (let at = 0; at < content.length; at += chunkBytes)
      yield encrypt(content.subarray(at, at + chunkBytes));
  }
}

/**
 * Reads the encoded value that a reference points to. The caller names the owning record, so a reference cannot reach another record's
 * blob. Rejects with `NO_VALUE` if the blob is deleted, and with `BAD_MESSAGE` if it is corrupt.
 */
export async function readBlob(
  context: BlobContext,
  owner: string,
  payload: Uint8Array,
  { untilMs = nowMs() + PATIENCE_MS, unneeded }: RequestOptions = {},
): Promise<Uint8Array> {
  const { objects } = context.store;
  const reference = new Reference(payload);
  const name = nameOf(owner, reference);
  const read = async (): Promise<Uint8Array> => {
    let looks = context.runtime.link.clustered ? LOOKS_IN_CLUSTER : 1;
    for (let tried: string | undefined; looks > 0;) {
      const object = await objects.find(name);
      if (object === undefined) {
        if (--looks > 0) await sleep(LOOK_AGAIN_MS);
        continue;
      }
      if (object.upload === tried) {
        const text = `The large value ${owner} in stream ${objects.stream} is damaged.`;
        throw new MeshError("BAD_MESSAGE", text);
      }
      const content = await download(objects, object, reference, unneeded);
      if (content) return content;
      tried = object.upload; // the blob may have been deleted or rewritten during the download
    }
    const text = `The large value ${owner} is not in stream ${objects.stream}: it was deleted, or has expired.`;
    throw new MeshError("NO_VALUE", text);
  };
  try {
    return await context.retryUntilDecided(read, { untilMs, ...(unneeded && { unneeded }) });
  } catch (cause) {
    if (!isMeshError(cause, "UNAUTHORIZED")) throw cause;
    const text = `${owner} is a large value, and this process may not read those. ${remedy(cause)}`;
    throw new MeshError("UNAUTHORIZED", text, { cause });
  }
}

/** Deletes a blob that no record needs any more. Never rejects: if the deletion fails, the sweep removes the blob later. */
export async function dropBlob(
  context: BlobContext,
  owner: string,
  payload: Uint8Array,
): Promise<void> {
  const { objects } = context.store;
  try {
    const object = await objects.find(nameOf(owner, new Reference(payload)));
    if (object) await objects.remove(object);
  } catch (err) {
    context.runtime.log.debug({ err, owner }, "a large value is deleted later");
  }
}

/** Parses a blob's name into the name of its record and the digest in that record's reference. */
export function readName({ name }: StoredObject): { owner: string; digest: Buffer } {
  const dot = name.lastIndexOf(".");
  return { owner: name.slice(0, dot), digest: Buffer.from(name.slice(dot + 1), "hex") };
}

function nameOf(owner: string, { digest }: Reference): string {
  return `${owner}.${digest}`;
}

/** Downloads and decrypts a blob. Returns undefined if its size or digest does not match the reference. */
async function download(
  objects: ObjectBucket,
  object: StoredObject,
  reference: Reference,
  unneeded: (() => boolean) | undefined,
): Promise<Uint8Array | undefined> {
  const content = new Uint8Array(reference.size);
  const [decrypt, hasher] = [reference.cipher(), reference.hasher()];
  let at = 0;
  for await (const chunk of objects.read(object)) {
    if (unneeded?.()) throw canceledError("The large value is not needed any more.");
    if (at + chunk.length > content.length) return undefined;
    const clear = decrypt(chunk);
    hasher.update(clear);
    content.set(clear, at);
    at += clear.length;
  }
  return at === content.length && hasher.digest("hex") === reference.digest ? content : undefined;
}

/** Returns advice for a refused write of a large value. A role's task rights cover large values, unless an earlier release issued it. */
function remedy({ message, details }: MeshError): string {
  const { role, external } = (details ?? {}) as { role?: string; external?: boolean };
  if (role === undefined) return `${message} The guide "Large values" lists all permissions.`;
  if (external) return `Give the broker's user of role ${role} what permissionsOf() lists today.`;
  return `Role ${role} was issued or provisioned by an earlier release. As an admin, run plexus auth push with this release.`;
}
