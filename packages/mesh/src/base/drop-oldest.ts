/** Removes the entry that was added first, to keep a map within its bound. */
export function dropOldest(map: Map<string, unknown>): void {
  map.delete(map.keys().next().value!);
}
