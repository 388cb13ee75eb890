import { MeshError, escapeKey, unescapeKey } from "@plexus/core";
import type { LinkSubscription } from "../connection/link.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { KeyValueStream, StoredValue } from "./key-value-stream.ts";
import { openValues } from "./leaderless-stream.ts";
import type { StoreSite } from "./store-site.ts";

/** How a bucket keeps what is in it; the first process to use it decides. */
export interface BucketSettings {
  readonly storage: "file" | "memory";
  /** How long anything is kept that has no time to live of its own. Only in memory. */
  readonly ttlMs: number | undefined;
  /** What it may hold; beyond it, a bucket in memory forgets the oldest. */
  readonly maxBytes: number | undefined;
}

/** What stands under a key; `data` is undefined for what was removed. */
export interface StoredEntry {
  readonly key: string;
  readonly data: Uint8Array | undefined;
  /** The stream sequence of the write. */
  readonly revision: number;
}

const NS_PER_MS = 1_000_000;
const MARKER_TTL_MS = 60_000; // how long a removal is remembered in memory

/** One bucket of the mesh, whose keys are any text. */
export class BucketStore {
  readonly #values: KeyValueStream;
  /** Default for the marks of removals. */
  readonly #markerTtlMs: number | undefined;

  constructor(
    site: StoreSite,
    js: JetStream,
    name: string,
    { storage, ttlMs = 0, maxBytes = -1 }: BucketSettings,
  ) {
    const bucket = `${site.subjects.mesh}-${name}`;
    this.#markerTtlMs = storage === "memory" ? MARKER_TTL_MS : undefined;
    this.#values = openValues(site, js, {
      name: `KV_${bucket}`,
      prefix: `$KV.${bucket}.`,
      told: site.subjects.bucket(name, ""),
      storage,
      config: {
        description: "Plexus: small values that processes share",
        max_bytes: maxBytes,
        max_age: ttlMs * NS_PER_MS,
      },
    });
  }

  async read(key: string): Promise<StoredEntry | undefined> {
    const found = await this.#values.read(checkedKey(key));
    return found && entryOf(found);
  }

  /**
   * Writes, or removes (no `data`), and resolves with the new revision. Rejects with `CONFLICT` when `revision` is not what
   * stands there, `TIMEOUT` when it may or may not be written.
   */
  async write(
    key: string,
    data: Uint8Array | undefined,
    revision: number | undefined,
    ttlMs = data === undefined ? this.#markerTtlMs : undefined,
  ): Promise<number> {
    return this.#values.write(checkedKey(key), data, { revision, ttlMs });
  }

  /** The keys that have ever been written and are still remembered, removed ones included. */
  async keys(): Promise<string[]> {
    return (await this.#values.keys()).flatMap((key) => unescapeKey(key) ?? []);
  }

  /** Tells every write of one key, or of all, from now on; what is missed while there is no connection stays missed. */
  follow(key: string | undefined, listener: (entry: StoredEntry) => void): LinkSubscription {
    return this.#values.follow(key === undefined ? "*" : escapeKey(key), (value) => {
      const entry = entryOf(value);
      if (entry !== undefined) listener(entry);
    });
  }
}

/** Undefined: another program has written a key that is none of ours. */
function entryOf({ key: escaped, value, removed, revision }: StoredValue): StoredEntry | undefined {
  const key = unescapeKey(escaped);
  return key === undefined ? undefined : { key, data: removed ? undefined : value, revision };
}

function checkedKey(key: string): string {
  const escaped = escapeKey(key);
  if (unescapeKey(escaped) === key) return escaped;
  throw new MeshError(
    "INVALID_INPUT",
    `A key of ${key.length} characters is too long for a bucket.`,
  );
}
