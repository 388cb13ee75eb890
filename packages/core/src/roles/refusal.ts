import { MeshError, isMeshError } from "../base/errors.ts";
import { lineOf, type Grant } from "./grant.ts";

const ADD = "Add to the role: ";

/** What a refusal in terms of a role has in its `details`. */
interface Lack {
  readonly role: string;
  /** Lines of which the role needs one. */
  readonly add: readonly string[];
  /** The broker's permissions are copied from the role by hand, so they may be behind it. */
  readonly external?: boolean;
  readonly [more: string]: unknown;
}

/** A refusal that says which line a role needs. @param what a sentence */
export function lackOfRight(what: string, details: Lack, cause?: unknown): MeshError {
  const behind = details.external
    ? `. If the role has that, update the broker's permissions: plexus auth role add <file>, then plexus auth permissions ${details.role}`
    : "";
  const text = `${what} ${ADD}${details.add.join(" or ")}${behind}`;
  return new MeshError("UNAUTHORIZED", text, { cause, details });
}

/**
 * Names the right that an operation needs, in place of the one guessed from a refused subject. Other errors stay as they are.
 * @param meaning the end of "may not …"
 */
export function withRight<E>(error: E, grant: Grant, meaning?: string): E | MeshError {
  if (!isMeshError(error, "UNAUTHORIZED")) return error;
  const lack = Object(error.details) as Partial<Lack>;
  const { role, add } = lack;
  // Not a right: a stream is missing, or a contract is declared otherwise.
  if (role === undefined || !/^\w+: /.test(add?.[0] ?? "")) return error;
  const what = meaning ? `Role ${role} may not ${meaning}.` : error.message.split(` ${ADD}`)[0]!;
  // The topic of an assistant's conversations comes with the right to that assistant.
  const ofAssistant = add!.filter((line) => line.includes("[{ assistant: "));
  return lackOfRight(what, { ...lack, role, add: [...ofAssistant, lineOf(grant)] }, error.cause);
}

/** {@link withRight} for a promise's `catch`. */
export function needing(grant: Grant, meaning?: string): (error: unknown) => never {
  return (error) => {
    throw withRight(error, grant, meaning);
  };
}
