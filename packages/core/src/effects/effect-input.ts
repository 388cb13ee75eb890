import type { z } from "zod";
import { MeshError, quote } from "../base/errors.ts";
import { fingerprint } from "../wire/fingerprint.ts";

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
