import { MeshError, decodePayload, encodePayload, ruleOf, sleep } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import type { StreamHistory } from "../../transport/jetstream/history.ts";
import type { Entry, StoredBucket } from "../state/bucket.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { Encrypted } from "../../runtime/trust.ts";
import type { EventSource } from "./event-source.ts";
import type { JournalServices } from "./services.ts";
import type { RequestOptions } from "../../runtime/store-client.ts";

/** The stored compaction state of a journal. */
interface CompactionRecord {
  /** Appends before this sequence may be gone. */
  readonly before: number;
  /** A running or interrupted compaction will purge the appends before this sequence. */
  readonly intent: number;
  /** True once the compaction has started to purge. Before that, readers get a grace period to pass those appends. */
  readonly purging: boolean;
}

/** A projection's stored state and position. */
export interface ProjectionRecord {
  readonly state: unknown;
  readonly sequence: number;
  /** When the broker stored the journal record at `sequence`. Absent if an earlier release wrote this state. */
  readonly storedAt?: number | undefined;
  /** The projection's `version` option. */
  readonly version: number;
  /** Identifies the code that has folded the state. Absent if an earlier release wrote it. */
  readonly folds?: string | undefined;
  /** Fencing token of the leader that folds events into the state. */
  readonly token: number;
  /** How many times the projection was rebuilt. */
  readonly builds: number;
}

/** A bucket entry whose value has a known type. */
type Recorded<T> = Entry & { readonly value: T };

const NOTHING: CompactionRecord = { before: 1, intent: 1, purging: false };
/** Grace period between announcing a compaction and purging, so that readers that are slightly behind can catch up. */
const NOTICE_MS = 1_000;
const PROJECTION_KEY = /^[pb]\.(?<kind>[je])\.(?<name>[^.]+)\./;
const MARK = "encrypted ";

/**
 * The bucket with the bookkeeping of journals. Its key prefixes are `p.` for a projection's state, `b.` for the snapshot from which a
 * projection is rebuilt after a compaction, `f.` for a subscription's position, and `c.` for the range of events that may be purged.
 */
export class Compactions {
  readonly #services: JournalServices;
  readonly #bucket: StoredBucket;

  constructor(services: JournalServices, bucket: StoredBucket) {
    this.#services = services;
    this.#bucket = bucket;
  }

  get history(): StreamHistory {
    return this.#bucket.stream.history;
  }

  /** Returns the sequence before which a journal's or entity's events are purged, or will be by an announced compaction. */
  async before({ id }: Pick<EventSource, "id">): Promise<number> {
    const { before, intent } = record(await this.get(`c.${id}`));
    return Math.max(before, intent);
  }

  /** Returns the sequence before which a compaction may already have purged a journal's or entity's events. */
  async gone({ id }: Pick<EventSource, "id">): Promise<number> {
    return goneIn(await this.get(`c.${id}`));
  }

  /** Calls `listener`, now and on each change, with the sequence before which events may be purged. Resolves with a stop function. */
  watchGone({ id }: EventSource, listener: (before: number) => void): Promise<() => void> {
    return this.watch(`c.${id}`, (entry) => listener(goneIn(entry)));
  }

  missing(projection: string, before: number): MeshError {
    const text = `Projection ${projection} needs events before sequence ${before}, which a compaction has purged. Only a projection with store "bucket" that existed before the compaction can continue.`;
    return new MeshError("COMPACTED", text, { details: { before } });
  }

  /** The snapshot from which a projection is rebuilt, or undefined if it is rebuilt from the first event. */
  async base(id: string, name: string): Promise<ProjectionRecord | undefined> {
    return (await this.get<ProjectionRecord>(`b.${id}.${name}`))?.value;
  }

  /**
   * Runs `purge` once every stored projection and named subscription has passed `before`. Otherwise rejects with `CONFLICT`, naming the
   * reader that is behind. The projections' snapshots are stored before the purge, so that a crash at any point loses nothing.
   */
  async compact<T>(
    { id, title }: Pick<EventSource, "id" | "title">,
    before: number,
    purge: () => Promise<T>,
  ): Promise<T> {
    await this.#keepBases(id, title, before);
    await this.#note(id, ({ before: done }) => ({ before: done, intent: before, purging: false }));
    // A projection rebuild that starts from now on sees the announced compaction. Check again for a rebuild that started earlier.
    try {
      await this.assertReadersPassed({ id, title }, before);
    } catch (error) {
      await this.#note(id, ({ before: done }) => ({ before: done, intent: done, purging: false }));
      throw error;
    }
    await sleep(NOTICE_MS);
    await this.#note(id, ({ before: done }) => ({ before: done, intent: before, purging: true }));
    const purged = await purge();
    await this.#note(id, ({ before: done }) => {
      const most = Math.max(done, before);
      return { before: most, intent: most, purging: false };
    });
    return purged;
  }

  async #keepBases(id: string, title: string, before: number): Promise<void> {
    const stored = await this.assertReadersPassed({ id, title }, before);
    await Promise.all(
      stored.map(async ({ key, value }) => {
        const { state, sequence, version, folds } = value as ProjectionRecord;
        const base = `b${key.slice(1)}`;
        for (;;) {
          // The loop repeats only if another process compacted in the meantime.
          const there = await this.get(base);
          const known = there?.value as ProjectionRecord | undefined;
          if (known && known.version === version && known.sequence >= before - 1)
            return this.encryptStored(base);
          const kept: ProjectionRecord = { state, sequence, version, folds, token: 0, builds: 0 };
          if (await this.put(base, kept, there?.revision)) return;
        }
      }),
    );
  }

  /**
   * Returns the stored projections of a journal or entity. Throws `CONFLICT` if a projection or named subscription has not read up to the
   * sequence `before`.
   */
  async assertReadersPassed(
    { id, title }: Pick<EventSource, "id" | "title">,
    before: number,
  ): Promise<Entry[]> {
    const keys = await this.#services.retryUntilDecided(() => this.#bucket.keys());
    const read = async (prefix: string): Promise<Entry[]> => {
      const own = keys.filter((key) => key.startsWith(prefix));
      return (await Promise.all(own.map((key) => this.get(key)))).filter(
        (entry) => entry !== undefined,
      );
    };
    const [projections, followers] = await Promise.all([read(`p.${id}.`), read(`f.${id}.`)]);
    for (const { key, value } of [...projections, ...followers]) {
      const { sequence } = value as { sequence: number };
      const what = key.startsWith("p") ? "projection" : "subscription";
      if (sequence < before - 1) {
        const text = `${title} is not compacted: ${what} ${key.split(".")[3]} is at ${sequence}, before ${before - 1}.`;
        throw new MeshError("CONFLICT", text, { retryable: true });
      }
    }
    return projections;
  }

  async #note(id: string, change: (record: CompactionRecord) => CompactionRecord): Promise<void> {
    for (;;) {
      // The loop repeats only if another process wrote in the meantime.
      const entry = await this.get(`c.${id}`);
      if (await this.put(`c.${id}`, change(record(entry)), entry?.revision)) return;
    }
  }

  /** Encrypts a state that an earlier release has stored, or that is older than its source's protection. */
  async encryptStored(key: string): Promise<void> {
    const entry = await this.#services.retryUntilDecided(() => this.#bucket.get(key));
    if (entry === undefined) return;
    const encrypted = encryptState(this.#services.runtime, key, entry.value);
    if (encrypted !== entry.value) await this.put(key, encrypted, entry.revision);
  }

  async get<T>(key: string, options?: RequestOptions): Promise<Recorded<T> | undefined> {
    const entry = await this.#services.retryUntilDecided(() => this.#bucket.get(key), options);
    return entry && (this.#decrypted(entry) as Recorded<T>);
  }

  #decrypted(entry: Entry): Entry {
    return { ...entry, value: decryptState(this.#services.runtime, entry.value) };
  }

  watch(key: string, listener: (entry: Entry) => void): Promise<() => void> {
    const hear = (entry: Entry): void => listener(this.#decrypted(entry));
    return this.#services.retryUntilDecided(() => this.#bucket.watch(hear, key));
  }

  /** Compare-and-set. Returns the new revision, or 0 if another process or an unconfirmed earlier attempt has written first. */
  async put(key: string, value: unknown, revision = 0, options?: RequestOptions): Promise<number> {
    const stored = encryptState(this.#services.runtime, key, value);
    const put = () => this.#bucket.put(key, stored, { revision });
    return (await this.#services.retryUntilDecided(put, options).catch(ignoring("CONFLICT"))) ?? 0;
  }
}

function goneIn(entry: Entry | undefined): number {
  const { before, intent, purging } = record(entry);
  return purging ? Math.max(before, intent) : before;
}

function record(entry: Entry | undefined): CompactionRecord {
  return (entry?.value as CompactionRecord | undefined) ?? NOTHING;
}

/**
 * The fields that encryption changes in a projection's record. An encrypted record has a text as its
 * `version`, which tells it from a record in the clear.
 */
interface Fields {
  readonly state: unknown;
  readonly version: number | string;
}

function isEncrypted(value: unknown): value is { state: Encrypted; version: string } {
  return typeof (value as Fields | undefined)?.version === "string";
}

/**
 * Encrypts the state of a projection or of its snapshot for the readers of its journal or entity, if
 * that is confidential. Returns any other value of the bucket as it is.
 */
function encryptState({ trust }: Runtime, key: string, value: unknown): unknown {
  const source = PROJECTION_KEY.exec(key)?.groups;
  if (trust === undefined || source === undefined || isEncrypted(value)) return value;
  const { state, version } = value as Fields;
  const scope = `${source["kind"] === "j" ? "journal" : "agent"}:${source["name"]}`;
  if (ruleOf(trust.directory, scope).protection !== "confidential") return value;
  const encrypted = trust.encrypt(scope, encodePayload({ state, version }));
  return { ...(value as Fields), state: encrypted, version: MARK + version };
}

/** The reverse of {@link encryptState}. Throws `UNAUTHORIZED` if this process lacks the key. */
function decryptState({ trust }: Runtime, value: unknown): unknown {
  if (!isEncrypted(value)) return value;
  if (trust === undefined) {
    const text =
      "The projection is confidential, but this process has no identity. Name one in PLEXUS_CREDS or PLEXUS_IDENTITY.";
    throw new MeshError("UNAUTHORIZED", text);
  }
  const { state, version } = decodePayload(trust.decrypt(value.state)) as Fields;
  return { ...value, state, version };
}
