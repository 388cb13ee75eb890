import { z } from "zod";
import { describedSchema } from "../model/described-schema.ts";
import type { Offer } from "../model/run.ts";

/** Decides whether a wait accepts a value or timeout that has arrived. Returns the wait's result, or the reason for refusing. */
export type Take<Answer> = (
  offer: Offer,
) => { readonly answer: Answer } | { readonly refused: string | undefined };

/** Accepts a person's answer if it matches the schema. A timeout gives the answer `undefined`. */
export function takeAnswer<Answer>(
  schema: z.ZodType<Answer> | undefined,
): Take<Answer | undefined> {
  return (offer) => {
    if ("timedOut" in offer) return { answer: undefined };
    if (schema === undefined) return { answer: offer.value as Answer };
    const parsed = schema.safeParse(offer.value);
    return parsed.success ? { answer: parsed.data } : { refused: z.prettifyError(parsed.error) };
  };
}

/** Returns the field of a stored question that describes the answers which it accepts. */
export function takes(schema: z.ZodType | undefined): { takes?: unknown } {
  const described = schema && describedSchema(schema);
  return described === undefined ? {} : { takes: described };
}
