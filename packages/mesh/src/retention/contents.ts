import { mapConcurrently } from "@plexus/core";
import { ignoring, unlessConflict } from "../base/expected-errors.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { DELETING, originalOf, spareOf } from "../transport/stores/blob-store.ts";
import { NamedContents } from "./named-contents.ts";
import { CONCURRENCY, isFull, type Pass, type Tally } from "./pass.ts";

/** The content of a workspace file, with its stored parts as the prune read them. */
interface Content {
  readonly hash: string;
  readonly parts: readonly Pick<StoredMessage, "subject" | "sequence" | "data">[];
}

/** The size limit of one batch of deletions. The batch's temporary copies need this much room in the store. */
const MAX_BYTES = 16 * 1024 * 1024;
const MAX_CONTENTS = 256;

/**
 * Deletes file contents that no file, open conflict or recent commit of any workspace refers to. Equal contents are stored once, so a new
 * commit may refer to a content that is being deleted. Each content therefore has a spare copy in the stream until the claims and the
 * journal, read after the removal, show that no commit needs it. Readers fall back to the copy, and the next prune finishes a crashed one.
 */
export async function pruneContents(pass: Pass, ageMs: number, tally: Tally): Promise<void> {
  const { mesh } = pass.runtime.subjects;
  const stream = `${mesh}-blobs`;
  const aged = await pass.aged(stream, ageMs);
  if (aged === undefined) return;
  const stored = [...(await pass.subjects(stream, `${mesh}.blob.*.*`)).keys()];
  const named = await NamedContents.read(pass, aged);
  const eraser = new ContentEraser(pass, stream, named, tally);
  if (!pass.dryRun) await eraser.resume(stored.filter(originalOf));
  const parts = stored.filter((subject) => !originalOf(subject));
  const left = [...Map.groupBy(parts, hashIn)].filter(([hash]) => !named.has(hash));
  while (left.length > 0) {
    pass.throwIfCanceled();
    const taken: Content[] = [];
    for (let bytes = 0; left.length > 0 && bytes < MAX_BYTES && taken.length < MAX_CONTENTS;) {
      const [hash, subjects] = left.pop()!;
      const found = await eraser.read(subjects);
      if (found.length === 0 || found.some(({ storedAt }) => storedAt > aged.cutoff)) continue;
      taken.push({ hash, parts: found });
      bytes += sizeOf(taken.at(-1)!);
    }
    await named.catchUp();
    await eraser.erase(taken.filter(({ hash }) => !named.has(hash)));
  }
}

class ContentEraser {
  readonly #pass: Pass;
  readonly #stream: string;
  readonly #named: NamedContents;
  readonly #tally: Tally;

  constructor(pass: Pass, stream: string, named: NamedContents, tally: Tally) {
    this.#pass = pass;
    this.#stream = stream;
    this.#named = named;
    this.#tally = tally;
  }

  async read(subjects: readonly string[]): Promise<StoredMessage[]> {
    const pass = this.#pass;
    const read = subjects.map((subject) => pass.ask(() => pass.js.last(this.#stream, subject)));
    return (await Promise.all(read)).filter((one) => one !== undefined);
  }

  /** Finishes the deletions of another prune that has crashed or is slow. */
  async resume(spares: readonly string[]): Promise<void> {
    await this.#mark(undefined);
    for (const [hash, subjects] of Map.groupBy(spares, hashIn)) {
      this.#pass.throwIfCanceled();
      const copies = await this.read(subjects);
      const parts = copies.map(({ subject, data }) =>
        Object.assign(originalOf(subject)!, { data }),
      );
      if (parts.length > 0) await this.#settle([{ hash, parts }]);
    }
  }

  async erase(contents: readonly Content[]): Promise<void> {
    if (this.#pass.dryRun) return contents.forEach((one) => this.#count(one));
    // Delete the largest contents first, so that a full store gains room for the spare copies of the others.
    for (let left = contents.toSorted((a, b) => sizeOf(b) - sizeOf(a)); left.length > 0;) {
      this.#pass.throwIfCanceled();
      const spared = new Set<Content>();
      await mapConcurrently(left, CONCURRENCY, async (content) => {
        for (const { subject, sequence, data } of content.parts)
          await this.#store(spareOf(subject, sequence), data);
        spared.add(content);
      }).catch(ignoring(isFull));
      if (spared.size > 0) await this.#settle([...spared]);
      else await this.#eraseWithoutRoom(left.shift()!);
      left = left.filter((one) => !spared.has(one));
    }
  }

  /** Removes file contents that have backup copies, restores any that a new commit needs, and then drops the copies. */
  async #settle(contents: readonly Content[]): Promise<void> {
    await mapConcurrently(contents, CONCURRENCY, (content) => this.#remove(content));
    await this.#named.catchUp();
    await mapConcurrently(contents, CONCURRENCY, async (content) => {
      if (this.#named.has(content.hash)) {
        for (const { subject, data } of content.parts) await this.#store(subject, data);
      } else this.#count(content);
      await this.#dropSpares(content);
    });
  }

  /** Deletes without a spare copy, in a full store. A mark in the stream's metadata makes owners refuse to commit the content. */
  async #eraseWithoutRoom(content: Content): Promise<void> {
    await this.#mark(content.hash);
    await this.#named.catchUp();
    if (!this.#named.has(content.hash)) {
      await this.#remove(content);
      await this.#dropSpares(content);
      this.#count(content);
    }
    await this.#mark(undefined);
  }

  /** Purges a file content's chunks only up to the sequences read, so that a delayed purge cannot remove a chunk that was stored again. */
  async #remove({ parts }: Content): Promise<void> {
    for (const { subject, sequence } of parts)
      await this.#pass.purge(this.#stream, subject, sequence);
  }

  async #dropSpares({ parts }: Content): Promise<void> {
    const pass = this.#pass;
    for (const { subject, sequence } of parts)
      await pass.ask(() => pass.js.purge(this.#stream, spareOf(subject, sequence)));
  }

  async #store(subject: string, data: Uint8Array): Promise<void> {
    await unlessConflict(this.#pass.ask(() => this.#pass.js.publish(subject, data))); // a conflict means that this chunk is already stored
  }

  async #mark(hash: string | undefined): Promise<void> {
    const { streams } = this.#pass;
    const { config } = (await streams.info(this.#stream))!;
    const { [DELETING]: marked, ...others } = config.metadata ?? {};
    if (marked === hash) return;
    await streams.update(this.#stream, {
      metadata: { ...others, ...(hash && { [DELETING]: hash }) },
    });
  }

  #count(content: Content): void {
    this.#tally.deleted++;
    this.#tally.bytes += sizeOf(content);
  }
}

function hashIn(subject: string): string {
  return subject.split(".").at(-2)!;
}

function sizeOf({ parts }: Content): number {
  return parts.reduce((sum, { data }) => sum + data.length, 0);
}
