import {
  MeshError,
  checkAttachments,
  quote,
  type Attachment,
  type MessageEntry,
} from "@plexus/core";
import { entriesAt, entriesBackwards } from "../client/backwards.ts";
import type { Conversation, TurnOptions } from "../client/conversation.ts";
import type { EventOf } from "../client/events.ts";
import type { TurnStream } from "../client/turn-stream.ts";
import { rewindReceipt } from "../log/branch.ts";
import { readState } from "../log/state.ts";
import { alignWithPage } from "./ui-branch.ts";
import { outOfStep } from "./ui-doubts.ts";
import type { PageList, UserMessage, UiRequest } from "./ui-request.ts";

type MessageRequest = Exclude<UiRequest, { type: "approve" }>;

/** The events on the current branch that belong to the messages which a request names. */
interface Found {
  readonly message?: EventOf<"message">;
  /** The last turn of the answer that the request names. */
  readonly answer?: EventOf<"turn-start">;
  readonly lastTurn?: EventOf<"turn-start">;
  readonly lastEnd?: EventOf<"turn-end">;
  /** The ids of the user's later messages. */
  readonly later: string[];
  /** The ids of the answers after the message. */
  readonly answers: string[];
  /** The position of the newest event. */
  readonly position?: string;
}

/** Decides whether a request of `useChat` is a new message, an edit or a regeneration. Returns the function that gives that command. */
export async function turnStarter(
  chat: Conversation,
  uiRequest: MessageRequest,
): Promise<(options: TurnOptions) => TurnStream> {
  const { type, said, list, messageId } = uiRequest;
  const isKnown =
    type === "regenerate" ||
    messageId === said?.id ||
    (type === "infer" && (await wasReceived(chat, said!.id)));
  const comparedAt =
    list && (isKnown || list.isExclusive || hasLeftOut(list, said!.id))
      ? await lastPosition(chat)
      : undefined;
  const send = (replaces?: string) => (options: TurnOptions) => {
    const { text, ...message } = said!;
    const guard = (replaces !== undefined || list?.isExclusive) && { comparedAt };
    return chat.send(text, { ...options, ...message, replaces, ...guard });
  };
  const regenerate = (given: { id?: string; replaces?: string }) => (options: TurnOptions) =>
    chat.regenerate({ ...options, ...given, comparedAt });
  const replaced = said && list && (await alignWithPage(chat, said.id, list, isKnown, comparedAt));
  if (replaced !== undefined || !isKnown) return send(replaced);

  const { message, answer, answers, lastTurn, lastEnd, later, position } = await find(
    chat,
    uiRequest,
  );
  if (message === undefined) {
    // The message has never arrived, as when a client tries again.
    if (said) return send();
    const what = messageId ? quote(messageId) : "to regenerate";
    throw new MeshError("INVALID_INPUT", `The conversation has no answer ${what}.`);
  }
  const [{ id }, isLast] = [message, later.length === 0];
  const isEdit = said !== undefined && !hasSameContent(message, said);
  // A stale tab that regenerates posts the content from before another tab's edit.
  if (list && isEdit && type === "regenerate" && (await chat.source.viewed(wasStored(chat, said))))
    throw outOfStep();
  // A regeneration that names no message on this branch comes from a page which lacks the later ones.
  const isNamed = messageId === id || answer !== undefined;
  const mayAbandon = (one: string) => list?.seen?.has(one) ?? (isEdit || isNamed);
  if (list && !later.every(mayAbandon)) throw outOfStep();
  // A page that does not say what it has shown may be a stale tab.
  const isInDoubt = list?.isStrict && !list.seen;
  if (!isLast && isInDoubt) throw outOfStep("edit");
  // An edit keeps its message's id, so only the answer proves that the page has seen an earlier edit.
  const hasSeenAnswer = answers.some((one) => list?.seen?.has(one));
  if (list && isEdit && !hasSeenAnswer && (await wasReceived(chat, rewindReceipt(id)))) {
    if (isInDoubt) throw outOfStep("edit");
    if (list.seen && answers.length > 0) throw outOfStep();
  }
  if (isEdit) return send(id);
  if (type === "send") return send(isLast ? undefined : id);
  const hasEnded = lastEnd !== undefined && lastEnd.turn === lastTurn?.turn;
  const hasFailed = hasEnded && lastEnd.status !== "completed";
  // Without a trigger, an unanswered message that is posted again is a retry.
  if (type === "infer" && isLast && !hasEnded) return send();
  const isRepeated = answer && isLast && lastTurn!.regenerates === answer.turn && !hasFailed;
  if (isRepeated) return regenerate({ id: lastTurn!.inputs[0]! });
  // Another tab may have regenerated the answer that this page shows.
  if (list && isLast && lastTurn?.regenerates && !hasFailed) {
    if (list.seen && !list.seen.has(answers[0]!)) throw outOfStep();
    if (isInDoubt && answer && answer !== lastTurn) throw outOfStep("edit");
  }
  if (answer === undefined) return regenerate(isLast ? {} : { replaces: id });

  // Copies of a request that arrive together get the same id.
  const command = { id: `again ${answer.turn} ${position}` };
  return regenerate(
    isLast && answer === lastTurn ? command : { ...command, replaces: answer.turn },
  );
}

/** Whether the page has seen messages that it no longer shows. Only then can a new message abandon any. */
function hasLeftOut({ earlier, seen = new Set() }: PageList, id: string): boolean {
  const shown = new Set([id, ...earlier.map((one) => one.id)]);
  return [...seen].some((one) => !shown.has(one));
}

/** Asks the receipts of the recent commands, because a search for a new message would read the whole log. */
async function wasReceived({ source }: Conversation, id: string): Promise<boolean> {
  return readState(await source.viewed(source.store.read(source.thread))).receipts.has(id);
}

async function lastPosition({ source }: Conversation): Promise<number> {
  const { begin, entries } = await source.viewed(entriesAt(source, Infinity));
  return entries.at(-1)?.position ?? begin;
}

/** Whether a message has had this content on any branch. */
async function wasStored({ source }: Conversation, said: UserMessage): Promise<boolean> {
  for await (const { event } of entriesBackwards(source, 0, Infinity)) {
    if (event.type === "deleted") break;
    if (event.type === "message" && event.id === said.id && hasSameContent(event, said))
      return true;
  }
  return false;
}

async function find(chat: Conversation, { said, messageId }: MessageRequest): Promise<Found> {
  const found: { -readonly [Key in keyof Found]: Found[Key] } = { later: [], answers: [] };
  for await (const event of chat.backwards()) {
    found.position ??= event.position;
    if (event.type === "turn-end") found.lastEnd ??= event;
    if (event.type === "turn-start") {
      found.lastTurn ??= event;
      found.answers.push(event.continues ?? event.turn);
      if (found.answers.at(-1) === messageId) found.answer ??= event;
    }
    if (event.type !== "message") continue;
    const isMeant = said
      ? event.id === said.id
      : !messageId || event.id === messageId || found.answer !== undefined;
    if (isMeant) return { ...found, message: event };
    found.later.push(event.id);
  }
  return found;
}

function hasSameContent(
  stored: Pick<MessageEntry, "text" | "attachments" | "parts">,
  said: UserMessage,
): boolean {
  if (stored.text !== said.text || dataOf(stored) !== dataOf(said.ui)) return false;
  const [ours, theirs] = [contentsOf(stored.attachments ?? []), contentsOf(said.attachments)];
  return ours.length === theirs.length && ours.every((one, at) => one === theirs[at]);
}

function dataOf({ parts = [] }: UserMessage["ui"]): string {
  return JSON.stringify(parts.filter((one) => "data" in one));
}

/** Normalizes files for comparison: a page holds a file as a data URL, and the conversation as base64. */
function contentsOf(files: readonly Attachment[]): unknown[] {
  return checkAttachments(files, "the message").map(({ data, url }) => data ?? url);
}
