import { MeshError, isMeshError, isOfOperation, ofOperation, type ErrorCode } from "@plexus/core";

/** LangGraph's errors by name, since an error may come from another copy of the package. */
const CODES: Readonly<Record<string, ErrorCode>> = {
  GraphRecursionError: "STEP_LIMIT",
  NodeTimeoutError: "TIMEOUT",
  InvalidUpdateError: "INVALID_OUTPUT",
};
/** LangGraph's error code for an interrupt in a graph without a checkpointer. */
const NO_CHECKPOINTER = "MISSING_CHECKPOINTER";

/**
 * Converts a graph's error to a MeshError. The code is `STEP_LIMIT`, `TIMEOUT` for a node's timeout, `INVALID_OUTPUT` for an update that no
 * channel accepts, `INVALID_CONTRACT` for an interrupt without a checkpointer, the code of a node's own MeshError, or else `AGENT_FAILED`,
 * which is retryable in a task. `details` has the thread, the node if known, and LangGraph's own code.
 */
export function toCoded(
  error: unknown,
  thread: string,
  node: string | undefined,
  inTask: boolean,
): MeshError {
  const { name, message } = error instanceof Error ? error : new Error(String(error));
  const own = ownCode(error);
  const named = Object.hasOwn(CODES, name) ? CODES[name] : undefined;
  const known = own.langgraph === NO_CHECKPOINTER ? "INVALID_CONTRACT" : named;
  const details = { thread, ...(node === undefined ? {} : { node }), ...own };
  if (isMeshError(error)) {
    const { code, retryable } = error;
    const theirs = typeof error.details === "object" ? error.details : { told: error.details };
    const whole = { ...details, ...(error.details === undefined ? {} : theirs) };
    const coded = new MeshError(code, message, { cause: error, retryable, details: whole });
    return isOfOperation(error) ? ofOperation(coded) : coded;
  }
  // LangGraph's own errors end with a link to their explanation.
  const text = own.langgraph === undefined ? message : message.split("\n\n", 1)[0]!;
  const what = known === undefined ? `${name}: ${text}` : text;
  const told = node === undefined ? what : `Node ${node}: ${what}`;
  return new MeshError(known ?? "AGENT_FAILED", told, {
    cause: error,
    details,
    retryable: inTask && known === undefined,
  });
}

function ownCode(error: unknown): { readonly langgraph?: string } {
  const code = (error as { lc_error_code?: unknown } | null | undefined)?.lc_error_code;
  return typeof code === "string" ? { langgraph: code } : {};
}
