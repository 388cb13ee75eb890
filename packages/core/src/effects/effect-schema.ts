import type { z } from "zod";
import { MeshError, quote } from "../base/errors.ts";
import { validate } from "../contracts/validate.ts";
import { withFacts } from "../outages/failure-facts.ts";

const MAX_ISSUES = 5;

/** Parses a recorded result with its effect's schema. If it does not fit, the error is `INVALID_OUTPUT` and names the effect. */
export function readRecord(
  name: string,
  schema: z.ZodType,
  record: unknown,
): { readonly value: unknown } | { readonly misfit: MeshError } {
  let problem: string;
  try {
    const { success, data, error } = validate(schema, record);
    if (success) return { value: data };
    problem = error.issues
      .slice(0, MAX_ISSUES)
      .map(({ path, message }) => `${["result", ...path].map(String).join(".")}: ${message}`)
      .join("; ");
  } catch (error) {
    problem = String(error); // a transform has thrown, or a check is asynchronous
  }
  const text = `The effect ${quote(name)} has run, but its result does not fit its schema (${problem}). Deploy a schema that accepts the result. To run the effect again, retry a task's or listener's dead letter with --run.`;
  const misfit = new MeshError("INVALID_OUTPUT", text, { details: { effect: name } });
  return { misfit: withFacts(misfit, { isMisfitRecord: true }) };
}
