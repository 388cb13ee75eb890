import { memoryBudget, type CacheAccount, type MemoryBudget } from "./memory-budget.ts";

interface ByteCacheOptions<K, V> {
  readonly maxBytes?: number;
  readonly maxEntries?: number;
  /** Called for an entry that is dropped for lack of room, which may be the entry that is being set. */
  readonly evicted?: (value: V, key: K) => void;
  readonly budget?: MemoryBudget;
}

/** The memory that an entry takes besides its value. */
const ENTRY_BYTES = 128;

/** Returns the bytes of a garbage-collected cache to the budget, so that a cache needs no closing. */
const collected = /* @__PURE__ */ new FinalizationRegistry<CacheAccount>((account) =>
  account.evict(),
);

/** A cache within the memory budget of the process. The entry that was set longest ago goes first, and any entry may go at any time. */
export class ByteCache<K, V> {
  readonly #entries = new Map<K, { readonly value: V; readonly bytes: number }>();
  readonly #options: ByteCacheOptions<K, V>;
  readonly #budget: MemoryBudget;
  #account: CacheAccount | undefined;
  #bytes = 0;

  constructor(options: ByteCacheOptions<K, V> = {}) {
    this.#options = options;
    this.#budget = options.budget ?? memoryBudget;
  }

  /** The account refers to its cache weakly, because the budget outlives the cache's owner. */
  static #accountOf<K, V>(cache: WeakRef<ByteCache<K, V>>, budget: MemoryBudget): CacheAccount {
    const account: CacheAccount = {
      bytes: 0,
      evict() {
        const alive = cache.deref();
        if (alive) alive.#evictOldest();
        else budget.cached(account, -account.bytes);
      },
    };
    collected.register(cache.deref()!, account);
    return account;
  }

  /** The bytes of all values, as they were stated. */
  get bytes(): number {
    return this.#bytes;
  }

  get(key: K): V | undefined {
    return this.#entries.get(key)?.value;
  }

  set(key: K, value: V, bytes: number): void {
    const { maxBytes = Infinity, maxEntries = Infinity, evicted } = this.#options;
    this.delete(key);
    if (bytes > maxBytes) return evicted?.(value, key);
    this.#entries.set(key, { value, bytes });
    this.#bytes += bytes;
    this.#account ??= ByteCache.#accountOf<K, V>(new WeakRef(this), this.#budget);
    this.#budget.cached(this.#account, bytes + ENTRY_BYTES);
    while (this.#bytes > maxBytes || this.#entries.size > Math.max(0, maxEntries))
      this.#evictOldest();
  }

  /** Removes an entry, and returns its value. */
  delete(key: K): V | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#bytes -= entry.bytes;
    this.#budget.cached(this.#account!, -entry.bytes - ENTRY_BYTES);
    return entry.value;
  }

  /** The keys, from the one that was set longest ago. */
  keys(): Iterable<K> {
    return this.#entries.keys();
  }

  clear(): void {
    for (const key of this.#entries.keys()) this.delete(key);
  }

  #evictOldest(): void {
    const key = this.#entries.keys().next().value as K;
    const value = this.delete(key) as V;
    this.#options.evicted?.(value, key);
  }
}

const FIELD_BYTES = 16;
const OBJECT_BYTES = 48;

/** Estimates the memory that a value takes, in bytes. An object that occurs several times counts once. */
export function bytesInMemory(value: unknown): number {
  const objects = new Set<object>();
  let bytes = 0;
  const count = (item: unknown): void => {
    bytes += FIELD_BYTES + (typeof item === "string" ? item.length : 0);
    if (typeof item === "object" && item !== null) objects.add(item);
  };
  count(value);
  for (const object of objects) {
    bytes += OBJECT_BYTES;
    if (ArrayBuffer.isView(object) || object instanceof ArrayBuffer) bytes += object.byteLength;
    else if (object instanceof Map || object instanceof Set) for (const item of object) count(item);
    else for (const item of Object.values(object)) count(item);
  }
  return bytes;
}
