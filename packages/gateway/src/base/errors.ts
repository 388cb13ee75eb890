import { randomUUID } from "node:crypto";
import { userTextOf } from "@plexus/assistant";
import { ERROR_CODES, MeshError, Refusal, isMeshError, statusOf } from "@plexus/core";
import { toJson, toMeshError, type ErrorCode, type WireError } from "@plexus/core";
import type { Logger } from "@plexus/mesh";

export { Refusal, headersOf, statusOf } from "@plexus/core";

/** An error as outside callers see it: without its causes. */
export interface PublicError {
  readonly code: string;
  readonly message: string;
  readonly retryable: boolean;
  readonly details?: unknown;
}

/** An error whose message its reader may have, whatever its code. */
export class Disclosed extends MeshError {}

/** These come in floods, and their codes say all. A log entry for each would bury the others. */
const ROUTINE = new Set<ErrorCode>(["OVERLOADED", "RATE_LIMITED", "NOT_CONNECTED"]);

const UNREACHABLE = "The mesh cannot be reached now. Try again.";
const CANCELED = "The work was canceled.";

/**
 * Decides what a caller from outside learns of an error, by any protocol. A message that is not
 * meant for the caller is replaced by the meaning of the code.
 * @param id finds the whole error: the id of a log entry, or of the task that has failed
 */
export function publicError(thrown: unknown, id?: string): PublicError {
  const error = toMeshError(thrown);
  const { code, retryable, details } = error;
  const message = textForCaller(error);
  if (message === undefined) {
    const meaning = isMeshError(thrown) ? ERROR_CODES[code].meaning : "The gateway has failed.";
    return { code, message: id ? `${meaning} Error id: ${id}` : meaning, retryable };
  }
  const hasIssues = code === "INVALID_INPUT" && details !== undefined;
  return { code, message, retryable, ...(hasIssues && { details: toJson(details) }) };
}

/** Logs an error whose message the caller will not get, and returns one with the entry's id. */
export function logged(err: unknown, log: Logger): unknown {
  const error = toMeshError(err);
  if (ROUTINE.has(error.code) || textForCaller(error) !== undefined) return err;
  const errorId = randomUUID();
  log[isMeshError(err) ? "warn" : "error"]({ err, errorId }, "a caller's request has failed");
  return withId(err, errorId);
}

/** Returns the error that {@link publicError} makes with this id, for a caller that throws it. */
export function withId(error: unknown, id: string): unknown {
  if (error instanceof Refusal) return error;
  const { code, message, retryable, details } = publicError(error, id);
  return new Disclosed(code as ErrorCode, message, { retryable, details });
}

/** Keeps the message: for an operator, a forwarded service, or after the customers' view. */
export function disclosed(error: unknown): unknown {
  if (!isMeshError(error) || error instanceof Refusal) return error;
  const { code, message, retryable, details } = error;
  return new Disclosed(code, message, { retryable, details });
}

function textForCaller(error: MeshError): string | undefined {
  if (error.code === "NOT_CONNECTED") return UNREACHABLE; // its message names the broker
  const wire = error.toJSON();
  if (error instanceof Refusal || error instanceof Disclosed) return wire.message;
  // A cancellation's message names who has ordered it, or quotes the reason that staff have typed.
  if (error.code === "CANCELED") return CANCELED;
  const isRefusal = statusOf(error) < 500 && !isOfInside(wire);
  return userTextOf(wire) ?? (isRefusal ? wire.message : undefined);
}

/** True for a 4xx error that the work has met on its way, and that is not about the request. */
function isOfInside({ code, details, cause }: WireError): boolean {
  const { model, kind, permit, wait } = Object(details) as Record<string, unknown>;
  if (model !== undefined && kind !== undefined) return true; // quotes a model's provider
  if (permit !== undefined) return true; // names a right that a role of the mesh lacks
  if (code === "BUDGET_EXCEEDED") return true; // names a budget and what the work costs
  // A postponement has the code of what it waits for, and the message of the exception.
  return cause !== undefined && (wait !== undefined || code === "RATE_LIMITED");
}
