import { hash } from "node:crypto";
import type { z } from "zod";
import { closest } from "../base/closest.ts";
import { MeshError, quote } from "../base/errors.ts";
import { warnOfIgnoredOption } from "../contracts/unknown-options.ts";
import { canonicalJson } from "../json/canonical-json.ts";
import { toJson } from "../json/to-json.ts";
import { fingerprint } from "../wire/fingerprint.ts";

/** The third argument of `effect`. */
export interface EffectOptions {
  /**
   * What the effect works on, as plain data, such as an order's id. The record and the idempotency key then belong to this input, in
   * whichever order or branch a replay makes the call. Another input is another effect, so leave out what changes between executions.
   */
  readonly input?: unknown;
  /** For an effect with a key: the schema that its recorded result must fit. The handler gets the schema's output. */
  readonly schema?: z.ZodType | undefined;
  /** @internal The prompt of a model call. Unlike an input, it may change between executions, as when it contains the time. */
  readonly prompt?: PromptDigests | undefined;
  /** @internal The name already identifies the work, so no other item of a pool uses it. */
  readonly unique?: true;
  /** @internal Plexus makes the call and the user cannot give it a key, so its repeats get no warning. */
  readonly builtIn?: true;
}

/** The hashes of a prompt, with and without its dates and times. */
export interface PromptDigests {
  readonly exact: string;
  readonly timeless: string;
}

const OPTIONS = new Set(["input", "prompt", "unique", "builtIn"]);
const TIME = /\d{4}-\d\d-\d\d|\d\d?:\d\d:\d\d(\.\d+)?|\b[1-3]\d{12}\b/g; // the last is `Date.now()`
const LENGTH = 16; // characters of base64: 96 bits

const digest = (text: string): string => hash("sha256", text, "base64url").slice(0, LENGTH);

/** Returns the options for the effects that answer a prompt. A prompt without a JSON form identifies nothing. */
export function forPrompt(prompt: unknown): EffectOptions {
  try {
    const text = canonicalJson(toJson(prompt));
    return { prompt: { exact: digest(text), timeless: digest(text.replaceAll(TIME, "")) } };
  } catch {
    return {};
  }
}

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

/** Returns the hash of an effect's input, if it has one. Other options get only a warning, because earlier releases have ignored them. */
export function checkEffectOptions(name: string, options: EffectOptions): string | undefined {
  if (typeof options !== "object" || options === null) {
    warnOfIgnoredOption("The third argument of an effect must be { input }.");
    return undefined;
  }
  for (const key of Object.keys(options)) {
    if (OPTIONS.has(key)) continue;
    const text =
      key === "schema"
        ? `The effect ${quote(name)} needs a key for its schema, as in effect([${quote(name)}], run, { schema }).`
        : `An effect has no option ${quote(key)}. It takes { input }.`;
    if (closest(key, ["input"])) throw new MeshError("INVALID_INPUT", text);
    warnOfIgnoredOption(text);
  }
  return inputDigest(name, options);
}
