import { checkAttachments, type Attachment } from "@plexus/core";
import type { Conversation, TurnOptions } from "../client/conversation.ts";
import type { EventOf } from "../client/events.ts";
import type { TurnStream } from "../client/turn-stream.ts";
import type { UserMessage, UiRequest } from "./ui-request.ts";

type MessageRequest = Extract<UiRequest, { said: UserMessage }>;

/** The events on the current branch that belong to the messages which a request names. */
interface Found {
  readonly message?: EventOf<"message">;
  /** The last turn of the answer that the request names. */
  readonly answer?: EventOf<"turn-start">;
  readonly lastTurn?: EventOf<"turn-start">;
  readonly lastEnd?: EventOf<"turn-end">;
  /** True if no later user message follows. */
  readonly isLast: boolean;
  /** The position of the newest event. */
  readonly position?: string;
}

/** Decides whether a request of `useChat` is a new message, an edit or a regeneration. Returns the function that gives that command. */
export async function turnStarter(
  chat: Conversation,
  uiRequest: MessageRequest,
): Promise<(options: TurnOptions) => TurnStream> {
  const { type, said, messageId } = uiRequest;
  const { id, text, attachments } = said;
  const send = (replaces?: string) => (options: TurnOptions) =>
    chat.send(text, { ...options, id, attachments, replaces });
  const regenerate = (given: { id?: string; replaces?: string }) => (options: TurnOptions) =>
    chat.regenerate({ ...options, ...given });
  if (type === "send" && messageId !== id) return send();

  const { message, answer, lastTurn, lastEnd, isLast, position } = await find(chat, uiRequest);
  // The message has never arrived, as when a client tries again.
  if (message === undefined) return send();
  if (!hasSameContent(message, said)) return send(id);
  if (type === "send") return send(isLast ? undefined : id);
  if (answer === undefined) return regenerate(isLast ? {} : { replaces: id });

  const hasFailed = lastEnd?.turn === lastTurn!.turn && lastEnd.status !== "completed";
  const isRepeated = isLast && lastTurn!.regenerates === answer.turn && !hasFailed;
  if (isRepeated) return regenerate({ id: lastTurn!.inputs[0]! });
  // Copies of a request that arrive together get the same id.
  const command = { id: `again ${answer.turn} ${position}` };
  return regenerate(
    isLast && answer === lastTurn ? command : { ...command, replaces: answer.turn },
  );
}

async function find(chat: Conversation, { said, messageId }: MessageRequest): Promise<Found> {
  const found: { -readonly [Key in keyof Found]: Found[Key] } = { isLast: true };
  for await (const event of chat.backwards()) {
    found.position ??= event.position;
    if (event.type === "turn-end") found.lastEnd ??= event;
    if (event.type === "turn-start") found.lastTurn ??= event;
    if (event.type === "turn-start" && (event.continues ?? event.turn) === messageId)
      found.answer ??= event;
    if (event.type !== "message") continue;
    if (event.id === said.id) return { ...found, message: event };
    found.isLast = false;
  }
  return found;
}

function hasSameContent(stored: EventOf<"message">, said: UserMessage): boolean {
  if (stored.text !== said.text) return false;
  const [ours, theirs] = [contentsOf(stored.attachments ?? []), contentsOf(said.attachments)];
  return ours.length === theirs.length && ours.every((one, at) => one === theirs[at]);
}

/** Normalizes files for comparison: a page holds a file as a data URL, and the conversation as base64. */
function contentsOf(files: readonly Attachment[]): unknown[] {
  return checkAttachments(files, "the message").map(({ data, url }) => data ?? url);
}
