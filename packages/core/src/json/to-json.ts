/**
 * Converts a decoded payload to plain JSON: a bigint to a decimal string, a Date to an ISO string, binary to base64, a Set to an array, and
 * a Map to an object, or to an array of pairs if a key is not a string. `fromJson` converts it back.
 */
export function toJson(value: unknown): unknown {
  return convertPlain(value);
}

const convertPlain = jsonConverter((value) => value);

/** Makes a variant of {@link toJson}. `fieldsOf` chooses the fields of each object that is no collection. */
export function jsonConverter(fieldsOf: (value: object) => object): (value: unknown) => unknown {
  return function convert(value: unknown): unknown {
    if (typeof value === "bigint") return value.toString();
    if (typeof value !== "object" || value === null) return value;
    if (value instanceof Uint8Array) return Buffer.from(value).toString("base64");
    if (value instanceof ArrayBuffer) return Buffer.from(value).toString("base64");
    if (value instanceof Set) return [...value].map(convert);
    if (value instanceof Map) {
      const pairs = [...value].map(([key, item]) => [key as unknown, convert(item)] as const);
      const plain = pairs.every(([key]) => typeof key === "string");
      return plain
        ? Object.fromEntries(pairs as [string, unknown][])
        : pairs.map(([key, item]) => [convert(key), item]);
    }
    if (Array.isArray(value)) return value.map(convert);
    const chosen = fieldsOf(value);
    // Dates, and other objects that define their own JSON form.
    if ("toJSON" in chosen && typeof chosen.toJSON === "function") return convert(chosen.toJSON());
    const fields = Object.entries(chosen);
    return Object.fromEntries(fields.map(([key, item]) => [key, convert(item)]));
  };
}
