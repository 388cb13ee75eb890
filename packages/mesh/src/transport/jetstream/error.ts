import { JetStreamApiError, type ApiError } from "@nats-io/jetstream";
import { MeshError, isMeshError, toMeshError } from "@plexus/core";
import { ifReadable, ignoring } from "../../base/expected-errors.ts";
import { denialIn, unauthorized } from "../permissions/denial.ts";
import { remedyFor } from "./limits.ts";
import { classifyApiError } from "./verdict.ts";

const NO_META_LEADER = 10_008;
/** Advice for error messages, on when a cluster can elect a JetStream leader. */
export const LEADER_REMEDY =
  "A cluster needs more than half of its servers for one, and a new cluster all of them once. A server that has just returned counts once it has caught up.";
const NO_MESSAGE = 10_037;
export const CONSUMER_EXISTS = new Set([10_013, 10_148]);
export const CONSUMER_MISSING = new Set([10_014, 10_149]);
const IN_PROCESS = 10_158; // in a cluster: a message was sent twice, and the first copy is not stored yet
const STREAM_NOT_FOUND = 10_059;
const UNDECIDED = 10_164; // another conditional write to the subject is in flight, or just was
const NOT_STORED = 10_077;
const BUSY = new Set([NOT_STORED, 10_210, 10_211]); // the message could not be stored, or too many batches are in flight
const MAX_CONSUMERS = 10_026;
const MESSAGE_SIZE = 10_054;
const REPEATED = 10_201; // a message of the batch has the id of a stored message

/**
 * True if a cluster refused a conditional write without checking its condition, because another write to the same subject is in flight or
 * was just confirmed. Nothing was stored, and a retry may succeed. The write in flight may be an earlier attempt of this same write, which
 * a leader that has lost its followers will never store.
 */
export function isUndecided(error: unknown): error is MeshError {
  return error instanceof MeshError && error.details === UNDECIDED;
}

/** True for a `CONFLICT` that is final: another write has won, and is not merely in flight. */
export function isDecidedConflict(error: unknown): boolean {
  return isMeshError(error, "CONFLICT") && !isUndecided(error);
}

/** True if a write was refused by a stream that keeps only the first message of each subject. */
export function isSubjectTaken(error: unknown): boolean {
  return isMeshError(error, "CONFLICT") && error.details === NOT_STORED;
}

/** True if a batch was refused as one of its messages is stored already. */
export function isRepeated(error: unknown): boolean {
  return error instanceof MeshError && error.details === REPEATED;
}

/** True if a request failed because there is no such consumer. */
export function isNoConsumer(error: unknown): boolean {
  return error instanceof MeshError && CONSUMER_MISSING.has(error.details as number);
}

/** True if a consumer was refused because its stream or account has as many as it may. */
export function isConsumerLimit(error: unknown): boolean {
  if (isMeshError(error) && error.details === MAX_CONSUMERS) return true;
  return refusalIn(error)?.code === MAX_CONSUMERS;
}

/** True if a request failed because there is no such message. */
export function isNoMessage(error: unknown): boolean {
  return error instanceof MeshError && error.details === NO_MESSAGE;
}

/** True for a "no such message" answer. Each new task with a key gets that answer twice, so this avoids creating an error. */
export function saysNoMessage(text: string): boolean {
  return text.includes(`"err_code":${NO_MESSAGE},`);
}

/** Parses an answer of the JetStream API, and throws if it is an error. */
export function apiAnswer(what: string, text: string): Record<string, unknown> {
  // The answer is empty if the broker's JetStream is off or not ready.
  if (text === "") throw apiError(what, text);
  try {
    const answer = JSON.parse(text) as Record<string, unknown>;
    if (!answer["error"]) return answer; // a nested error describes a stream's source or mirror
  } catch (error) {
    throw toMeshError(error);
  }
  throw apiError(what, text);
}

/** True if a request failed because there is no such stream, so nothing was ever stored in it. */
export function isNoStream(error: unknown): boolean {
  return error instanceof MeshError && error.details === STREAM_NOT_FOUND;
}

/** Awaits a request, and turns a "no such stream" error into undefined. */
export function noneWithoutStream<T>(request: Promise<T>): Promise<T | undefined> {
  return request.catch(ignoring(isNoStream));
}

/** Awaits a request, and turns every transient failure into `NOT_CONNECTED`. For callers that then reread what is stored. */
export async function outageAsNotConnected<T>(request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (cause) {
    if (!isMeshError(cause, "TIMEOUT") && !isMeshError(cause, "OVERLOADED")) throw cause;
    throw new MeshError("NOT_CONNECTED", cause.message, { cause });
  }
}

/** The error for a write that was sent, but neither confirmed nor refused. */
export function unknownOutcome(why: string): MeshError {
  return new MeshError("TIMEOUT", `It may or may not be stored: ${why}.`, {
    details: { broker: true },
  });
}

/** Finds the broker's API error in a nats.js error or its causes. Returns undefined if there is none. */
export function refusalIn(error: unknown): JetStreamApiError | undefined {
  for (let one = error, depth = 0; one instanceof Error && depth < 4; one = one.cause, depth++) {
    if (one instanceof JetStreamApiError) return one;
  }
  return undefined;
}

/** True unless the error is a permanent refusal by the broker. */
export function mayBeTransient(error: unknown): boolean {
  const refusal = refusalIn(error);
  if (refusal === undefined) return denialIn(error) === undefined;
  return classifyApiError(refusal.code, refusal.status, refusal.message) === "passing";
}

/** Converts the failure of a nats.js request to create or change something into a mesh error. */
export function requestError(what: string, cause: unknown, version = "unknown"): MeshError {
  const denial = denialIn(cause);
  if (denial) return unauthorized(denial, cause);
  const why = cause instanceof Error ? cause.message : String(cause);
  const { code, status } = refusalIn(cause) ?? { code: 0, status: 500 };
  const options = { cause, details: code };
  const refused = `The ${what} cannot be made: ${why}. ${remedyFor(code)}.`;
  switch (classifyApiError(code, status, why)) {
    case "passing": {
      const remedy = code === NO_META_LEADER ? ` ${LEADER_REMEDY}` : "";
      const text = `The ${what} cannot be reached, as the broker does not answer or has no leader: ${why}.${remedy}`;
      return new MeshError("NOT_CONNECTED", text, options);
    }
    case "limit":
      return new MeshError("LIMIT_EXCEEDED", refused, options);
    case "permission":
      return new MeshError("UNAUTHORIZED", refused, options);
    default: {
      const text = `The ${what} cannot be made on nats-server ${version}: ${why}.`;
      return new MeshError("INCOMPATIBLE_BROKER", text, options);
    }
  }
}

/** Converts an error answer of the JetStream API into a mesh error. */
export function apiError(what: string, text: string): MeshError {
  if (text === "") {
    return new MeshError(
      "NOT_CONNECTED",
      `${what}: no stream takes it, or JetStream is not ready. ${LEADER_REMEDY}`,
    );
  }
  // If the answer is not JSON, its text goes into the message.
  const error = ifReadable(() => (JSON.parse(text) as { error?: Partial<ApiError> }).error) ?? {};
  const { code: status = 0, err_code: code = 0, description = text.slice(0, 200) } = error;
  const said = `${what}: ${description}`;
  const options = { details: code };
  if (code === IN_PROCESS) return unknownOutcome(`${what}: a message of the same id is on its way`);
  if (code === MESSAGE_SIZE) {
    return new MeshError("MESSAGE_TOO_LARGE", `${said}. ${remedyFor(code)}.`, options);
  }
  switch (classifyApiError(code, status, description)) {
    case "conflict":
      return new MeshError("CONFLICT", `${said}.`, options);
    case "limit":
      return new MeshError("LIMIT_EXCEEDED", `${said}. ${remedyFor(code)}.`, options);
    case "permission":
      return new MeshError("UNAUTHORIZED", `${said}. ${remedyFor(code)}.`, options);
    case "passing":
      return new MeshError(BUSY.has(code) ? "OVERLOADED" : "NOT_CONNECTED", `${said}.`, options);
    case "missing":
      // A missing stream or message is retryable, because the broker may have lost an in-memory stream that can be recreated.
      if (code !== NO_MESSAGE && code !== STREAM_NOT_FOUND) break;
      return new MeshError("NOT_CONNECTED", `${said}.`, options);
    case "incompatible":
  }
  return new MeshError("INCOMPATIBLE_BROKER", `${said} (${code}).`, options);
}
