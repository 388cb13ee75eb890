import { errorFields, isPlainObject, withoutSecrets } from "@plexus/core";

const ADDRESS = "plexus:url";

/** Converts a value to recordable data. A class instance becomes its fields or its `toJSON` result, and functions are dropped. */
export function toStored(value: unknown): unknown {
  if (typeof value === "function" || typeof value === "symbol") return undefined;
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Date || value instanceof Uint8Array) return value;
  if (value instanceof Map || value instanceof Set) return value;
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  if (value instanceof URL) return { [ADDRESS]: value.href };
  if (Array.isArray(value)) return value.map(toStored);
  if (value instanceof Error) return toStored(errorFields(value));
  if ("toJSON" in value && typeof value.toJSON === "function") return toStored(value.toJSON());
  const fields = Object.entries(value).map(([key, one]) => [key, toStored(one)] as const);
  return Object.fromEntries(fields.filter(([, one]) => one !== undefined));
}

/** {@link toStored}, or undefined for a value that refers to itself, as clients and connections do. */
export function toStoredIfPossible(value: unknown): unknown {
  try {
    return toStored(value);
  } catch {
    return undefined;
  }
}

/** The inverse of {@link toStored}, as far as the value was preserved. */
export function fromStored(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(fromStored);
  if (!isPlainObject(value)) return value;
  const address = value[ADDRESS];
  if (typeof address === "string") return new URL(address);
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, fromStored(one)]));
}

/** An error as it is recorded. */
export interface StoredError {
  readonly name: string;
  readonly message: string;
  /** Set if the thrown value was no `Error`. A framework may show such a value to the model in another way. */
  readonly thrown?: unknown;
}

/** Keeps what a model may read of an error. */
export function storedError(error: unknown): StoredError {
  if (error instanceof Error) return { name: error.name, message: withoutSecrets(error.message) };
  const thrown = toStored(errorFields({ error })["error"]);
  const message = typeof thrown === "string" ? thrown : (JSON.stringify(thrown) ?? String(error));
  return { name: "Error", message, ...(thrown !== undefined && { thrown }) };
}

/** Returns what a framework gets of a tool's error: the error itself, unless its text has secrets. */
export function errorForModel(error: unknown): unknown {
  const stored = storedError(error);
  return error instanceof Error && error.message === stored.message ? error : revivedError(stored);
}

/** Recreates a recorded error for a replay to throw. */
export function revivedError({ name, message, thrown }: StoredError): unknown {
  return thrown === undefined ? Object.assign(new Error(message), { name }) : fromStored(thrown);
}
