import { isDeepStrictEqual, types } from "node:util";
import { isPlainObject } from "@plexus/core";
import { fromStored, toStoredIfPossible } from "./stored.ts";

/*
 * Tools may change the context object of their run. A replay does not execute a recorded tool, so the tool's record lists its
 * changes, and the replay applies them. Only changes are recorded: clients and secrets that the context came with stay out.
 */

/** One field of a context that was set or removed. */
export type Change =
  | { readonly path: readonly unknown[]; readonly value?: unknown }
  | { readonly path: readonly unknown[]; readonly removed: true };

/** Tracks and replays the changes to a run's context. */
export interface Tracked {
  /** Takes a snapshot. The returned function lists the changes since then. */
  watch(): () => Change[];
  apply(changes: readonly Change[]): void;
}

/** For each object inside an agent run's context, the first execution that saw it. Used to detect objects that runs share. */
const firstSeenBy = new WeakMap<object, object>();

/**
 * Whether an object outlives executions, like a store that all runs share. Such an object already has the recorded changes, and perhaps
 * later ones, so a replay must not overwrite them.
 */
export function isShared(value: object, execution: object): boolean {
  if (!firstSeenBy.has(value)) firstSeenBy.set(value, execution);
  return firstSeenBy.get(value) !== execution;
}

/** Tracks the plain objects, arrays, maps, sets and dates in a context. An instance of a class within it is compared as a whole. */
export function tracked(context: unknown, execution: object): Tracked {
  return {
    watch() {
      const before = copyOf(context, (one) => isShared(one, execution));
      return () => changesBetween(before, context);
    },
    apply(changes) {
      for (const change of changes) apply(context, change, execution);
    },
  };
}

/**
 * Whether a copy of a context would work like the original. A copy of an instance lacks private fields and shares bound functions. `base`
 * is the prototype of a class that the caller can copy itself.
 */
export function isCopyable(context: unknown, base?: object): boolean {
  if (typeof context !== "object" || context === null || isContainer(context)) return true;
  if (types.isProxy(context) || Object.values(context).some((one) => typeof one === "function"))
    return false;
  for (
    let at = prototypeOf(context);
    at && at !== base && at !== Object.prototype;
    at = prototypeOf(at)
  )
    if (/\.#|__(class)?private|\[native code\]/i.test(String(at.constructor))) return false;
  return true;
}

/** A deep copy of the data in a context. Functions and instances of classes within it, such as clients, are shared with the original. */
export function copyOf<T>(context: T, visit?: (original: object) => unknown): T {
  const copies = new Map<unknown, unknown>();
  const copy = (value: unknown, isRoot = false): unknown => {
    if (copies.has(value)) return copies.get(value);
    if (value instanceof Date) return new Date(value);
    if (!hasFields(value, isRoot)) return value;
    visit?.(value);
    const own = emptyLike(value);
    copies.set(value, own);
    for (const [key, field] of fieldsOf(value)) put(own, key, copy(field));
    return own;
  };
  return copy(context, true) as T;
}

/** The changes that turn one context into another. */
export function changesBetween(before: unknown, after: unknown): Change[] {
  const changes: Change[] = [];
  const compared = new Map<object, Set<object>>();
  const compare = (old: unknown, now: unknown, path: unknown[]): void => {
    const isRoot = path.length === 0;
    if (hasFields(old, isRoot) && hasFields(now, isRoot) && prototypeOf(old) === prototypeOf(now)) {
      const partners = compared.get(old) ?? new Set();
      if (partners.has(now)) return;
      compared.set(old, partners.add(now));
      const [were, are] = [fieldsOf(old), fieldsOf(now)];
      // A record cannot name a key that is an object, so such a map or set is recorded whole.
      if ([...were.keys(), ...are.keys()].every((key) => Object(key) !== key)) {
        for (const key of were.keys())
          if (!are.has(key)) changes.push({ path: [...path, key], removed: true });
        for (const [key, field] of are) {
          if (were.has(key)) compare(were.get(key), field, [...path, key]);
          else set(field, [...path, key]);
        }
        return;
      }
    }
    if (!isRoot && !isDeepStrictEqual(old, now)) set(now, path);
  };
  const set = (field: unknown, path: unknown[]): void => {
    const value = toStoredIfPossible(field);
    if (value !== undefined) changes.push({ path, value });
    else if (field === undefined) changes.push({ path });
  };
  compare(before, after, []);
  return changes;
}

function apply(context: unknown, change: Change, execution: object): void {
  const { path } = change;
  let holder = context;
  for (const key of path.slice(0, -1)) {
    if (!hasFields(holder, holder === context)) return;
    if (holder instanceof Map) holder = holder.get(key);
    else holder = Object.getOwnPropertyDescriptor(holder, key as string)?.value;
  }
  if (!hasFields(holder, holder === context)) return; // a deploy has changed the context's shape
  if (isShared(holder, execution)) return;
  const key = path.at(-1);
  if (!("removed" in change)) put(holder, key, fromStored(change.value));
  else if (holder instanceof Map || holder instanceof Set) holder.delete(key);
  else Reflect.deleteProperty(holder, key as string);
}

function prototypeOf(value: object): object | null {
  return Object.getPrototypeOf(value) as object | null;
}

function isContainer(value: object): boolean {
  const kinds: unknown[] = [Array.prototype, Map.prototype, Set.prototype];
  return !types.isProxy(value) && (isPlainObject(value) || kinds.includes(prototypeOf(value)));
}

function hasFields(value: unknown, isRoot: boolean): value is object {
  if (typeof value !== "object" || value === null) return false;
  return isRoot ? isCopyable(value) : isContainer(value);
}

/** The entries of a map, the members of a set, or the data properties of anything else, including the length of an array. */
function fieldsOf(value: object): Map<unknown, unknown> {
  if (value instanceof Map || value instanceof Set) return new Map(value.entries());
  const properties = Object.entries(Object.getOwnPropertyDescriptors(value));
  return new Map(properties.flatMap(([key, one]) => ("value" in one ? [[key, one.value]] : [])));
}

/** A container of the same kind, with the getters and symbol keys that {@link fieldsOf} leaves out. */
function emptyLike(value: object): object {
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  if (Array.isArray(value)) return [];
  const own = Object.create(prototypeOf(value)) as object;
  for (const key of Reflect.ownKeys(value)) {
    const property = Object.getOwnPropertyDescriptor(value, key)!;
    const unfrozen = "value" in property && { writable: true };
    Object.defineProperty(own, key, { ...property, ...unfrozen, configurable: true });
  }
  return own;
}

function put(holder: object, key: unknown, value: unknown): void {
  if (holder instanceof Map) holder.set(key, value);
  else if (holder instanceof Set) holder.add(value);
  else {
    // Avoid an assignment, which would set the prototype for the key `__proto__`.
    const isNew = !Object.hasOwn(holder, key as string);
    const usual = isNew && { writable: true, enumerable: true, configurable: true };
    Reflect.defineProperty(holder, key as string, { value, ...usual });
  }
}
