import { A2AError } from "@a2a-js/sdk/errors";
import { MeshError, type ErrorCode } from "@plexus/core";
import { tidy } from "../imports/guard.ts";
import { unserved } from "../imports/refusal.ts";

const BAD_REQUEST = new Set([
  "INVALID_PARAMS",
  "TASK_NOT_FOUND",
  "UNSUPPORTED_OPERATION",
  "CONTENT_TYPE_NOT_SUPPORTED",
]);
const BY_GRPC_STATUS: Readonly<Record<number, ErrorCode>> = {
  1: "AGENT_LOST",
  3: "INVALID_INPUT",
  4: "AGENT_LOST",
  5: "INVALID_INPUT",
  7: "UNAUTHORIZED",
  8: "RATE_LIMITED",
  14: "AGENT_LOST",
  16: "UNAUTHORIZED",
};

/** Converts the remote agent's A2A error to a `MeshError`. Other errors, which mean that it did not answer, pass unchanged. */
export function refusalOf(name: string, thrown: unknown): unknown {
  // The SDK wraps errors that arrive in the middle of a stream.
  const error = [thrown, (thrown as Error | undefined)?.cause].find(
    (one) => one instanceof A2AError,
  );
  if (error === undefined) return thrown;
  const { status = 0 } = error as { status?: number };
  const code =
    BY_GRPC_STATUS[status] ?? (BAD_REQUEST.has(error.reason) ? "INVALID_INPUT" : "AGENT_FAILED");
  const text = `${name}: ${tidy(error.message)}`;
  const asOfGrpc = code === "AGENT_LOST" && { code: status, metadata: {} };
  return unserved(code, text, asOfGrpc);
}

/** The error for an HTTP status that means the same in every binding. Undefined for other statuses. */
export function refusalFor(name: string, answer: Response): MeshError | undefined {
  const { status } = answer;
  const text = `${name} answers with ${status}.`;
  if (status === 401 || status === 403)
    return new MeshError(
      "UNAUTHORIZED",
      `${text} Check import.a2a.${name}.headers of the gateway.`,
    );
  if (status === 429) return unserved("RATE_LIMITED", text, answer);
  return status > 501 ? unserved("AGENT_LOST", text, answer) : undefined;
}
