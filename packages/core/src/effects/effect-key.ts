import type { z } from "zod";
import { MeshError, quote } from "../base/errors.ts";
import { fingerprint } from "../wire/fingerprint.ts";
import { effectId, isEffectName } from "./record-name.ts";

/**
 * Identifies an effect or a wait within one task, event or execution of a node: a name, and the ids of whatever it works on, such as
 * `["charge", order.id]`. Ids are plain data, and must be the same in every execution.
 */
export type EffectKey = readonly [
  name: string,
  ...ids: (string | number | bigint | boolean | object | null)[],
];

/** The third argument of `effect`. */
export interface EffectOptions {
  /** The schema that the recorded result must fit. The handler gets the schema's output. */
  readonly schema?: z.ZodType | undefined;
  /** The id of a string name: `effect("charge", run, { input: id })` has the key `["charge", id]`. */
  readonly input?: unknown;
  /** @internal Plexus numbers this call itself, from 0, among the calls of its name. */
  readonly use?: number | undefined;
  /** @internal The advice for a repeat, if the user does not write this call. */
  readonly cure?: string | undefined;
}

const LENGTH = 16; // characters of base64: 96 bits

/** Hashes the input that an effect or a question states, if it states one. Throws `INVALID_INPUT` if that is not plain data. */
export function inputDigest(
  name: unknown,
  options: Pick<EffectOptions, "input">,
): string | undefined {
  if (!("input" in options)) return undefined;
  const hashed = options.input === undefined ? "" : fingerprint(options.input);
  if (hashed !== "") return hashed.slice(0, LENGTH);
  const text = `The input of ${quote(name)} must be plain data, such as an id, and not ${quote(options.input)}.`;
  throw new MeshError("INVALID_INPUT", text);
}

/** A key in the terms of a record. */
export interface ReadKey {
  readonly name: string;
  /** The hash of the ids. Several ids hash like one list of them. */
  readonly input: string | undefined;
  /** The record's name, and the end of the idempotency key. */
  readonly id: string;
}

/**
 * Checks a key and derives its id. Throws `INVALID_INPUT`.
 * @param within the id of the enclosing effect
 */
export function readKey(key: EffectKey, within?: string): ReadKey {
  const [name, ...ids] = Array.isArray(key) ? key : [];
  if (typeof name !== "string" || !isEffectName(name)) {
    const text = `A key is a list that begins with a name, such as ["charge", order.id], and not ${quote(key)}. The name is not empty, and begins with neither # nor @.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (ids.some((id) => id === undefined || Number.isNaN(id))) {
    const text = `An id in the key of ${quote(name)} is undefined or NaN, so the key identifies nothing.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const input = inputDigest(name, ids.length === 0 ? {} : { input: ids.length > 1 ? ids : ids[0] });
  return { name, input, id: effectId({ within, name, input }) };
}

/** Returns a {@link readKey} that hashes each key with one number or short string only once, for work that is replayed often. */
export function cachingReadKey(): typeof readKey {
  const byName = new Map<string, Map<unknown, ReadKey>>();
  return (key, within) => {
    const id = within === undefined && Array.isArray(key) && key.length === 2 ? key[1] : undefined;
    const isSmall = typeof id === "number" || (typeof id === "string" && id.length <= 128);
    if (!isSmall) return readKey(key, within);
    const byId = byName.getOrInsertComputed(key[0], () => new Map());
    return byId.getOrInsertComputed(id, () => readKey(key));
  };
}

/** The arguments of one call of `effect`. */
export interface EffectCall extends ReadKey, Omit<EffectOptions, "input"> {
  readonly key: EffectKey;
  /** The id of the enclosing effect. */
  readonly within: string | undefined;
  readonly isString: boolean;
  /**
   * This effect and all around it have only a string name. Its id is then that name, without the
   * enclosing id, because 0.9.0 may have begun it under that id and stored nothing.
   */
  readonly isBare: boolean;
}

/** Checks the key and the options of an effect. Throws `INVALID_INPUT`. */
export function readCall(
  given: EffectKey | string,
  options: EffectOptions | undefined,
  parent: { readonly id: string; readonly isBare: boolean } | undefined,
  read = readKey,
): EffectCall {
  const isString = typeof given === "string";
  const hasInput = options instanceof Object && "input" in options;
  const ids = hasInput ? [options.input as object] : [];
  const key: EffectKey = isString ? [given, ...ids] : given;
  const within = parent?.id;
  const { name, input, id } = read(key, within);
  if (options !== undefined) checkOptions(name, options, isString);
  const { schema, use, cure } = options ?? {};
  const isBare = isString && !hasInput && parent?.isBare !== false;
  return { name, input, id, key, within, isString, isBare, schema, use, cure };
}

const OPTIONS = new Set(["schema", "use", "cure"]);

function checkOptions(name: string, options: EffectOptions, isString: boolean): void {
  const isKnown = (option: string) => OPTIONS.has(option) || (isString && option === "input");
  if (typeof options !== "object" || options === null || !Object.keys(options).every(isKnown)) {
    const text = `The effect ${quote(name)} takes only the option schema. Put its input into the key, as in effect([${quote(name)}, item.id], run).`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (options.schema === undefined || typeof options.schema?.safeParse === "function") return;
  const text = `The schema of the effect ${quote(name)} must be a zod schema, such as z.string().`;
  throw new MeshError("INVALID_INPUT", text);
}

/**
 * The error for a key that one execution uses twice. It names no id, because ids may be personal data.
 * @param cure replaces the advice
 */
export function repeatedKey(
  kind: "effect" | "wait",
  [name, ...ids]: EffectKey,
  cure?: string,
): MeshError {
  const start = `${quote(name)}${", …".repeat(ids.length)}`;
  const advice = {
    effect: `Add what tells the calls apart, as in effect([${start}, item.id], run). If they mean the same, call it once and keep the result. A changed key is another effect, so the first call will run again under it.`,
    wait: `Add what tells the calls apart, as in { key: [${start}, item.id] }. If they mean the same, call it once and keep the result. A wait throws to suspend its node, so keep it out of loops that retry every error.`,
  };
  const text = `The ${kind} [${start}] is called twice with the same key. ${cure ?? advice[kind]}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

/** Reads the option `key` of a wait or a loop, where a string is a key of one part. */
export function keyOption(key: EffectKey | string | undefined): EffectKey | undefined {
  return typeof key === "string" ? [key] : key;
}
