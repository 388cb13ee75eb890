import { MeshError, isMeshError } from "../base/errors.ts";
import { lineOf, type Grant } from "./grant.ts";

const ADD = "Add to the role: ";

/** The `details` of an error that says which right a role lacks. */
interface MissingRight {
  readonly role: string;
  /** Lines for the role's declaration, any one of which would grant the right. */
  readonly add: readonly string[];
  /** The broker's permissions are copied from the role by hand, so they may be out of date. */
  readonly external?: boolean;
  readonly [more: string]: unknown;
}

/** Creates an `UNAUTHORIZED` error that says which line the role needs. `what` is the message's first sentence. */
export function lackOfRight(what: string, details: MissingRight, cause?: unknown): MeshError {
  const behind = details.external
    ? `. If the role has that, update the broker's permissions: plexus auth role add <file>, then plexus auth permissions ${details.role}`
    : "";
  const text = `${what} ${ADD}${details.add.join(" or ")}${behind}`;
  return new MeshError("UNAUTHORIZED", text, { cause, details });
}

/**
 * Rewrites an `UNAUTHORIZED` error to name the right that the operation needs, instead of the right guessed from the refused subject. Other
 * errors are returned unchanged.
 * @param meaning completes the sentence "Role … may not …"
 */
export function withRight<E>(error: E, grant: Grant, meaning?: string): E | MeshError {
  if (!isMeshError(error, "UNAUTHORIZED")) return error;
  const lack = Object(error.details) as Partial<MissingRight>;
  const { role, add } = lack;
  // Keep the error if its advice is not a missing right, as when a stream is missing or a contract is declared differently.
  if (role === undefined || !/^\w+: /.test(add?.[0] ?? "")) return error;
  const what = meaning ? `Role ${role} may not ${meaning}.` : error.message.split(` ${ADD}`)[0]!;
  // Keep the advice to grant access to an assistant, because that right also covers the topic of the assistant's conversations.
  const ofAssistant = add!.filter((line) => line.includes("[{ assistant: "));
  return lackOfRight(what, { ...lack, role, add: [...ofAssistant, lineOf(grant)] }, error.cause);
}

/** {@link withRight} for a promise's `catch`. */
export function needing(grant: Grant, meaning?: string): (error: unknown) => never {
  return (error) => {
    throw withRight(error, grant, meaning);
  };
}
