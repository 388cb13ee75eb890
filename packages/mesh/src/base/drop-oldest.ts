/** Removes the entry that was added first, to keep a map within its bound. */
export function dropOldest<K>(map: {
  keys(): Iterator<K, unknown>;
  delete(key: K): unknown;
}): void {
  map.delete(map.keys().next().value as K);
}
