import { MeshError, canonicalJson, fromJson, quote, toJson, toJsonSchema } from "@plexus/core";
import { fitsTerms, takesLists, type Motion } from "@plexus/core/decisions";
import { z } from "zod";
import type { Said } from "./poll.ts";

/** What an answer must look like. */
export interface Form extends Pick<Motion, "rule" | "choices"> {
  readonly schema?: z.ZodType | undefined;
}

export const MAX_WHY = 2_000;
const MAX_ANSWER = 65_536; // characters of JSON
const described = new WeakMap<z.ZodType, unknown>();

/** A value as it is after a way through JSON. Throws `INVALID_INPUT`. */
export function asJson(what: string, value: unknown): unknown {
  if (typeof value === "string" || typeof value === "boolean") return value;
  try {
    return JSON.parse(
      JSON.stringify(toJson(value), (_, inner: unknown) => {
        if (typeof inner !== "number" || Number.isFinite(inner)) return inner;
        throw new RangeError(`${inner} would become null`);
      }),
    );
  } catch (cause) {
    throw new MeshError(
      "INVALID_INPUT",
      `${what} must be a value that JSON can hold, not ${quote(value)}.`,
      { cause },
    );
  }
}

/** A stored answer with its dates, big integers and bytes again. */
export function revived(schema: z.ZodType | undefined, value: unknown): unknown {
  if (schema === undefined || value === undefined) return value;
  if (!described.has(schema)) described.set(schema, toJsonSchema(schema, "output"));
  return fromJson(described.get(schema), value);
}

/** Reads a reply: an answer, or `{ answer, why }`. Throws if it is neither. */
export function readReply(form: Form, reply: unknown): Said {
  if (typeof reply !== "object" || reply === null || !("answer" in reply))
    return { answer: normalised(form, reply) };
  const whole = form.schema?.safeParse(reply).success ?? (form.choices && fitsTerms(form, reply));
  return whole ? { answer: normalised(form, reply) } : explained(form, reply);
}

/** Of all that a voter adds to its answer, only the reason is kept. */
export function explained(form: Form, { answer, why }: { answer?: unknown; why?: unknown }): Said {
  return {
    answer: normalised(form, answer),
    ...(typeof why === "string" && { why: why.slice(0, MAX_WHY) }),
  };
}

/** The answer as it is counted. Throws `INVALID_INPUT`. */
export function normalised(form: Form, answer: unknown): unknown {
  if (answer === null) return null;
  const listed = takesLists(form.rule);
  const value =
    listed && Array.isArray(answer)
      ? answer.map((item) => itemOf(form, item))
      : itemOf(form, answer);
  if (!fitsTerms(form, value)) {
    const wanted = listed ? "a list, without repetitions, of" : "one of";
    throw new MeshError(
      "INVALID_INPUT",
      `${quote(answer)} is not ${wanted} ${quote(form.choices)}.`,
    );
  }
  if (JSON.stringify(value).length <= MAX_ANSWER) return value;
  throw new MeshError("INVALID_INPUT", `An answer has at most ${MAX_ANSWER} characters.`);
}

function itemOf({ schema, choices }: Form, item: unknown): unknown {
  const parsed = schema?.safeParse(item);
  if (parsed?.error) throw new MeshError("INVALID_INPUT", z.prettifyError(parsed.error));
  const value = asJson("An answer", parsed ? parsed.data : item);
  if (typeof value !== "string" || choices === undefined || choices.includes(value)) return value;
  const loose = value.trim().toLowerCase();
  const alike = choices.filter((choice) => textOf(choice).toLowerCase() === loose);
  return alike.length === 1 ? alike[0] : value;
}

/** What a model or a person fills in, and what is left to check afterwards: a schema must not transform twice. */
export function blankOf({ rule, choices, schema }: Form): [blank: z.ZodType, rest: Form] {
  let item: z.ZodType = schema ?? z.string().trim();
  if (choices?.length === 2 && choices.every((choice) => typeof choice === "boolean"))
    item = z.boolean();
  else if (choices) item = z.enum(choices.map(textOf));
  return [takesLists(rule) ? z.array(item) : item, { rule, choices }];
}

export function textOf(value: unknown): string {
  return typeof value === "string" ? value : canonicalJson(value);
}
