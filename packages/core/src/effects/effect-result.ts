import { property } from "../base/error-cause.ts";
import { MeshError, isMeshError, quote } from "../base/errors.ts";
import { encodePayload, isPlainInAnyRealm } from "../wire/codec.ts";

const MAX_DEPTH = 100; // the codec's limit

/**
 * Encodes an effect's result with `encode`. An instance of a class without methods, such as the
 * result of the AI SDK's `generateText`, is encoded as the values of its fields and getters.
 * Throws `UNENCODABLE`, naming the effect.
 */
export function encodeEffectResult<T>(
  name: string,
  result: unknown,
  encode: (result: unknown) => T,
): T {
  try {
    return encode(result);
  } catch (error) {
    if (!isMeshError(error, "UNENCODABLE")) throw error;
  }
  try {
    const data = toData(result, 0, false);
    encodePayload(data); // `encode` may wrap the result, which would change the path in the error
    return encode(data);
  } catch (cause) {
    if (!isMeshError(cause, "UNENCODABLE")) throw cause;
    const text =
      `The effect ${quote(name)} has run, but its result cannot be recorded. ${cause.message} ` +
      "Return only the data that you need, as in `async () => (await generateObject(…)).object` " +
      "or `async () => (await fetch(…)).json()`.";
    throw new MeshError("UNENCODABLE", text, { details: cause.details });
  }
}

/** Copies a value, with plain objects in place of the instances that have no methods. */
function toData(value: unknown, depth: number, isInInstance: boolean): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (depth > MAX_DEPTH) {
    const text = `It contains itself, or is nested deeper than ${MAX_DEPTH} levels.`;
    throw new MeshError("UNENCODABLE", text, { details: { path: "value" } });
  }
  const copy = (item: unknown) => toData(item, depth + 1, isInInstance);
  if (Array.isArray(value)) return value.map(copy);
  if (value instanceof Set) return new Set(Array.from(value, copy));
  if (value instanceof Map) return new Map(Array.from(value, ([key, item]) => [key, copy(item)]));
  if (isPlainInAnyRealm(value))
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, copy(item)]));
  // The AI SDK lists the errors of tools in its result, and one of them must not cost the answer.
  if (isInInstance && value instanceof Error) return { name: value.name, message: value.message };
  const names = dataProperties(value);
  if (names === undefined) return value;
  // A getter that throws has no value. The AI SDK's `output` does so after a last step with tools.
  return Object.fromEntries(
    names.map((key) => [key, toData(property(value, key), depth + 1, true)]),
  );
}

/** Names the fields and getters of an instance. Returns undefined if it has a method or a setter. */
function dataProperties(instance: object): string[] | undefined {
  const getters: string[] = [];
  let prototype = Object.getPrototypeOf(instance) as object;
  while (Object.getPrototypeOf(prototype) !== null) {
    for (const key of Reflect.ownKeys(prototype)) {
      if (key === "constructor") continue;
      const descriptor = Object.getOwnPropertyDescriptor(prototype, key)!;
      if (typeof key === "symbol" || !descriptor.get || descriptor.set) return undefined;
      getters.push(key);
    }
    prototype = Object.getPrototypeOf(prototype) as object;
  }
  return [...Object.getOwnPropertyNames(instance), ...getters];
}
