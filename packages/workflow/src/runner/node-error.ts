import {
  MeshError,
  fromWireError,
  inheritUnsafeCall,
  isMeshError,
  toMeshError,
  type WireError,
} from "@plexus/core";

/** Maps each recorded error to the original error object, for callers in this process. */
const thrown = new WeakMap<WireError, MeshError>();

/** Wraps a value that a node has thrown in an error that names the node. */
export function nodeError(node: string, error: unknown): MeshError {
  const { code, message, retryable, details } = toMeshError(error);
  const cause = isMeshError(error) ? (error.cause ?? error) : error;
  const text = message.startsWith(`Node ${node}`) ? message : `Node ${node}: ${message}`;
  return inheritUnsafeCall(new MeshError(code, text, { cause, retryable, details }), error);
}

/** Converts an error to its recorded form, and remembers the original for {@link originalError}. */
export function recordedError(error: MeshError): WireError {
  const recorded = error.toJSON();
  thrown.set(recorded, error);
  return recorded;
}

/** The original object of a recorded error, with its cause. Undefined if the error was thrown in another process. */
export function originalError(recorded: WireError): MeshError | undefined {
  return thrown.get(recorded);
}

/** Encoding creates a copy of a recorded error. Maps that copy to the same original. */
export function keepOriginal(error: WireError, recorded: WireError): void {
  const original = thrown.get(error);
  if (original !== undefined) thrown.set(recorded, original);
}

/** The original of a recorded error; `AGENT_FAILED` with its text, if it happened in another process. */
export function errorOf(recorded: WireError): MeshError {
  const original = thrown.get(recorded);
  if (original !== undefined) return original;
  const { message, details, cause } = fromWireError(recorded);
  return new MeshError("AGENT_FAILED", message, { details, cause });
}
