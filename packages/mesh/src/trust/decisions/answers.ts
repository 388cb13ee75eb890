import { MeshError, canonicalJson, fromJson, quote, toJson, toJsonSchema } from "@plexus/core";
import { fitsTerms, takesLists, type Motion } from "@plexus/core/decisions";
import { z } from "zod";
import type { VoterReply } from "./poll.ts";

/** The rule, choices and schema that an answer must satisfy. */
export interface Form extends Pick<Motion, "rule" | "choices"> {
  readonly schema?: z.ZodType | undefined;
}

export const MAX_WHY = 2_000;
const MAX_ANSWER = 65_536; // characters of JSON
const described = new WeakMap<z.ZodType, unknown>();

/** Returns a value as it would be after a JSON round trip. Throws `INVALID_INPUT`. */
export function asJson(what: string, value: unknown): unknown {
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (Number.isFinite(value)) return value || 0;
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

/** Restores the dates, big integers and bytes in an answer that was stored as JSON. */
export function revived(schema: z.ZodType | undefined, value: unknown): unknown {
  if (schema === undefined || value === undefined) return value;
  if (!described.has(schema)) described.set(schema, toJsonSchema(schema, "output"));
  return fromJson(described.get(schema), value);
}

/** Reads a reply: an answer, or `{ answer, why }`. Throws if it is neither. */
export function readReply(form: Form, reply: unknown): VoterReply {
  if (typeof reply !== "object" || reply === null || !("answer" in reply))
    return { answer: normalised(form, reply) };
  if (isAnswer(form, reply)) return { answer: normalised(form, reply) };
  const { answer, why, confidence: _, ...more } = reply as Record<string, unknown>;
  if (Object.values(more).every((field) => field === undefined)) return explained(form, reply);
  // Extra fields, such as a unit, may change the answer's meaning. Drop them only if the asker's schema or choices rule them out.
  const whole = { answer, ...more };
  const free = answer !== null && !form.schema && !form.choices;
  if (free || isAnswer(form, whole)) return explained(form, { answer: whole, why });
  const left = `(not counted: ${Object.keys(more).join(", ")})`;
  return explained(form, { answer, why: typeof why === "string" ? `${why} ${left}` : left });
}

function isAnswer(form: Form, value: object): boolean {
  return (
    form.schema?.safeParse(value).success ?? (form.choices !== undefined && fitsTerms(form, value))
  );
}

/** Normalises an answer, and attaches its reason, cut to `MAX_WHY` characters. */
export function explained(
  form: Form,
  { answer, why }: { answer?: unknown; why?: unknown },
): VoterReply {
  return {
    answer: normalised(form, answer),
    ...(typeof why === "string" && { why: why.slice(0, MAX_WHY) }),
  };
}

/** Converts an answer to the canonical form in which it is counted. Throws `INVALID_INPUT`. */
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

/** The schema that a model or person fills in, and the checks that remain afterwards, so that no transform is applied twice. */
export function blankOf({ rule, choices, schema }: Form): [blank: z.ZodType, rest: Form] {
  let item: z.ZodType = schema ?? z.string().trim();
  if (isYesOrNo(choices)) item = z.boolean();
  else if (choices) item = z.enum(choices.map(textOf));
  return [takesLists(rule) ? z.array(item) : item, { rule, choices }];
}

/** Builds the schema of a voting model's reply. The model is shown only `blank`, but loose spellings of the choices are accepted too. */
export function modelReply(form: Form, blank: z.ZodType): z.ZodType {
  const { choices } = form;
  const strict = z.object({ why: z.string(), answer: blank });
  if (choices === undefined) return strict;
  const spelled = (item: unknown): unknown => {
    if (choices.some((choice) => textOf(choice) === item) && !isYesOrNo(choices)) return item;
    const choice = itemOf({ rule: form.rule, choices }, form.schema?.safeParse(item).data ?? item);
    return isYesOrNo(choices) ? choice : textOf(choice);
  };
  return z.preprocess((reply) => {
    const { answer } = (reply ?? {}) as { answer?: unknown };
    if (answer === undefined) return reply;
    const listed = takesLists(form.rule) && Array.isArray(answer);
    return { ...(reply as object), answer: listed ? answer.map(spelled) : spelled(answer) };
  }, strict);
}

function isYesOrNo(choices: Form["choices"]): boolean {
  return choices?.length === 2 && choices.every((choice) => typeof choice === "boolean");
}

export function textOf(value: unknown): string {
  return typeof value === "string" ? value : canonicalJson(value);
}
