/*
 * Collections for in-flight work, whose entries are added and removed thousands of times a second.
 *
 * V8 keeps reallocating the table of such a Map, in the GC generation of the previous table, and leaves the entries in the dead table. Once
 * a full GC has promoted a table to the old generation, every later entry of that Map therefore survives young-generation GCs. These
 * collections avoid that by moving their entries to a new, young Map periodically.
 */

const MIN_REMOVALS = 32;
const REMOVALS_FOR_ENTRY = 4; // removals per live entry between copies, which amortizes the copying

/** A Map for short-lived entries. Iteration skips deleted entries, and may miss entries that are added during the loop. */
export class ChurnMap<K, V> {
  #map = new Map<K, V>();
  #removals = 0;

  get size(): number {
    return this.#map.size;
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  set(key: K, value: V): this {
    this.#map.set(key, value);
    return this;
  }

  delete(key: K): boolean {
    if (!this.#map.delete(key)) return false;
    if (++this.#removals >= MIN_REMOVALS + REMOVALS_FOR_ENTRY * this.#map.size) {
      this.#removals = 0;
      this.#map = new Map(this.#map);
    }
    return true;
  }

  clear(): void {
    this.#map = new Map();
  }

  *keys(): Generator<K, undefined> {
    const map = this.#map;
    for (const key of map.keys()) if (map === this.#map || this.#map.has(key)) yield key;
  }

  *values(): Generator<V, undefined> {
    for (const key of this.keys()) yield this.#map.get(key)!;
  }

  *[Symbol.iterator](): Generator<[K, V], undefined> {
    for (const key of this.keys()) yield [key, this.#map.get(key)!];
  }
}

/** A Set like {@link ChurnMap}. */
export class ChurnSet<T> {
  readonly #members = new ChurnMap<T, true>();

  get size(): number {
    return this.#members.size;
  }

  add(member: T): void {
    this.#members.set(member, true);
  }

  delete(member: T): boolean {
    return this.#members.delete(member);
  }

  [Symbol.iterator](): Generator<T, undefined> {
    return this.#members.keys();
  }
}
