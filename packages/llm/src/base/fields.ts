import { isObject } from "@plexus/core";

/** An object of JSON whose shape is unchecked. */
export type Fields = Record<string, unknown>;

const NONE: Fields = Object.freeze({});

/** The value if it is an object, and else an empty object. */
export function fieldsOf(value: unknown): Fields {
  return isObject(value) ? value : NONE;
}

/** The objects in a list. Empty if the value is no list. */
export function objectsIn(list: unknown): Fields[] {
  return Array.isArray(list) ? list.filter(isObject) : [];
}

export function mapValues<T, R>(
  object: Readonly<Record<string, T>>,
  change: (value: T) => R,
): Record<string, R> {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]));
}
