import { randomUUID } from "node:crypto";
import { ChurnSet, commandId, newTicket, runningHandler } from "@plexus/core";
import type { Taken } from "../log/protocol/commands.ts";
import type { Source } from "./source.ts";
import { TurnStream } from "./turn-stream.ts";

interface Sending {
  readonly id: string;
  readonly ticket: number;
  readonly replaces: string | undefined;
}

const unconfirmed = new ChurnSet<{ readonly source: Source; readonly input: Sending }>();

/** Returns the id of a turn's input: the caller's own as a command carries it, or else a new one. */
export function inputId(assistant: string, id: string | undefined): string {
  if (id !== undefined) return commandId(id);
  const cure = "Give the message an id: { id: `${context.id}:name:${item.id}` }.";
  runningHandler.sendsWithoutId(`message to ${assistant}`, cure);
  return randomUUID();
}

/** Sends the input of a turn, and lists it until an owner has answered. A stop or a deletion may reach the owner before it does. */
export function sendInput<Output>(
  source: Source,
  { id, replaces, signal }: Omit<Sending, "ticket"> & { readonly signal: AbortSignal | undefined },
  submit: (ticket: number, isRead: boolean) => Promise<Taken>,
): TurnStream<Output> {
  const one = { source, input: { id, replaces, ticket: newTicket() } };
  unconfirmed.add(one);
  const send = (isRead: boolean) =>
    submit(one.input.ticket, isRead).finally(() => unconfirmed.delete(one));
  return new TurnStream(source, id, send, signal);
}

/** The inputs that this connection is sending to a conversation. */
export function sendingTo({ mesh, assistant, thread }: Source): Sending[] {
  return [...unconfirmed].flatMap(({ source, input }) =>
    source.mesh === mesh && source.assistant === assistant && source.thread === thread ? input : [],
  );
}
