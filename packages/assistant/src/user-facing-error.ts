import { toMeshError, type ToolResultEntry, type WireError } from "@plexus/core";

/** Identifies a `UserFacingError` in another process: a serialized cause keeps its `code` but loses its class. */
const USER_FACING = "USER_FACING";

/**
 * An error whose message is meant for the user of a chat. Throw it in a tool, in a capability that serves as a tool, or in
 * `instructions`. A gateway's callers get it from any handler. Customers get the message whatever `show` says, and never get its `cause`.
 *
 * @example
 * ```ts
 * import { UserFacingError } from "plexus/assistant";
 *
 * function checkOrder(order: { shipped: boolean }): void {
 *   if (order.shipped) throw new UserFacingError("This order has shipped, so it cannot be changed.");
 * }
 * ```
 */
export class UserFacingError extends Error {
  override readonly name = "UserFacingError";
  /** @internal */
  readonly code = USER_FACING;
}

/** The codes with which a program reports its own failures. Plexus uses the others for budgets, models, hosts and rights. */
const OF_PROGRAMS = new Set([
  "AGENT_FAILED",
  "INVALID_INPUT",
  "CONFLICT",
  "DUPLICATE",
  "CANCELED",
  "NO_FILE",
  "NO_TASK",
]);
/** Codes that both programs and Plexus use. Errors from Plexus have details or a cause. */
const SHARED = new Set(["UNAUTHORIZED", "RATE_LIMITED"]);

/** The message of a {@link UserFacingError}, thrown here or in another process. Undefined for any other error. */
export function userTextOf({ cause }: WireError): string | undefined {
  return cause?.code === USER_FACING ? cause.message : undefined;
}

/** The code of an error, or of its cause, whose message Plexus wrote for operators. Undefined if the program wrote the message. */
export function diagnosticCodeOf({ code, details, cause }: WireError): string | undefined {
  if (SHARED.has(code) && details === undefined && cause === undefined) return undefined;
  const { model, kind } = Object(details) as { model?: unknown; kind?: unknown };
  if (!OF_PROGRAMS.has(code) || (model !== undefined && kind !== undefined)) return code;
  // An exception that wraps an error often quotes its message.
  for (let link = cause; link; link = link.cause) {
    if (link.name === "MeshError" && link.code && !OF_PROGRAMS.has(link.code)) return link.code;
  }
  return undefined;
}

/** The fields that tell the customers' view how to treat a tool's exception. The `output` of the entry keeps the whole text. */
export function marksOf(thrown: unknown): Pick<ToolResultEntry, "userText" | "diagnostic"> {
  const error = toMeshError(thrown).toJSON();
  const [userText, diagnostic] = [userTextOf(error), diagnosticCodeOf(error)];
  if (userText !== undefined) return { userText };
  return diagnostic === undefined ? {} : { diagnostic };
}
