import { isMeshError, type ErrorCode } from "@plexus/core";

/** The exit codes of `plexus`. */
export const EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  unavailable: 4,
  timeout: 5,
  /** The exit code if a workflow run waits for an answer or an event, or an assistant's tool call waits for approval. */
  waiting: 6,
  interrupted: 130,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/** Exit code of every error code. */
const EXIT_OF: Record<ErrorCode, ExitCode> = {
  NO_AGENT: EXIT.notFound,
  NO_CAPABILITY: EXIT.notFound,
  NO_TASK: EXIT.notFound,
  NO_QUESTION: EXIT.notFound,
  NO_RUN: EXIT.notFound,
  NO_SCHEDULE: EXIT.notFound,
  NO_VALUE: EXIT.notFound,
  NO_SUBSCRIPTION: EXIT.notFound,
  NO_TOPIC: EXIT.notFound,
  NO_TRACE: EXIT.notFound,
  NO_JOURNAL: EXIT.notFound,
  NO_DECISION: EXIT.notFound,
  NO_FILE: EXIT.notFound,
  NOT_CONNECTED: EXIT.unavailable,
  UNAUTHORIZED: EXIT.unavailable,
  UNTRUSTED: EXIT.unavailable,
  INCOMPATIBLE_BROKER: EXIT.unavailable,
  LIMIT_EXCEEDED: EXIT.unavailable,
  TIMEOUT: EXIT.timeout,
  DEADLINE_EXCEEDED: EXIT.timeout,
  INVALID_INPUT: EXIT.failed,
  INVALID_OUTPUT: EXIT.failed,
  INVALID_CONTRACT: EXIT.failed,
  CANCELED: EXIT.failed,
  INPUT_REQUIRED: EXIT.waiting,
  WAITING: EXIT.waiting,
  HALTED: EXIT.failed,
  OVERLOADED: EXIT.failed,
  AGENT_FAILED: EXIT.failed,
  AGENT_LOST: EXIT.failed,
  MESSAGE_TOO_LARGE: EXIT.failed,
  UNENCODABLE: EXIT.failed,
  BAD_MESSAGE: EXIT.failed,
  INCOMPATIBLE_EVENT: EXIT.failed,
  COMPACTED: EXIT.failed,
  FORGOTTEN: EXIT.notFound,
  KEY_MISSING: EXIT.failed,
  STILL_READABLE: EXIT.failed,
  STREAM_GAP: EXIT.failed,
  CONFLICT: EXIT.failed,
  FENCED: EXIT.failed,
  DUPLICATE: EXIT.failed,
  GRAPH_CHANGED: EXIT.failed,
  DOUBTFUL_EFFECT: EXIT.failed,
  STEP_LIMIT: EXIT.failed,
  RATE_LIMITED: EXIT.failed,
  MODEL_FAILED: EXIT.failed,
  BREAKER_OPEN: EXIT.failed,
  BUDGET_EXCEEDED: EXIT.failed,
};

/** The command line, or a file that it names, is invalid. */
export class UsageError extends Error {
  readonly code = "USAGE";
}

/** Runs `read`, which parses or validates the user's input, and reports its failure as a usage error. */
export function asUsage<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new UsageError((error as Error).message, { cause: error });
  }
}

/** Throws an error again, as a usage error if the mesh has refused a name, a file or an option. */
export function rethrowInvalid(error: unknown): never {
  const isUsage = isMeshError(error, "INVALID_INPUT") || isMeshError(error, "INVALID_CONTRACT");
  throw isUsage ? new UsageError(error.message, { cause: error }) : error;
}

/** A command needs a package that is not there. */
export class NotInstalled extends Error {
  readonly code = "NOT_INSTALLED";
}

/** The user has pressed Ctrl-C. */
export class Interrupted extends Error {
  readonly code = "INTERRUPTED";
}

/** The exit code for a thrown value. */
export function exitCodeOf(error: unknown): ExitCode {
  if (isMeshError(error)) return EXIT_OF[error.code];
  if (error instanceof UsageError) return EXIT.usage;
  if (error instanceof NotInstalled) return EXIT.notFound;
  if (error instanceof Interrupted) return EXIT.interrupted;
  return EXIT.failed;
}
