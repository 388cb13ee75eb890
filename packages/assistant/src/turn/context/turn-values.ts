import {
  MeshError,
  isMeshError,
  isObject,
  toJson,
  fieldName,
  knownToSender,
  unknownFields,
  type MessageContext,
} from "@plexus/core";
import { z } from "zod";
import type { Assistant } from "../../assistant.ts";
import { contextIn, contextOfTurn } from "../../log/message-context.ts";
import type { RunningTurn } from "../../log/running-turn.ts";

/** Maximum size of `context` and of `pageContext`, each in bytes of JSON. Every message and every open question stores both. */
const MAX_CONTEXT_BYTES = 16 * 1024;

type Schemas = Pick<Assistant, "name" | "context" | "pageContext">;

/**
 * Validates the context of a message, and returns the values to store in the log. Throws `INVALID_INPUT`.
 * @param isAsked true if another assistant forwards its own context, which is kept whole because a third assistant may need other fields
 */
export function admitContext(
  assistant: Schemas,
  given: MessageContext & { readonly contextType?: string | undefined },
  isAsked: boolean,
): MessageContext {
  const { context } = given;
  if (context !== undefined && assistant.context === undefined && !isAsked) {
    const text = `Assistant ${assistant.name} takes no context. Give it a schema as its option context.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const isMeant = knownToSender(given.contextType);
  const lost =
    isMeant && assistant.context && unknownFields(assistant.context, context).find(isMeant);
  if (lost) {
    const text = `The host of assistant ${assistant.name} does not know the field ${fieldName(lost)} of the context. Deploy the hosts before their callers send a new field.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const read = valuesOf(assistant, given);
  const pageContext = isAsked ? given.pageContext : declared(given.pageContext, read.pageContext);
  const stored = contextIn({ context, pageContext });
  for (const [name, value] of Object.entries(stored)) {
    if (Buffer.byteLength(JSON.stringify(toJson(value) ?? null)) <= MAX_CONTEXT_BYTES) continue;
    const text = `The ${name} of a message may have ${MAX_CONTEXT_BYTES} bytes. Send an id, and let a tool look the rest up.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  return stored;
}

/** The context of a turn as the assistant's schemas read it. Throws `INVALID_INPUT`, as after a deploy that has changed a schema. */
export function valuesOfTurn(assistant: Schemas, turn: RunningTurn): MessageContext {
  return valuesOf(assistant, contextOfTurn(turn));
}

/** Reads a context with the assistant's schemas. The result has a field for each schema. Throws `INVALID_INPUT`. */
export function valuesOf(assistant: Schemas, given: MessageContext): MessageContext {
  const values: Record<string, unknown> = {};
  for (const name of ["context", "pageContext"] as const) {
    const [schema, value] = [assistant[name], given[name]];
    if (schema === undefined) continue;
    let parsed = schema.safeParse(value);
    // An object whose fields all have defaults needs no value.
    if (!parsed.success && value === undefined) parsed = schema.safeParse({});
    if (!parsed.success) {
      const text = `The ${name} of the message does not fit assistant ${assistant.name}: ${z.prettifyError(parsed.error)}`;
      throw new MeshError("INVALID_INPUT", text, { details: { mismatch: "context" } });
    }
    values[name] = parsed.data;
  }
  return values;
}

/** Whether {@link valuesOf} has thrown an error. */
export function isContextMismatch(error: unknown): boolean {
  return isMeshError(error) && isObject(error.details) && error.details["mismatch"] === "context";
}

/** Leaves out the fields that the schema has dropped. A page's request may hold anything, such as a token for another purpose. */
function declared(given: unknown, read: unknown): unknown {
  if (read === undefined) return undefined;
  if (!isObject(given) || !isObject(read)) return given;
  return Object.fromEntries(Object.entries(given).filter(([key]) => Object.hasOwn(read, key)));
}
