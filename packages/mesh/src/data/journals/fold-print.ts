import {
  fingerprint,
  toJsonSchema,
  passMillisecond,
  type Entity,
  type EventTypes,
} from "@plexus/core";
import type { z } from "zod";

/**
 * Identifies the code that folds events into a state: the source text of the folds and upcasters,
 * and the schemas of their events. It does not cover what those functions call or close over.
 */
export function foldPrint(types: EventTypes, folds: object, rest: unknown): string {
  const parts = Object.entries(folds).map(([type, fold]) => {
    const { version, schema, upcast = {} } = types.specOf(type) ?? {};
    return [type, [String(fold), version, shapeOf(schema), Object.values(upcast).map(String)]];
  });
  return fingerprint([Object.fromEntries(parts), rest]);
}

/**
 * Returns the function that identifies the code behind the snapshot of an entity's key. The initial
 * state is left out if that of the `sample` key varies, or no snapshot would ever match.
 */
export function snapshotPrints(entity: Entity, sample: string): (key: string) => string {
  const code = `${entity.version} ${foldPrint(entity.types, entity.fold, shapeOf(entity.state))}`;
  const withInitial = (key: string) => `${code} ${fingerprint(entity.initial(key))}`;
  const first = withInitial(sample);
  passMillisecond();
  return withInitial(sample) === first ? withInitial : () => code;
}

/** A schema as JSON Schema. Its defaults are left out if one of them varies, as the time does. */
function shapeOf(schema: z.ZodType | undefined): string | undefined {
  if (schema === undefined) return undefined;
  try {
    const first = JSON.stringify(toJsonSchema(schema, "input"));
    if (!first.includes('"default":')) return first;
    passMillisecond();
    const second = toJsonSchema(schema, "input");
    if (JSON.stringify(second) === first) return first;
    return JSON.stringify(second, (key, value: unknown) => (key === "default" ? null : value));
  } catch {
    return undefined; // JSON Schema cannot express it, as with a default that is a bigint
  }
}
