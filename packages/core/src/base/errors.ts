import { inspect } from "node:util";
import { truncate } from "./truncate.ts";
import { describeCause, isError, reviveCause, type WireCause } from "./error-cause.ts";
import { withoutSecrets } from "./secrets.ts";
import { failureFacts, withFacts } from "../outages/failure-facts.ts";

const MAX_MESSAGE = 8_192;
const MAX_QUOTED = 100;

/**
 * The table of all error codes. For each it gives the meaning, and whether it is safe by default to repeat the request. A code
 * never changes its meaning.
 */
export const ERROR_CODES = {
  NO_AGENT: { retryable: true, meaning: "No live instance of the agent is in the mesh." },
  NO_TASK: { retryable: false, meaning: "No such task: never submitted, or no longer kept." },
  NO_TOPIC: { retryable: false, meaning: "No such durable topic: nothing was ever stored there." },
  NO_SUBSCRIPTION: {
    retryable: false,
    meaning: "No such subscription: never started, or removed.",
  },
  NO_TRACE: {
    retryable: false,
    meaning: "No such trace: it was not sampled, or is no longer kept.",
  },
  NO_SCHEDULE: { retryable: false, meaning: "No such schedule: never set, or removed." },
  NO_JOURNAL: { retryable: false, meaning: "No such journal: nothing was ever recorded there." },
  NO_DECISION: { retryable: false, meaning: "No such decision: never asked, or no longer kept." },
  NO_FILE: {
    retryable: false,
    meaning: "No such file, or version of it, in this workspace.",
  },
  NO_VALUE: { retryable: false, meaning: "A large value, or the result of a child, was deleted." },
  NO_RUN: {
    retryable: false,
    meaning: "No such run: never begun, or nothing of it is left to do.",
  },
  NO_QUESTION: { retryable: false, meaning: "No such question: never asked, or no longer kept." },
  NO_CAPABILITY: {
    retryable: false,
    meaning: "The agent is live but does not offer this capability.",
  },
  INVALID_INPUT: { retryable: false, meaning: "The input does not match the contract's schema." },
  INVALID_OUTPUT: { retryable: false, meaning: "The answer does not match the contract's schema." },
  INVALID_CONTRACT: { retryable: false, meaning: "A contract or option is malformed." },
  TIMEOUT: { retryable: false, meaning: "No answer came in time; the handler may still have run." },
  DEADLINE_EXCEEDED: { retryable: false, meaning: "The deadline passed before the handler began." },
  CANCELED: { retryable: false, meaning: "The caller gave up or the host is shutting down." },
  HALTED: {
    retryable: true,
    meaning: "An operator has halted the work; nothing runs until it is resumed.",
  },
  INPUT_REQUIRED: { retryable: true, meaning: "A task waits for a person's answer." },
  WAITING: { retryable: true, meaning: "A task sleeps or waits for a child; nothing has failed." },
  OVERLOADED: { retryable: true, meaning: "Every slot and queue place is taken; nothing has run." },
  AGENT_FAILED: { retryable: false, meaning: "The handler threw an error of its own." },
  AGENT_LOST: { retryable: false, meaning: "The instance vanished with the request in flight." },
  NOT_CONNECTED: { retryable: true, meaning: "There was no connection to the broker." },
  MESSAGE_TOO_LARGE: {
    retryable: false,
    meaning:
      "The value exceeds 128 MiB, a conversation's limit, or max_payload if it must fit one message.",
  },
  UNENCODABLE: { retryable: false, meaning: "The value holds something that cannot be encoded." },
  BAD_MESSAGE: {
    retryable: false,
    meaning: "The bytes are not an envelope this version can read.",
  },
  INCOMPATIBLE_EVENT: {
    retryable: false,
    meaning: "A stored event is unknown to the contract, or no upcaster converts it.",
  },
  COMPACTED: {
    retryable: false,
    meaning: "The needed events were purged when the journal was compacted.",
  },
  FORGOTTEN: { retryable: false, meaning: "The id is forgotten: its key was destroyed for good." },
  KEY_MISSING: {
    retryable: false,
    meaning: "A record's encryption key is missing, although its id was not forgotten.",
  },
  STILL_READABLE: { retryable: false, meaning: "Forgetting has left records of the id readable." },
  STREAM_GAP: { retryable: false, meaning: "A chunk of a stream was lost." },
  CONFLICT: { retryable: true, meaning: "Another process changed the same thing first." },
  FENCED: { retryable: false, meaning: "A newer owner exists; this one may no longer write." },
  DUPLICATE: { retryable: false, meaning: "The same thing has already been recorded." },
  GRAPH_CHANGED: {
    retryable: false,
    meaning: "The run was recorded under a graph that this one cannot continue.",
  },
  DOUBTFUL_EFFECT: {
    retryable: false,
    meaning: "It is uncertain which record of a repeated effect belongs to which call.",
  },
  STEP_LIMIT: { retryable: false, meaning: "A workflow has taken more steps than it may." },
  UNAUTHORIZED: { retryable: false, meaning: "The sender lacks the permission." },
  UNTRUSTED: { retryable: false, meaning: "A signature is missing, wrong, replayed or expired." },
  RATE_LIMITED: { retryable: true, meaning: "A rate limit is used up for now." },
  MODEL_FAILED: {
    retryable: true,
    meaning: "The model's provider failed, or its answer was unusable.",
  },
  BREAKER_OPEN: { retryable: true, meaning: "The circuit breaker refuses calls for now." },
  BUDGET_EXCEEDED: { retryable: false, meaning: "A budget does not cover the request." },
  LIMIT_EXCEEDED: {
    retryable: false,
    meaning: "A limit of the broker, the account or a memory is reached.",
  },
  INCOMPATIBLE_BROKER: {
    retryable: false,
    meaning: "The broker or its mesh does not fit this Plexus.",
  },
} as const satisfies Record<string, { retryable: boolean; meaning: string }>;

/** The string literal union of {@link ERROR_CODES}. */
export type ErrorCode = keyof typeof ERROR_CODES;

/** The shape of an error inside an `error` envelope. */
export interface WireError {
  code: string;
  message: string;
  retryable: boolean;
  details?: unknown;
  /** The cause of the error. Peers that do not know this field ignore it. */
  cause?: WireCause;
}

/** Options of {@link MeshError}: `retryable` overrides the code's default. */
export interface MeshErrorOptions {
  cause?: unknown;
  retryable?: boolean;
  details?: unknown;
}

/**
 * The one error class of Plexus. Its `code` says what went wrong, and `retryable` whether it is safe to repeat the request, so
 * programs need not parse the message. A handler may throw one to give its caller a code.
 *
 * @example
 * ```ts
 * import { MeshError } from "plexus";
 *
 * function checkAmount(cents: number): void {
 *   if (cents <= 0) throw new MeshError("INVALID_INPUT", "The amount must be positive.");
 * }
 * ```
 */
export class MeshError extends Error {
  override readonly name = "MeshError";
  readonly code: ErrorCode;
  readonly retryable: boolean;
  readonly details: unknown;

  constructor(code: ErrorCode, message: string, options: MeshErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.retryable = options.retryable ?? ERROR_CODES[code].retryable;
    this.details = options.details;
  }

  /**
   * Returns the form in which the error is sent. The message is cut at 8,192 characters and the chain of causes is bounded, so that the
   * error always fits. Stack traces are omitted, and recognizable passwords, tokens and keys are redacted.
   */
  toJSON(): WireError {
    const { code, retryable, details } = this;
    const message = withoutSecrets(truncate(this.message, MAX_MESSAGE));
    const cause = describeCause(this);
    return {
      code,
      message,
      retryable,
      ...(details === undefined ? {} : { details }),
      ...(cause === undefined ? {} : { cause }),
    };
  }
}

/**
 * Marks an error as the failure of one operation, such as a call. A handler that lets it escape has
 * not decided anything by it, whereas an error that the handler creates can cancel or refuse work.
 */
export function ofOperation(error: MeshError): MeshError {
  return withFacts(error, { isOfOperation: true });
}

/** True for an error that {@link ofOperation} has marked, as it does all that cross the broker. */
export function isOfOperation(error: unknown): error is MeshError {
  return isMeshError(error) && failureFacts(error).isOfOperation === true;
}

/** Creates the `CANCELED` error of an operation. See {@link ofOperation}. */
export function canceledError(message: string, options?: MeshErrorOptions): MeshError {
  return ofOperation(new MeshError("CANCELED", message, options));
}

/**
 * Creates the `OVERLOADED` error with which Plexus itself refuses work. Its `retryAfterMs` propagates through calls, so the refusal does
 * not count as an attempt of a task or node. The delay is 0, because only the back-off can find out when there is capacity again.
 */
export function overloaded(message: string): MeshError {
  return new MeshError("OVERLOADED", message, { details: { retryAfterMs: 0 } });
}

/**
 * Tells whether a thrown value is a {@link MeshError}. With a code, it must also have that code.
 *
 * @example
 * ```ts
 * import { connect, isMeshError } from "plexus";
 *
 * try {
 *   await using mesh = await connect();
 * } catch (error) {
 *   if (!isMeshError(error, "NOT_CONNECTED")) throw error;
 *   console.error("Start a broker first.");
 * }
 * ```
 */
export function isMeshError(error: unknown, code?: ErrorCode): error is MeshError {
  try {
    return error instanceof MeshError && (code === undefined || error.code === code);
  } catch {
    return false; // `instanceof` throws for a revoked proxy
  }
}

/** Creates a `catch` handler that turns the expected errors, given as codes or tests, into undefined, and rethrows all others. */
export function ignoring(...expected: (ErrorCode | ((error: unknown) => boolean))[]) {
  return (error: unknown): undefined => {
    if (!expected.some((one) => (typeof one === "string" ? isMeshError(error, one) : one(error))))
      throw error;
  };
}

/**
 * Turns any thrown value into a {@link MeshError}. An error of another class becomes `AGENT_FAILED`, with that error as its
 * cause.
 */
export function toMeshError(error: unknown): MeshError {
  if (isMeshError(error)) return error;
  return new MeshError("AGENT_FAILED", describeThrown(error), { cause: error });
}

/**
 * Rebuilds a {@link MeshError} from its JSON form, such as the `error` of a failed task. A code that this version does not know
 * becomes `AGENT_FAILED`, and a value that describes no error becomes `BAD_MESSAGE`. Long texts are cut.
 */
export function fromWireError(wire: unknown): MeshError {
  if (typeof wire !== "object" || wire === null) {
    return new MeshError("BAD_MESSAGE", "An error envelope without a readable error arrived.");
  }
  const { code, message, retryable, details, cause } = wire as Partial<
    Record<keyof WireError, unknown>
  >;
  const options = {
    details,
    cause: reviveCause(cause, rebuild),
    ...(typeof retryable === "boolean" ? { retryable } : {}),
  };
  const text = truncate(typeof message === "string" ? message : "no message", MAX_MESSAGE);
  if (typeof code === "string" && Object.hasOwn(ERROR_CODES, code)) {
    return ofOperation(new MeshError(code as ErrorCode, text, options));
  }
  const name = typeof code === "string" ? truncate(code, MAX_QUOTED) : "no code";
  return ofOperation(new MeshError("AGENT_FAILED", `${name}: ${text}`, options));
}

/** Rebuilds one error in a chain of causes. */
function rebuild(link: WireCause & { readonly name: string }): Error {
  const { name, message, code, retryAfterMs } = link;
  if (name === "MeshError" && code !== undefined && Object.hasOwn(ERROR_CODES, code)) {
    const wait = retryAfterMs === undefined ? {} : { retryable: true, details: { retryAfterMs } };
    return ofOperation(new MeshError(code as ErrorCode, message, wait));
  }
  const error = new Error(message);
  Object.defineProperty(error, "name", { value: name, writable: true, configurable: true });
  return code === undefined ? error : Object.assign(error, { code });
}

/** Returns a copy of an error that has only its code, for a record that is not erased when a person is forgotten. */
export function withoutWords({ code }: MeshError): MeshError {
  return new MeshError(
    code,
    `${ERROR_CODES[code].meaning} The message may hold personal data, and is not kept here.`,
  );
}

/** Formats any value for an error message, truncated to a bounded length. */
export function quote(value: unknown): string {
  return typeof value === "string"
    ? JSON.stringify(truncate(value, MAX_QUOTED))
    : truncate(inspect(value, { depth: 1 }), MAX_QUOTED);
}

function describeThrown(error: unknown): string {
  try {
    return isError(error)
      ? `${error.name}: ${error.message}`
      : `threw ${inspect(error, { depth: 1 })}`;
  } catch {
    return "threw something that cannot be described"; // its getters or its toString throw
  }
}
