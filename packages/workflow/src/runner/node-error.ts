import {
  MeshError,
  failureFacts,
  fromWireError,
  inheritUnsafeCall,
  isMeshError,
  toMeshError,
  withFacts,
  type WireError,
} from "@plexus/core";

/** Wraps a value that a node has thrown in an error that names the node. */
export function nodeError(node: string, error: unknown): MeshError {
  const { code, message, retryable, details } = toMeshError(error);
  const cause = isMeshError(error) ? (error.cause ?? error) : error;
  const text = message.startsWith(`Node ${node}`) ? message : `Node ${node}: ${message}`;
  return inheritUnsafeCall(new MeshError(code, text, { cause, retryable, details }), error);
}

/** Converts an error to its recorded form, and remembers the original for {@link originalError}. */
export function recordedError(error: MeshError): WireError {
  return withFacts(error.toJSON(), { original: error });
}

/** The original object of a recorded error, with its cause. Undefined if the error was thrown in another process. */
export function originalError(recorded: WireError): MeshError | undefined {
  return failureFacts(recorded).original as MeshError | undefined;
}

/** The original of a recorded error; `AGENT_FAILED` with its text, if it happened in another process. */
export function errorOf(recorded: WireError): MeshError {
  const original = originalError(recorded);
  if (original !== undefined) return original;
  const { message, details, cause } = fromWireError(recorded);
  return new MeshError("AGENT_FAILED", message, { details, cause });
}
