/**
 * Returns the map's value for `key`, after storing the result of `create` if there is none. This is `Map.prototype.getOrInsertComputed`,
 * which Node 24 lacks.
 */
export function getOrInsert<K, V>(
  map: { get(key: K): V | undefined; set(key: K, value: V): unknown },
  key: K,
  create: () => NoInfer<V>,
): V {
  let value = map.get(key);
  if (value === undefined) map.set(key, (value = create()));
  return value;
}
