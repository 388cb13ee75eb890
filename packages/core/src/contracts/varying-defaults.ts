import { inspect, isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { isObject } from "../base/objects.ts";
import { asRecorded } from "../wire/recorded.ts";
import { mapParts, type FieldPath } from "./schema-fields.ts";

type Schema = z.core.$ZodType;
type Definition = z.core.$ZodTypes["_zod"]["def"];

/** The parts of a schema that may give one input several values. */
interface Variation {
  /** The defaults that differ between parses, such as a new id or the time. */
  readonly defaults: ReadonlySet<Definition>;
  /** True if a function of the user makes a part of the output. */
  readonly transforms: boolean;
  readonly unions: boolean;
}

type WithDefault = Extract<Definition, { readonly defaultValue: unknown }>;

interface Examined extends Variation {
  readonly defaults: Set<Definition>;
  /** The other defaults, each with the text of its value. */
  readonly constants: Map<WithDefault, string>;
  checkedMs: number;
}

/** A schema's input, with the varying defaults of its missing fields. */
interface Filled {
  readonly value: unknown;
  readonly fields: readonly FieldPath[];
}

const SAMPLES = 20; // a coin gives this many equal results once in 500,000 times
const MAX_PARTS = 10_000; // a lazy schema may create its parts without end
const RECHECK_MS = 1_000;
const examined = new WeakMap<Schema, Examined>();

/** Examines a schema at the first call. A default that changes only later counts from then on. */
export function variationOf(schema: Schema): Variation {
  const found = examined.getOrInsertComputed(schema, () => examine(schema));
  if (found.constants.size === 0 || performance.now() < found.checkedMs + RECHECK_MS) return found;
  found.checkedMs = performance.now();
  for (const [def, first] of found.constants) {
    if (sample(def) === first) continue;
    found.constants.delete(def);
    found.defaults.add(def);
  }
  return found;
}

/**
 * Adds the varying defaults to a schema's input, so that every parse gets the same ones. Returns
 * undefined if it adds none. Constant defaults stay out, because a reader with an earlier schema
 * may refuse a field that it does not know.
 */
export function fillDefaults(schema: Schema, input: unknown): Filled | undefined {
  return variationOf(schema).defaults.size === 0 ? undefined : fill(schema, input);
}

/** Blocks until `Date.now()` has changed. */
export function passMillisecond(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
}

function fill(schema: Schema, input: unknown): Filled | undefined {
  const { defaults, unions } = variationOf(schema);
  const fields: FieldPath[] = [];
  const chosen = new Set<Schema>();
  const value = mapParts(schema, input, "input", (part, forms, path) => {
    if (!isObject(part)) return part;
    const [whole, before] = [{ ...part }, fields.length];
    for (const form of forms) {
      const def = definitionOf(form);
      if (def.type !== "object") continue;
      chosen.add(form);
      for (const [name, field] of Object.entries(def.shape)) {
        const made = whole[name] === undefined ? storedDefault(field, defaults) : undefined;
        if (made === undefined) continue;
        whole[name] = made;
        fields.push([...path, name]);
      }
    }
    return fields.length > before ? whole : part;
  });
  if (fields.length === 0) return undefined;
  if (!unions) return { value, fields };
  // With the new fields, an earlier option of a union may take the value and drop other fields.
  mapParts(schema, value, "input", (part, forms) => {
    for (const form of forms) chosen.delete(form);
    return part;
  });
  return chosen.size === 0 ? { value, fields } : undefined;
}

/** The input to store for a missing field. Undefined if its default is constant or is no input. */
function storedDefault(field: Schema, varying: Variation["defaults"]): unknown {
  const def = definitionOf(field);
  if (def.type === "pipe") return storedDefault(def.in, varying);
  if (!("innerType" in def)) return undefined;
  if (def.type !== "default" && def.type !== "prefault")
    return storedDefault(def.innerType, varying);
  if (def.type === "default" && !varying.has(def)) return undefined;
  try {
    const made = asRecorded(def.defaultValue, true);
    if (def.type === "prefault")
      return fillDefaults(def.innerType, made)?.value ?? (varying.has(def) ? made : undefined);
    // A default is an output, which zod neither checks nor transforms. A stored one gets both.
    const parsed = z.parse(def.innerType, asRecorded(made, true));
    return isDeepStrictEqual(parsed, made) ? made : undefined;
  } catch {
    return undefined; // the event's readers warn
  }
}

function examine(schema: Schema): Examined {
  const schemas = new Set([schema]);
  for (const one of schemas) {
    if (schemas.size > MAX_PARTS) break;
    for (const part of partsOf(one)) schemas.add(part);
  }
  const all = [...schemas].map(definitionOf);
  // zod does not tell whether a default is a function, so watch what it does.
  const withDefault = all.filter((def) => "defaultValue" in def);
  const constants = new Map(withDefault.map((def) => [def, sample(def)]));
  if (constants.size > 0) passMillisecond();
  const varying = withDefault.filter((def) => {
    const later = Array.from({ length: SAMPLES }, () => sample(def));
    return later.some((one) => one !== constants.get(def)) || readsClock(() => sample(def));
  });
  for (const def of varying) constants.delete(def);
  const transforms = all.some(({ type }) => type === "pipe" || type === "catch");
  const unions = all.some(({ type }) => type === "union");
  return {
    defaults: new Set(varying),
    constants,
    checkedMs: performance.now(),
    transforms,
    unions,
  };
}

function sample(def: { readonly defaultValue: unknown }): string {
  try {
    return inspect(def.defaultValue, { depth: 10 });
  } catch {
    return ""; // parsing reports the error, if the default is ever needed
  }
}

/** True if `run` asks `Date` for the time. A default such as the day changes too slowly to see. */
function readsClock(run: () => unknown): boolean {
  const original = Date;
  let hasRead = false;
  const watched = new Proxy(original, {
    apply(target) {
      hasRead = true;
      return target();
    },
    construct(target, values, newTarget) {
      hasRead ||= values.length === 0;
      return Reflect.construct(target, values, newTarget) as object;
    },
    get(target, name) {
      hasRead ||= name === "now";
      return Reflect.get(target, name) as unknown;
    },
  });
  // `run` is synchronous and does not throw, so no other code sees the proxy.
  Reflect.set(globalThis, "Date", watched);
  run();
  Reflect.set(globalThis, "Date", original);
  return hasRead;
}

function partsOf(schema: Schema): Schema[] {
  const def = definitionOf(schema);
  if (def.type === "lazy") return [(schema as z.core.$ZodLazy)["_zod"].innerType];
  if ("innerType" in def) return [def.innerType];
  const parts: unknown[] =
    def.type === "object" ? [...Object.values(def.shape), def.catchall] : Object.values(def).flat();
  return parts.filter((part) => part instanceof z.core.$ZodType);
}

function definitionOf(schema: Schema): Definition {
  return (schema as z.core.$ZodTypes)["_zod"].def;
}
