// Schemas for the fields of the service's requests.
import type { EffectKey } from "@plexus/core";
import { z } from "zod";
import { Refusal } from "../base/errors.ts";
import { withBigints } from "./bodies.ts";
import { problemsOf } from "./options.ts";

export const anyJson = z.unknown().transform(withBigints);

/** Most languages send null for a field that is not set. */
export const optional = <S extends z.ZodType>(schema: S) =>
  schema.nullish().transform((value) => value ?? undefined);

export const key = z
  .union([z.string(), z.tuple([z.string()], anyJson)], 'expected a name, or ["name", id, …]')
  .transform((one) => (typeof one === "string" ? [one] : one) as unknown as EffectKey);

/** Parses a body. Throws a `Refusal`. */
export function read<S extends z.ZodType>(schema: S, body: unknown): z.output<S> {
  const parsed = schema.safeParse(body);
  if (parsed.success) return parsed.data;
  throw new Refusal(400, "INVALID_INPUT", problemsOf(parsed.error));
}
