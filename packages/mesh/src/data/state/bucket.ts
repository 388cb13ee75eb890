import {
  BUDGET_SUBKEY,
  MeshError,
  decodePayload,
  dropOldest,
  encodePayload,
  isMeshError,
  toMs,
  escapeKey,
  unescapeKey,
  type Duration,
} from "@plexus/core";
import { untilDecided } from "../../transport/jetstream/conditions.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import {
  checkedKey,
  openBucket,
  type BucketSettings,
} from "../../transport/stores/bucket-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { retryUntilDecided } from "../../runtime/retry-until-decided.ts";
import type { KeyValueStream, StoredValue } from "../../transport/stores/key-value-stream.ts";

/** Storage options of {@link Mesh.bucket}. The first process in the mesh that uses the bucket fixes them. */
export interface BucketOptions {
  /** `file` (default) survives a restart of the broker, `memory` does not. */
  readonly storage?: "file" | "memory";
  /** The default time to live of values. Only for `memory` storage. Default: values are kept forever. */
  readonly ttl?: Duration;
  /** The size limit. When full, `memory` drops the oldest values and `file` refuses new ones. Default: the broker's limit. */
  readonly maxBytes?: number;
}

/** A key of a bucket, with its value and revision. */
export interface Entry {
  readonly key: string;
  readonly value: unknown;
  /** The revision of the write that stored the value. Revisions increase with every write to the bucket. */
  readonly revision: number;
}

/** Options of {@link Bucket.put}. */
export interface PutOptions {
  /** Writes only if the key has this revision, or only if the key is absent for 0. Default: write unconditionally. */
  readonly revision?: number;
  /** The value's time to live, in whole seconds. Only for `memory` storage. */
  readonly ttl?: Duration;
}

/** A key-value store for small values that a mesh's processes share. Any value that the codec accepts works, except `undefined`. */
export interface Bucket {
  /** Reads a key's current entry from the broker. Resolves with undefined if the key is absent. */
  get(key: string): Promise<Entry | undefined>;
  /**
   * Writes a value, or removes the key if the value is `undefined`, and resolves with the new revision. Rejects with `CONFLICT` if the key
   * does not have the expected revision, `NOT_CONNECTED` if nothing was written, and `TIMEOUT` if the outcome is unknown.
   */
  put(key: string, value: unknown, options?: PutOptions): Promise<number>;
  keys(): Promise<string[]>;
  /**
   * Calls `listener` with the current entry of one key or of all keys, then with every change. `value` is undefined for a removed key.
   * Values that are overwritten quickly or during a disconnection may be skipped, but the last value is always delivered. After the broker
   * has lost writes, all values are delivered again.
   * @param onRefused is called when the broker withdraws the permission; the watch continues once the permission is back
   * @returns a function that stops the watch
   */
  watch(
    listener: (entry: Entry) => void,
    key?: string,
    onRefused?: () => void,
  ): Promise<() => void>;
}

const MARKER_TTL_MS = 60_000; // how long an in-memory bucket keeps a removal marker
const MAX_GONE = 1_024; // removed keys that a watcher remembers

const OWN = new Set(["leases", "registry", "journals", "locks"]);

/** The buckets that one process uses. */
export class Buckets {
  readonly #runtime: Runtime;
  readonly #js: JetStream;
  readonly #buckets = new Map<string, StoredBucket>();

  constructor(runtime: Runtime) {
    const { link, subjects, client } = runtime;
    this.#runtime = runtime;
    this.#js = new JetStream(link, `${subjects.inbox(client)}.kv`);
  }

  open(name: string, options: BucketOptions): Bucket {
    if (OWN.has(name)) throw new MeshError("INVALID_CONTRACT", `Bucket ${name} is the mesh's own.`);
    return this.own(name, options);
  }

  /** Like {@link open}, for the mesh's internal buckets, which users cannot open. */
  own(name: string, options: BucketOptions): StoredBucket {
    const create = () => new StoredBucket(this.#runtime, this.#js, name, settings(options));
    return this.#buckets.getOrInsertComputed(name, create);
  }

  connectionLost(): void {
    this.#js.connectionLost();
  }

  connectionRestored(): void {
    for (const bucket of this.#buckets.values()) bucket.catchUp();
  }

  close(): void {
    this.#js.close();
  }
}

/** One watch on a bucket. It drops duplicate and out-of-date updates before they reach the listener. */
class Watcher {
  readonly key: string | undefined;
  readonly #listener: (entry: Entry) => void;
  readonly #revisions = new Map<string, number>();
  /** The bucket keys that this watcher has recently seen removed. Only recent removals are needed to filter out late updates. */
  readonly #gone = new Set<string>();

  constructor(key: string | undefined, listener: (entry: Entry) => void) {
    this.key = key;
    this.#listener = listener;
  }

  notify({ key: escaped, value, removed, revision }: StoredValue): void {
    const key = unescapeKey(escaped);
    if (key === undefined) return; // another program wrote a key that is not in our format
    if (revision <= (this.#revisions.get(key) ?? 0)) return;
    this.#revisions.set(key, revision);
    if (!removed) this.#gone.delete(key);
    else this.#remember(key);
    this.#listener({ key, value: removed ? undefined : decodePayload(value), revision });
  }

  /** Remembers a removed key in a bounded set, so that short-lived keys do not leak memory. */
  #remember(key: string): void {
    if (this.#gone.add(key).size > MAX_GONE) this.#revisions.delete(dropOldest(this.#gone));
  }

  /** Resets the known revisions after the store has lost writes, so that every entry is delivered again. */
  rewound(): void {
    for (const key of this.#revisions.keys()) this.#revisions.set(key, 0);
  }

  /** A copy of the last revision seen for each key. */
  revisions(): ReadonlyMap<string, number> {
    return new Map(this.#revisions);
  }

  /**
   * Reports the keys that have disappeared without a removal notice.
   * @param before the revisions known when the broker was asked for `present`; keys that changed since then are skipped
   */
  gone(present: ReadonlySet<string>, before: ReadonlyMap<string, number>): void {
    for (const [key, revision] of before) {
      if (present.has(key) || this.#revisions.get(key) !== revision) continue;
      this.#revisions.delete(key);
      if (!this.#gone.delete(key)) this.#listener({ key, value: undefined, revision });
    }
  }
}

/** A bucket as the mesh itself uses it. */
export class StoredBucket implements Bucket {
  readonly #runtime: Runtime;
  readonly #store: KeyValueStream;
  /** The default time to live of removal markers. */
  readonly #markerTtlMs: number | undefined;
  readonly #watchers = new Set<Watcher>();
  /** Turns a key into the last tokens of its subject. */
  readonly #tokensOf: (key: string) => string;

  constructor(runtime: Runtime, js: JetStream, name: string, own: BucketSettings) {
    this.#runtime = runtime;
    this.#tokensOf = name === "budgets" ? budgetTokens : checkedKey;
    this.#store = openBucket(runtime, js, name, own);
    this.#markerTtlMs = own.storage === "memory" ? MARKER_TTL_MS : undefined;
    this.#store.history.watch(() => {
      for (const watcher of this.#watchers) watcher.rewound();
      this.catchUp();
    });
  }

  /** The underlying stream, for features that use their own key and value format. */
  get stream(): KeyValueStream {
    return this.#store;
  }

  async get(key: string): Promise<Entry | undefined> {
    const found = await this.#store.read(this.#tokensOf(key));
    if (found === undefined || found.removed) return undefined;
    return { key, value: decodePayload(found.value), revision: found.revision };
  }

  async put(key: string, value: unknown, options: PutOptions = {}): Promise<number> {
    // Copy the bytes: they are sent in a later turn, and the next encoding overwrites the codec's buffer.
    const data = value === undefined ? undefined : encodePayload(value).slice();
    return this.putEncoded(key, data, options);
  }

  /** Like {@link put}, for a value that is encoded already. */
  async putEncoded(
    key: string,
    data: Uint8Array | undefined,
    options: PutOptions,
  ): Promise<number> {
    const { revision } = options;
    const usualMs = data === undefined ? this.#markerTtlMs : undefined;
    const ttlMs = options.ttl === undefined ? usualMs : toMs(options.ttl);
    const write = (over: number | undefined): Promise<number> =>
      untilDecided(() => this.#store.write(this.#tokensOf(key), data, { revision: over, ttlMs }));
    try {
      return await write(revision);
    } catch (error) {
      if (revision !== 0 || !isMeshError(error, "CONFLICT")) throw error;
      const found = await this.#store.read(this.#tokensOf(key)); // an absent key may still have a removal marker
      if (found === undefined || !found.removed) throw error;
      return write(found.revision);
    }
  }

  /** How long ago the key's value was written, by the broker's clock. Infinity if it has none. */
  async ageMs(key: string): Promise<number> {
    const [found, info] = await Promise.all([
      this.#store.read(this.#tokensOf(key)),
      this.#store.info(),
    ]);
    return found && info?.ts ? Math.max(0, Date.parse(info.ts) - found.storedAt) : Infinity;
  }

  /** Whether the bucket exists at the broker. This check does not create it. */
  async exists(): Promise<boolean> {
    return (await this.#store.info()) !== undefined;
  }

  async keys(): Promise<string[]> {
    return (await this.entries()).map(({ key }) => key);
  }

  /** Reads all entries of the bucket. */
  async entries(): Promise<Entry[]> {
    const keys = await this.#written();
    const found = await Promise.all(keys.map((key) => this.get(key)));
    return found.filter((entry) => entry !== undefined);
  }

  async watch(
    listener: (entry: Entry) => void,
    key?: string,
    onRefused?: () => void,
  ): Promise<() => void> {
    const watcher = new Watcher(key, listener);
    const pattern = key === undefined ? "*" : escapeKey(key);
    const subscription = this.#store.follow(pattern, (entry) => watcher.notify(entry), {
      onRefused: () => this.#watchers.has(watcher) && onRefused?.(),
      onRestored: () => void this.#catchUp(watcher),
    });
    const end = (): void => {
      this.#watchers.delete(watcher);
      subscription.unsubscribe();
    };
    try {
      if (!(await this.#runtime.link.settle())) {
        throw new MeshError("NOT_CONNECTED", "The broker does not answer.");
      }
      await this.#runtime.link.refusals.settled();
      if (subscription.refusal) throw subscription.refusal;
      await this.#notifyAll(watcher);
    } catch (error) {
      end();
      throw error;
    }
    this.#watchers.add(watcher);
    return end;
  }

  /** After a reconnection, delivers the missed changes to every watcher. */
  catchUp(): void {
    for (const watcher of this.#watchers) void this.#catchUp(watcher);
  }

  /** Rereads the bucket for a watcher until that succeeds or the connection drops again. Nothing else delivers missed changes. */
  async #catchUp(watcher: Watcher): Promise<void> {
    const { link, log } = this.#runtime;
    const notifyAll = async (): Promise<void> => {
      try {
        await this.#notifyAll(watcher);
      } catch (error) {
        log.warn({ err: error }, "a bucket could not be read again");
        throw error;
      }
    };
    await retryUntilDecided(this.#runtime, notifyAll, {
      closed: () => !link.connected || !this.#watchers.has(watcher),
    }).catch(() => undefined); // each failure has been logged
  }

  /** All keys that have a message in the stream, including removed keys. */
  async #written(): Promise<string[]> {
    return (await this.#store.keys()).flatMap((key) => unescapeKey(key) ?? []);
  }

  async #notifyAll(watcher: Watcher): Promise<void> {
    const before = watcher.revisions();
    const keys = watcher.key === undefined ? await this.#written() : [watcher.key];
    const entries = await Promise.all(keys.map((key) => this.#store.read(this.#tokensOf(key))));
    for (const entry of entries) if (entry) watcher.notify(entry);
    watcher.gone(new Set(keys.filter((_, i) => entries[i])), before);
  }
}

function budgetTokens(key: string): string {
  return key.split(BUDGET_SUBKEY).map(checkedKey).join(".");
}

function settings({ storage = "file", ttl, maxBytes }: BucketOptions): BucketSettings {
  if (storage === "file" && ttl !== undefined) {
    throw new MeshError("INVALID_CONTRACT", "Only a bucket in memory can have a ttl.");
  }
  return { storage, ttlMs: ttl === undefined ? undefined : toMs(ttl), maxBytes };
}
