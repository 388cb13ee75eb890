import {
  fillDefaults,
  fingerprint,
  isObject,
  passMillisecond,
  validate,
  variationOf,
  warnOnce,
} from "@plexus/core";
import type { z } from "zod";
import { fieldNames } from "./dropped-fields.ts";
import { ifReadable } from "./expected-errors.ts";
import type { Logger } from "./log.ts";

/** The texts of the warnings about one kind of stored value. */
export interface Wording {
  missing(fields: string): string;
  differs(field: string | undefined): string;
  readonly changedInPlace: string;
}

/** A process parses this many values of a schema twice, if each parse may have another result. */
const COMPARED = 100;
const compared = new WeakMap<Logger, WeakMap<z.ZodType, number>>();

const INPUT: Wording = {
  missing: (fields) =>
    `an input was stored without ${fields}, whose default may differ in each parse, so each execution gets another value. Let the sender set the field, or make the value inside an effect.`,
  differs: (field = "the input") =>
    `a transform or default of its schema gives ${field} another value in each parse, so each execution gets its own. Let the sender set the value, or make it inside an effect.`,
  changedInPlace: `a transform of its schema changes its argument in place, so it can change an input once for the sender and again for the handler. Let it return a copy.`,
};

/** Warns once if the executions of a task or a stored command may get different inputs. */
export function warnOfVaryingInput(
  log: Logger,
  operation: string,
  schema: z.ZodType,
  copy: () => unknown,
): void {
  const text = variationIn(log, schema, copy, INPUT);
  const write = (line: string) => log.warn({ operation }, line);
  if (text !== undefined) warnOnce({ owner: log, warn: write }, `${operation}: ${text}`);
}

/**
 * Says why each parse of a stored value may have another result, and what to do about it.
 * @param copy returns a new copy of the value, because a transform may change its argument
 */
export function variationIn(
  log: Logger,
  schema: z.ZodType,
  copy: () => unknown,
  words: Wording,
): string | undefined {
  const { defaults, transforms } = variationOf(schema);
  if (defaults.size === 0 && !transforms) return undefined;
  const missing = defaults.size > 0 && fillDefaults(schema, copy());
  if (missing) return words.missing(fieldNames(missing.fields));
  const counts = compared.getOrInsertComputed(log, () => new WeakMap());
  const count = counts.get(schema) ?? 0;
  if (count >= COMPARED) return undefined;
  counts.set(schema, count + 1);
  const parse = (input: unknown) => ifReadable(() => validate(schema, input).data);
  const input = copy();
  const first = parse(input);
  if (count === 0) passMillisecond();
  const second = parse(copy());
  if (differ(first, second)) return words.differs(differingField(first, second));
  return differ(input, copy()) ? words.changedInPlace : undefined;
}

const differ = (x: unknown, y: unknown) => fingerprint(x) !== fingerprint(y);

function differingField(a: unknown, b: unknown): string | undefined {
  const field = isObject(a) && isObject(b) && Object.keys(a).find((key) => differ(a[key], b[key]));
  return field ? fieldNames([[field]]) : undefined;
}
