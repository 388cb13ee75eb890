import { MeshError, quote } from "../base/errors.ts";
import { warnOfIgnoredOption } from "../contracts/unknown-options.ts";
import { inputDigest } from "./effect-input.ts";

/**
 * Identifies an effect or a wait within one task, event or execution of a node: a name, and the ids of whatever it works on, such as
 * `["charge", order.id]`. Ids are plain data, and must be the same in every execution.
 */
export type EffectKey = readonly [
  name: string,
  ...ids: (string | number | bigint | boolean | object | null)[],
];

/** A key in the terms of a record. */
export interface ReadKey {
  readonly name: string;
  /** The hash of the ids. One id hashes like the `input` of the string form, and several hash like a list as that input. */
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
  // The names of Plexus's own records begin with these two characters.
  if (typeof name !== "string" || !/^[^#@]/.test(name)) {
    const text = `A key is a list that begins with a name, such as ["charge", order.id], and not ${quote(key)}. The name is not empty, and begins with neither # nor @.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (ids.some((id) => id === undefined || Number.isNaN(id))) {
    const text = `An id in the key of ${quote(name)} is undefined or NaN, so the key identifies nothing.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const input = inputDigest(name, ids.length === 0 ? {} : { input: ids.length > 1 ? ids : ids[0] });
  const own = input === undefined ? name : `${name}@${input}`;
  return { name, input, id: within === undefined ? own : `${within}/${own}` };
}

const RUNS_AGAIN = "A changed key is another effect, so the first call will run again under it.";
const NOT_CAUGHT =
  "A wait throws to suspend its node, so keep it out of loops that retry every error.";

/** The error for a key that one execution uses twice. It names no id, because ids may be personal data. */
export function repeatedKey(kind: "effect" | "wait", [name, ...ids]: EffectKey): MeshError {
  const start = `${quote(name)}${", …".repeat(ids.length)}`;
  const text = `The ${kind} [${start}] is called twice with the same key. Add what tells the calls apart, as in [${start}, item.id]. If they mean the same, call it once and keep the result. ${kind === "effect" ? RUNS_AGAIN : NOT_CAUGHT}`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

/** Returns the option `key` of a wait or a loop. Anything but a list gets only a warning, because earlier releases have ignored it. */
export function keyOption(key: unknown): EffectKey | undefined {
  if (key === undefined || Array.isArray(key)) return key as EffectKey | undefined;
  warnOfIgnoredOption('The key of a wait or a loop is a list, such as ["approve", order.id].');
  return undefined;
}
