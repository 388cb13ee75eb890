import {
  ByteCache,
  MeshError,
  decodePayload,
  encodePayload,
  toMs,
  type Duration,
} from "@plexus/core";
import type { Bucket, BucketOptions, Entry, Family, Fleet, Meter } from "./fleet.ts";

interface Kept {
  readonly bytes: Uint8Array;
  readonly revision: number;
  readonly untilMs: number;
}

let clients = 0;

/**
 * Creates a stand-in for a mesh as the `fleet` of {@link openModels}. Its budgets and rate limits hold for this process only,
 * and end with it.
 */
export function localFleet(): Fleet {
  const buckets = new Map<string, LocalBucket>();
  return {
    client: `local-${process.pid}-${++clients}`,
    bucket(name, options = {}) {
      return buckets.getOrInsertComputed(name, () => new LocalBucket(options));
    },
    meter: localMeter(),
    isLocal: true,
  };
}

class LocalBucket implements Bucket {
  readonly #kept = new Map<string, Kept>();
  readonly #watchers = new Set<(entry: Entry) => void>();
  readonly #ttlMs: number;
  /** Set for a bucket with a size limit, which may lose its oldest values. */
  readonly #sizes: ByteCache<string, null> | undefined;
  #revision = 0;

  constructor({ ttl, maxBytes }: BucketOptions) {
    this.#ttlMs = ttl === undefined ? Infinity : toMs(ttl);
    const evicted = (_: null, key: string) => void this.#kept.delete(key);
    this.#sizes = maxBytes === undefined ? undefined : new ByteCache({ maxBytes, evicted });
  }

  async get(key: string): Promise<Entry | undefined> {
    return this.#read(key);
  }

  async put(
    key: string,
    value: unknown,
    options: { revision?: number; ttl?: Duration } = {},
  ): Promise<number> {
    const { revision } = options;
    if (revision !== undefined && revision !== (this.#read(key)?.revision ?? 0)) {
      throw new MeshError("CONFLICT", `${key} has another revision than ${revision}.`);
    }
    const ttlMs = options.ttl === undefined ? this.#ttlMs : toMs(options.ttl);
    const written = ++this.#revision;
    this.#drop(key);
    if (value !== undefined) {
      const untilMs = performance.now() + ttlMs;
      const bytes = encodePayload(value).slice();
      this.#kept.set(key, { bytes, revision: written, untilMs });
      this.#sizes?.set(key, null, bytes.length);
      this.#dropExpired();
    }
    const entry = { key, value: structuredClone(value), revision: written };
    for (const tell of this.#watchers) queueMicrotask(() => tell(entry));
    return written;
  }

  async keys(): Promise<string[]> {
    return [...this.#kept.keys()].filter((key) => this.#read(key) !== undefined);
  }

  async watch(listener: (entry: Entry) => void, key?: string): Promise<() => void> {
    const tell = (entry: Entry): void => {
      if (this.#watchers.has(tell) && (key === undefined || entry.key === key)) listener(entry);
    };
    this.#watchers.add(tell);
    for (const own of this.#kept.keys()) {
      const entry = this.#read(own);
      if (entry) tell(entry);
    }
    return () => void this.#watchers.delete(tell);
  }

  #read(key: string): Entry | undefined {
    const kept = this.#kept.get(key);
    if (kept === undefined) return undefined;
    if (kept.untilMs > performance.now()) {
      return { key, value: decodePayload(kept.bytes), revision: kept.revision };
    }
    this.#drop(key);
    return undefined;
  }

  #dropExpired(): void {
    const now = performance.now();
    for (const [key, { untilMs }] of this.#kept) {
      if (untilMs > now) return;
      this.#drop(key);
    }
  }

  #drop(key: string): void {
    this.#sizes?.delete(key);
    this.#kept.delete(key);
  }
}

function family<C>(make: () => C): Family<C> {
  const cells = new Map<string, C>();
  return {
    with(labels) {
      const key = Object.values(labels).join("\u0000");
      return cells.getOrInsertComputed(key, () => make());
    },
  };
}

/** A meter that only counts in memory. A program can read the cells, but no metrics page shows them. */
function localMeter(): Meter {
  const families = new Map<string, Family<unknown>>();
  const once = <C>(name: string, make: () => C): Family<C> => {
    if (!families.has(name)) families.set(name, family(make));
    return families.get(name) as Family<C>;
  };
  return {
    counter: (name) => once(name, () => ({ value: 0 })),
    gauge: (name) => once(name, () => ({ value: 0 })),
    histogram: (name) => once(name, () => ({ observe: () => undefined })),
  };
}
