import { hash } from "node:crypto";
import {
  MeshError,
  didYouMean,
  isMeshError,
  isTransient,
  quote,
  type Attachment,
  type ConversationOwner,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { conversation } from "../client/conversation.ts";

/** The message that an event sends to an assistant, and the conversation that receives it. */
export interface EventMessage extends ConversationOwner {
  /**
   * The conversation's id. Derive it and the owner from the event alone, since deduplication is per conversation. Default: the event's id.
   */
  readonly conversation?: string | undefined;
  readonly text: string;
  readonly attachments?: readonly Attachment[] | undefined;
  /** A value of the assistant's `context` schema. */
  readonly context?: unknown;
}

/** The result of mapping an event to a message. Undefined ignores the event. */
export type Mapped = EventMessage | undefined | Promise<EventMessage | undefined>;

/** Identifies the event that a message was made from. */
interface Origin {
  /** Distinguishes equal event ids from different senders. */
  readonly source: string;
  readonly id: string;
}

const FIELDS = Object.keys({
  conversation: true,
  user: true,
  tenant: true,
  text: true,
  attachments: true,
  context: true,
} satisfies Record<keyof EventMessage, true>);

const MAX_CONVERSATION_ID = 200;

/** Resolves when the conversation has stored a message for the event, now or earlier. */
export async function deliver(
  mesh: Mesh,
  assistant: string,
  origin: Origin,
  message: EventMessage,
  signal: AbortSignal,
): Promise<void> {
  checkMessage(message);
  const own = origin.id.length > MAX_CONVERSATION_ID ? hash("sha256", origin.id) : origin.id;
  const { conversation: name = own, user, tenant, text, attachments, context } = message;
  const id = `event-${hash("sha256", JSON.stringify([origin.source, origin.id]), "base64url")}`;
  const chat = conversation(mesh, assistant, name, { user, tenant });
  try {
    await chat.send(text, { id, attachments, context, signal, unattended: true }).accepted;
  } catch (error) {
    // A permanent `CONFLICT` means that the event was already delivered, with a different text.
    if (!isMeshError(error, "CONFLICT") || error.retryable) throw error;
  }
}

/** Whether an error is transient, so that a later attempt to deliver the message may succeed. */
export function isTransientError(error: unknown): boolean {
  return (error instanceof MeshError && error.retryable) || isTransient(error, "AGENT_LOST");
}

/** Rejects unknown fields, because a misspelled `user` would mix the conversations of many users. */
function checkMessage(message: EventMessage): void {
  if (typeof message?.text !== "string") {
    const problem = `message() returns { text }, or undefined to ignore the event, not ${quote(message)}.`;
    throw new MeshError("INVALID_INPUT", problem);
  }
  const unknown = Object.keys(message).find((key) => !FIELDS.includes(key));
  if (unknown === undefined) return;
  const problem = `The message of an event has no ${quote(unknown)}.${didYouMean(unknown, FIELDS)}`;
  throw new MeshError("INVALID_INPUT", problem);
}
