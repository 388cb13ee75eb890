/** A Map of at most `limit` entries. `set` makes its key the newest, and evicts the key that was set longest ago. */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #limit: number;

  constructor(limit: number) {
    super();
    this.#limit = limit;
  }

  override set(key: K, value: V): this {
    this.delete(key);
    if (super.set(key, value).size > this.#limit) dropOldest(this);
    return this;
  }

  // The inherited methods insert without calling `set`, and so would pass the limit.
  override getOrInsertComputed(key: K, create: (key: K) => V): V {
    const value = super.getOrInsertComputed(key, create);
    if (this.size > this.#limit) dropOldest(this);
    return value;
  }

  override getOrInsert(key: K, value: V): V {
    return this.getOrInsertComputed(key, () => value);
  }
}

/** A Set like {@link BoundedMap}. */
export class BoundedSet<T> extends Set<T> {
  readonly #limit: number;

  constructor(limit: number) {
    super();
    this.#limit = limit;
  }

  override add(member: T): this {
    this.delete(member);
    if (super.add(member).size > this.#limit) dropOldest(this);
    return this;
  }
}

/** Removes the first key of a collection that is not empty, and returns that key. For collections that cannot be a {@link BoundedMap}. */
export function dropOldest<K>(map: { keys(): Iterator<K, unknown>; delete(key: K): unknown }): K {
  const oldest = map.keys().next().value as K;
  map.delete(oldest);
  return oldest;
}
