import { randomUUID } from "node:crypto";
import { idOfSend } from "@plexus/mesh";
import {
  ChurnSet,
  DEFAULT_TENANT,
  MeshError,
  RESERVED_TENANT,
  commandId,
  conversationAt,
  newTicket,
  currentWork,
} from "@plexus/core";
import type { Taken } from "../log/protocol/commands.ts";
import type { Source } from "./source.ts";
import { TurnStream } from "./turn-stream.ts";

interface Sending {
  readonly id: string;
  readonly ticket: number;
  readonly replaces: string | undefined;
}

const unconfirmed = new ChurnSet<{ readonly source: Source; readonly input: Sending }>();

/** The id of a turn's input, which may be sent once that id is `stored`. */
interface InputId {
  readonly id: string;
  readonly stored?: Promise<void>;
}

/** Returns the caller's own id, that of an equal input of an earlier execution, or else a new one. */
export function inputId(
  { assistant, thread }: Source,
  id: string | undefined,
  value: unknown,
): InputId {
  if (id !== undefined) return { id: commandId(id) };
  const cure = "Give the message an id: { id: `${context.id}:name:${item.id}` }.";
  const send = { name: `message to ${assistant}`, target: thread, value, cure };
  return idOfSend(currentWork(), send) ?? { id: randomUUID() };
}

/** Sends the input of a turn, and lists it until an owner has answered. A stop or a deletion may reach the owner before it does. */
export function sendInput<Output>(
  source: Source,
  given: InputId,
  { replaces, signal }: Pick<Sending, "replaces"> & { readonly signal: AbortSignal | undefined },
  submit: (id: string, ticket: number, isRead: boolean) => Promise<Taken>,
): TurnStream<Output> {
  // Only turns are refused, so that the conversations that an earlier release has stored still open.
  if (conversationAt(source.thread).tenant === DEFAULT_TENANT)
    throw new MeshError("INVALID_INPUT", RESERVED_TENANT);
  const one = { source, input: { id: given.id, replaces, ticket: newTicket() } };
  unconfirmed.add(one);
  const send = (isRead: boolean) => {
    const start = () => submit((one.input.id = given.id), one.input.ticket, isRead);
    return (given.stored?.then(start) ?? start()).finally(() => unconfirmed.delete(one));
  };
  return new TurnStream(source, given.id, send, signal);
}

/** The inputs that this connection is sending to a conversation. */
export function sendingTo({ mesh, assistant, thread }: Source): Sending[] {
  return [...unconfirmed].flatMap(({ source, input }) =>
    source.mesh === mesh && source.assistant === assistant && source.thread === thread ? input : [],
  );
}
