/**
 * Replaces half of a surrogate pair, as `slice()` leaves it in an emoji, in all texts of a request.
 * JSON can carry such a half, but providers refuse the whole request. Copies only what changes.
 */
export function wellFormed<T>(value: T): T {
  if (!hasHalf(value)) return value;
  if (typeof value === "string") return value.toWellFormed() as T;
  if (Array.isArray(value)) return value.map(wellFormed) as T;
  return Object.fromEntries(Object.entries(value as object).map(wellFormed)) as T;
}

function hasHalf(value: unknown): boolean {
  if (typeof value === "string") return !value.isWellFormed();
  if (Array.isArray(value)) return value.some(hasHalf);
  if (!isPlainObject(value)) return false;
  for (const key in value) if (!key.isWellFormed() || hasHalf(value[key])) return true;
  return false;
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  return (Object.getPrototypeOf(value) ?? Object.prototype) === Object.prototype;
}
