import { createHash, randomBytes } from "node:crypto";
import { DiscardPolicy, type StreamInfo } from "@nats-io/jetstream";
import { MeshError, STREAM_FULL, isMeshError, type Subjects } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { noneWithoutStream, unknownOutcome } from "../jetstream/error.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { StoredMessage } from "../jetstream/stored-message.ts";
import { valueBucket } from "../streams/mesh-streams.ts";
import { Streams } from "../streams/streams.ts";

/** An object's metadata, from its description in the bucket. */
export interface StoredObject {
  readonly name: string;
  readonly size: number;
  readonly chunks: number;
  /** The id in the subject of the object's chunks. Rewriting an object gives it a new upload id. */
  readonly upload: string;
  /** The sequence of the object's description, which is written last. */
  readonly sequence: number;
  /** When the object was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
  /** How long the object is kept even if no record refers to it. */
  readonly leaseMs: number;
}

const CHUNK_BYTES = 256 * 1024; // small, because heartbeats share the connection
const CHUNKS_AT_ONCE = 16;
const TIMEOUT_MS = 5_000;
const REPLACING = { headers: { "Nats-Rollup": "sub" }, timeoutMs: TIMEOUT_MS };
const MIN_LEASE_MS = 10_000;
const MAX_LEASE_MS = 600_000;

/**
 * The NATS object store bucket (ADR-20) that holds the large values of one set of task streams. It does
 * without `@nats-io/obj`, which reads with a push consumer. A role could point that consumer at any
 * subject, and it waits forever for an object that is deleted during the read.
 */
export class ObjectBucket {
  readonly stream: string;
  readonly #bucket: string;
  readonly #link: Link;
  readonly #js: JetStream;
  #leaseMs = MAX_LEASE_MS;

  constructor(link: Link, js: JetStream, { mesh, owner }: Subjects) {
    this.#bucket = valueBucket(mesh, owner);
    this.stream = `OBJ_${this.#bucket}`;
    this.#link = link;
    this.#js = js;
  }

  /** The lease of the objects that are written from now on. */
  get leaseMs(): number {
    return this.#leaseMs;
  }

  /** Caps the lease at the records' retention (0 means forever), so that objects do not outlive their records by much. */
  followRetention(keptMs: number): void {
    this.#leaseMs = Math.max(MIN_LEASE_MS, Math.min(keptMs || Infinity, MAX_LEASE_MS));
  }

  /** The best chunk size for the pieces passed to {@link put}. */
  get chunkBytes(): number {
    return Math.min(CHUNK_BYTES, this.#link.maxPayload);
  }

  make(): Promise<StreamInfo> {
    const streams = new Streams(this.#link);
    streams.assertJetStream();
    return streams.make({
      name: this.stream,
      description: "Plexus tasks: encrypted values that are too large for a message",
      subjects: [this.#chunksOf(">"), `$O.${this.#bucket}.M.>`],
      allow_rollup_hdrs: true,
      discard: DiscardPolicy.New,
    });
  }

  /** The broker's time. Returns undefined if the bucket does not exist, and does not create it. */
  async now(): Promise<number | undefined> {
    const info = await noneWithoutStream(this.#js.info(this.stream));
    return info && Date.parse(info.ts!);
  }

  /** Stores an object, replacing any of the same name. Rejects like `JetStream.publish`. */
  async put(
    name: string,
    size: number,
    pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  ): Promise<void> {
    this.#assertCapacity(await this.make().catch(noBucket), size);
    const replaced = await this.find(name);
    const upload = randomBytes(11).toString("hex");
    const subject = this.#chunksOf(upload);
    const content = await this.#upload(subject, pieces);
    const description = JSON.stringify({
      bucket: this.#bucket,
      name,
      nuid: upload,
      ...content,
      options: { max_chunk_size: this.chunkBytes },
      metadata: { lease: String(this.leaseMs) },
    });
    await this.#js.publish(this.#descriptionOf(name), Buffer.from(description), REPLACING);
    if (replaced) await this.#discard(this.#chunksOf(replaced.upload));
    // Count the chunks: if this process was paused for long, a sweep may have deleted the first ones as an abandoned upload.
    const { state } = await this.#js.info(this.stream, { subjects_filter: subject });
    if (state.subjects?.[subject] === content.chunks) return;
    throw unknownOutcome(`stream ${this.stream} has not all chunks of ${name}`);
  }

  /** Stores an object's chunks, and returns the fields that its description has about them. */
  async #upload(subject: string, pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>) {
    const { chunkBytes } = this;
    const hash = createHash("sha256");
    let [size, chunks] = [0, 0];
    try {
      for await (const piece of pieces) {
        hash.update(piece);
        size += piece.length;
        for (let at = 0; at < piece.length; at += chunkBytes, chunks++) {
          const chunk = piece.subarray(at, at + chunkBytes);
          await this.#js.publish(subject, chunk, { timeoutMs: TIMEOUT_MS });
        }
      }
    } catch (error) {
      await this.#discard(subject);
      throw error;
    }
    return { size, chunks, digest: `SHA-256=${paddedBase64Url(hash.digest())}` };
  }

  /** Deletes chunks that no description names. If that fails, the sweep deletes them later. */
  async #discard(subject: string): Promise<void> {
    await this.#js.purge(this.stream, subject).catch(() => undefined);
  }

  async find(name: string): Promise<StoredObject | undefined> {
    const found = await noneWithoutStream(this.#js.last(this.stream, this.#descriptionOf(name)));
    return found && described(found);
  }

  /** All objects, oldest first, as the stream's leader knows them. */
  async *all(): AsyncGenerator<StoredObject> {
    const next = (from: number) =>
      noneWithoutStream(this.#js.next(this.stream, `$O.${this.#bucket}.M.>`, from));
    for (let one = await next(1); one; one = await next(one.sequence + 1)) {
      const object = described(one);
      if (object) yield object;
    }
  }

  /** The chunks of an object in their order, a few at a time. Ends early if the object is deleted meanwhile. */
  async *read({ upload, chunks }: StoredObject): AsyncGenerator<Uint8Array> {
    const subject = this.#chunksOf(upload);
    for (let from = 1, left = chunks; left > 0;) {
      const some = await this.#js.page(this.stream, subject, from, Math.min(left, CHUNKS_AT_ONCE));
      if (some.length === 0) return;
      for (const { data } of some) yield data;
      from = some.at(-1)!.sequence + 1;
      left -= some.length;
    }
  }

  /** Deletes an object without the deletion marker that the library leaves. An object that was rewritten since is kept. */
  async remove({ name, sequence, upload }: StoredObject): Promise<void> {
    await this.#js.purge(this.stream, this.#descriptionOf(name), sequence);
    await this.#js.purge(this.stream, this.#chunksOf(upload));
  }

  /** The ids of all uploads that have chunks, finished or not. */
  async uploads(): Promise<string[]> {
    const subjects = await this.#js.subjects(this.stream, this.#chunksOf("*"));
    return subjects.map((subject) => subject.slice(subject.lastIndexOf(".") + 1));
  }

  /** Removes the chunks of an upload, if the last one was stored before a time. */
  async abandon(upload: string, before: number): Promise<void> {
    const last = await this.#js.last(this.stream, this.#chunksOf(upload));
    if (last && last.storedAt < before) await this.#js.purge(this.stream, last.subject);
  }

  /** Fails early if the stream has no room, instead of uploading until the broker refuses. */
  #assertCapacity({ config: { max_bytes: limit }, state }: StreamInfo, size: number): void {
    if (limit <= 0 || state.bytes + size <= limit) return;
    const text = `Stream ${this.stream} has room for ${Math.max(0, limit - state.bytes)} of its ${limit} bytes, and the value has ${size}. Raise its max_bytes.`;
    if (size > limit) throw new MeshError("MESSAGE_TOO_LARGE", text);
    throw new MeshError("LIMIT_EXCEEDED", text, { details: STREAM_FULL });
  }

  #chunksOf(upload: string): string {
    return `$O.${this.#bucket}.C.${upload}`;
  }

  #descriptionOf(name: string): string {
    return `$O.${this.#bucket}.M.${paddedBase64Url(Buffer.from(name))}`;
  }
}

function paddedBase64Url(bytes: Buffer): string {
  return bytes.toString("base64").replaceAll("+", "-").replaceAll("/", "_");
}

/** Reports a missing bucket as `MESSAGE_TOO_LARGE`. A host waits on `LIMIT_EXCEEDED`, but an account's stream limit rarely clears. */
function noBucket(cause: unknown): never {
  if (!isMeshError(cause, "LIMIT_EXCEEDED")) throw cause;
  const text = `A value does not fit into a message, and there is no store for large ones. ${cause.message}`;
  throw new MeshError("MESSAGE_TOO_LARGE", text, { cause });
}

/** Parses an object's description. Returns undefined for another tool's deletion marker, and for invalid data. */
function described({ data, sequence, storedAt }: StoredMessage): StoredObject | undefined {
  try {
    const { name, size, chunks, nuid, deleted, metadata } = JSON.parse(
      Buffer.from(data).toString(),
    ) as Pick<StoredObject, "name" | "size" | "chunks"> & {
      nuid: string;
      deleted?: boolean;
      metadata?: { lease?: string };
    };
    if (deleted || typeof name !== "string" || !/^\w+$/.test(nuid)) return undefined;
    const leaseMs = Math.min(Number(metadata?.lease) || Infinity, MAX_LEASE_MS);
    return { name, size, chunks, upload: nuid, sequence, storedAt, leaseMs };
  } catch {
    return undefined;
  }
}
