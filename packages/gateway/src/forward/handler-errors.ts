// The errors with which a service reports that its handler has failed.
import {
  ERROR_CODES,
  MeshError,
  defined,
  failureFacts,
  fromWireError,
  outageOf,
  truncate,
  withFacts,
} from "@plexus/core";
import { z } from "zod";
import { parseBody } from "./bodies.ts";

const MAX_MESSAGE = 4_000;

/** A malformed field says nothing, and must not hide the failure itself. */
const lenient = <S extends z.ZodType>(schema: S) => schema.optional().catch(undefined);
const Code = z.string().refine((code) => Object.hasOwn(ERROR_CODES, code));

const Cause = z.object({
  name: lenient(z.string()),
  code: lenient(z.string()),
  status: lenient(z.number()),
  retryAfter: lenient(z.union([z.string(), z.number()])),
  url: lenient(z.string()),
});

/** The body of a failed handler, from a service that has sent its status 200 beforehand. */
export const Failed = z.object({
  error: z.object({
    message: z.string(),
    final: lenient(z.boolean()),
    code: lenient(Code),
    retryable: lenient(z.boolean()),
    causes: lenient(z.array(Cause)),
  }),
});

const CodedError = z.object({
  error: z.object({ code: Code, message: z.string(), retryable: z.boolean().optional() }),
});

/** Makes an error whose causes have the fields in which the table of outages looks for signs. */
export function errorOf({ error }: z.output<typeof Failed>, service: string): Error {
  const { final, code, retryable, causes = [] } = error;
  const message = truncate(error.message, MAX_MESSAGE);
  if (code) return fromWireError({ code, message, retryable: final ? false : retryable });
  if (final) return new MeshError("AGENT_FAILED", message, { retryable: false });
  const errors = causes.map(({ retryAfter, ...fields }) =>
    Object.assign(fields, { headers: defined({ "retry-after": retryAfter }) }),
  );
  return Object.assign(new Error(`${service} has failed: ${message}`), { errors });
}

/**
 * Lets a task wait for its service as for a host, without using an attempt. The task counts the
 * deaths, so that it becomes a suspect. A direct call must not be repeated, and keeps its error.
 */
export function postponed(failure: Error): MeshError {
  const retryAfterMs = outageOf(failure)?.afterMs;
  const details = retryAfterMs === undefined ? undefined : { retryAfterMs };
  return withFacts(new MeshError("NO_AGENT", failure.message, { details }), failureFacts(failure));
}

/** Reads the body of a response with an error's status, if it has a code of Plexus. */
export function codedErrorIn(bytes: Buffer): MeshError | undefined {
  try {
    return fromWireError(CodedError.parse(parseBody(bytes)).error);
  } catch {
    return undefined; // any other body is only quoted
  }
}
