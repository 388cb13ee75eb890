import { DiscardPolicy, RetentionPolicy } from "@nats-io/jetstream";
import { MeshError, STREAM_FULL, mapConcurrently, type Subjects } from "@plexus/core";
import { MAX_CONTENT, nameOf, type ContentName } from "@plexus/workspace";
import { unlessConflict } from "../../base/expected-errors.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { StoredMessage } from "../jetstream/stored-message.ts";
import type { Link } from "../connection/link.ts";
import { LazyStore } from "./lazy-store.ts";

/** The chunk size of file contents, a quarter of the broker's default limit. Fixed, because readers derive the chunk count from it. */
const PART = 256 * 1024;
const PARTS_AT_ONCE = 16;
const ABSENT = "absent";
/** The stream metadata key for the hash of a content that a prune is deleting without a spare copy, because the store is full. */
export const DELETING = "plexus-deleting";

/** The subject on which a prune keeps a backup copy of a file's chunk, until it knows that no commit needs the chunk. */
export function spareOf(subject: string, sequence: number): string {
  return `${subject}-${sequence}`;
}

/** The inverse of {@link spareOf}. Returns undefined for the subject of an original part. */
export function originalOf(spare: string): { subject: string; sequence: number } | undefined {
  const [, subject, sequence] = /^(.+\.\d+)-(\d+)$/.exec(spare) ?? [];
  return subject === undefined ? undefined : { subject, sequence: Number(sequence) };
}

/**
 * Stores file contents by hash, in one message per 256 KiB part. Each subject keeps only its first message, so writing the same content
 * again stores nothing.
 */
export class BlobStore extends LazyStore {
  readonly stream: string;
  readonly #js: JetStream;
  readonly #subjects: Subjects;

  constructor(js: JetStream, link: Link, subjects: Subjects) {
    super(link);
    this.#js = js;
    this.#subjects = subjects;
    this.stream = `${subjects.mesh}-blobs`;
  }

  /** Stores a content. Rejects with `MESSAGE_TOO_LARGE` beyond {@link MAX_CONTENT}; safe to repeat. */
  async put(content: Uint8Array, path = "A file"): Promise<ContentName> {
    const name = nameOf(content);
    if (name.size > MAX_CONTENT) {
      const text = `${path} has ${name.size} bytes, more than the ${MAX_CONTENT} that a file of a workspace may have.`;
      throw new MeshError("MESSAGE_TOO_LARGE", text);
    }
    await this.open();
    await inParts(name.size, async (part) => {
      const bytes = content.subarray(part * PART, (part + 1) * PART);
      await unlessConflict(this.#js.publish(this.#subjects.blob(name.hash, part), bytes)); // a conflict means that this chunk is already stored
    });
    return name;
  }

  /** Reads a content and checks it against its name. Rejects with `NO_FILE` if it is not there, `BAD_MESSAGE` if it is damaged. */
  async get({ hash, size }: ContentName): Promise<Uint8Array> {
    await this.open();
    const content = new Uint8Array(size);
    await inParts(size, async (part) => {
      const subject = this.#subjects.blob(hash, part);
      const [near] = await this.#js.lastOf(this.stream, [subject]);
      const found = near ?? (await this.#find(hash, subject)); // a replica may be behind its leader
      if (found === undefined) {
        throw new MeshError("NO_FILE", `The content ${hash} is not stored.`, { details: ABSENT });
      }
      const room = Math.min(PART, size - part * PART);
      content.set(found.data.subarray(0, room), part * PART);
    });
    if (nameOf(content).hash === hash) return content;
    throw new MeshError("BAD_MESSAGE", `What is stored as the content ${hash} has another hash.`);
  }

  /** Whether the stream's leader has all parts of a content. Rejects with `LIMIT_EXCEEDED` if it is marked as {@link DELETING}. */
  async has({ hash, size }: ContentName): Promise<boolean> {
    await this.open();
    const { config, state } = await this.#js.info(this.stream, {
      subjects_filter: this.#all(hash),
    });
    if (config.metadata?.[DELETING] === hash) {
      const text = `The store is full, and a prune is deleting the content ${hash}. Commit again when a prune of contents has ended.`;
      throw new MeshError("LIMIT_EXCEEDED", text, { details: STREAM_FULL });
    }
    const parts = Math.ceil(size / PART);
    for (let part = 0; part < parts; part++)
      if (!state.subjects?.[this.#subjects.blob(hash, part)]) return false;
    return true;
  }

  /** Finds a file's chunk or its backup copy. A prune restores the chunk before it drops the copy, so the chunk is checked again last. */
  async #find(hash: string, subject: string): Promise<StoredMessage | undefined> {
    const last = (place: string) => this.#js.last(this.stream, place);
    const found = await last(subject);
    if (found) return found;
    for (const place of await this.#js.subjects(this.stream, this.#all(hash))) {
      const spare = originalOf(place)?.subject === subject && (await last(place));
      if (spare) return spare;
    }
    return last(subject);
  }

  #all(hash: string): string {
    return this.#subjects.blob(hash, 0).replace(/0$/, "*");
  }

  protected async make(): Promise<void> {
    this.streams.assertJetStream();
    await this.streams.make({
      name: this.stream,
      description: "Plexus workspaces: contents of files, by their hashes",
      subjects: [this.#all("*")],
      retention: RetentionPolicy.Limits,
      max_msgs_per_subject: 1,
      discard: DiscardPolicy.New,
      discard_new_per_subject: true,
    });
  }
}

/** Runs `work` for each part of a content of `size` bytes, with limited concurrency. */
async function inParts(size: number, work: (part: number) => Promise<void>): Promise<void> {
  const parts = Array.from({ length: Math.ceil(size / PART) }, (_, part) => part);
  await mapConcurrently(parts, PARTS_AT_ONCE, work);
}
