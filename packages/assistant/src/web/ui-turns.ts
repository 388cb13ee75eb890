import { canceledError, isMeshError } from "@plexus/core";
import type { Conversation } from "../client/conversation.ts";
import type { ConversationEvent } from "../client/events.ts";
import { UiChunks, type ShownResponse, type UiChunk } from "./ui-chunks.ts";
import { turnStarter } from "./ui-edits.ts";
import { backwards, isTurnStart } from "./ui-history.ts";
import {
  giveOutputs,
  giveOutputsQuietly,
  subscribed,
  turnsFor,
  withEarlierTurns,
} from "./ui-outputs.ts";
import type { Approval, UiRequest } from "./ui-request.ts";

type Events = AsyncIterable<ConversationEvent>;

/** A stream for `useChat`. A refused request throws before the first yield, and yielding `undefined` signals that it was accepted. */
export type UiStream = AsyncGenerator<UiChunk | undefined, void>;

/**
 * Executes a parsed `useChat` request, and streams the resulting chunks. The signal aborts only the reading, not the turn.
 * @param contextOf returns the server's context for a message
 */
export async function* streamOf(
  chat: Conversation,
  uiRequest: UiRequest,
  signal: AbortSignal,
  contextOf?: () => unknown,
): UiStream {
  if (uiRequest.type === "approve") {
    const { shown, events, others } = await giveOutputs(
      chat,
      uiRequest.outputs,
      uiRequest.approvals,
      signal,
    );
    yield* chunksOf(outcomes(chat, others, signal, events), [...uiRequest.approvals, ...shown]);
    return;
  }
  const options = { context: await contextOf?.(), pageContext: uiRequest.pageContext, signal };
  const start = await turnStarter(chat, uiRequest);
  if (uiRequest.outputs?.length) await giveOutputsQuietly(chat, uiRequest.outputs, signal);
  yield* chunksOf(start(options).outline());
}

/** Streams the running turn from its start, or the turn that is about to run. Returns undefined if the conversation is idle. */
export async function resumed(
  chat: Conversation,
  signal: AbortSignal,
): Promise<UiStream | undefined> {
  const page = await chat.history({ turns: 1 });
  const { position } = page;
  // After an edit, the history page may begin with earlier turns, so keep only the events from the last rewind on.
  const events = page.events.slice(Math.max(0, page.events.findLastIndex(isRewind)));
  const open = new Set<string>();
  for (const event of events) {
    if ("id" in event && event.type !== "question" && event.type !== "rewind") open.add(event.id);
    if (event.type === "turn-end") for (const id of event.inputs) open.delete(id);
  }
  const start = events.find(isTurnStart);
  const isRunning =
    start && !events.some((one) => one.type === "turn-end" && one.turn === start.turn);
  const [input] = isRunning ? start.inputs : open;
  if (input === undefined) return undefined;
  // Check that the waiting inputs will get a turn: those copied by a fork do not. A turn that has ended since the read is still sent.
  if (
    !isRunning &&
    !(await chat.isBusy()) &&
    (await chat.storedAfter(position)).events.length === 0
  )
    return undefined;
  const stream = chunksOf(
    withEarlierTurns(chat, turnsFor([input], continued(chat, events, position, signal))),
  );
  return (async function* () {
    yield undefined;
    yield* stream;
  })();
}

function isRewind({ type }: ConversationEvent): boolean {
  return type === "rewind";
}

/** Yields the stored events, then live events until the conversation is idle. */
async function* continued(
  chat: Conversation,
  stored: readonly ConversationEvent[],
  after: string,
  signal: AbortSignal,
): Events {
  const { promise: caughtUp, resolve: onCaughtUp } = Promise.withResolvers<void>();
  const live = chat.follow({ after, signal, untilIdle: true, onCaughtUp })[Symbol.asyncIterator]();
  try {
    // A replay empties the message on the page. Sending the draft right after the stored events keeps its text from flickering.
    const first = live.next();
    await Promise.race([first, caughtUp]);
    yield* stored;
    for (let read = await first; !read.done; read = await live.next()) yield read.value;
  } finally {
    await live.return?.();
  }
}

/** @param shown given if the chunks continue a message that the client has */
async function* chunksOf(events: Events, shown?: readonly ShownResponse[]): UiStream {
  const chunks = new UiChunks(shown);
  let hasBegun = shown !== undefined;
  for await (const event of events) {
    if (event.type === "deleted") throw canceledError("The conversation was deleted.");
    if (!hasBegun && "turn" in event) {
      hasBegun = true;
      yield { type: "start", messageId: event.turn };
    }
    const made = chunks.of(event);
    yield* made.length > 0 ? made : [undefined];
  }
  yield { type: "finish", finishReason: chunks.finishReason };
}

/** Sends all approval responses before streaming their turns, so that none is lost if the client disconnects. */
async function* outcomes(
  chat: Conversation,
  approvals: readonly Approval[],
  signal: AbortSignal,
  first?: Events,
) {
  const turns: Events[] = first ? [first] : [];
  for (const approval of approvals) turns.push(await answered(chat, approval, signal));
  for (const turn of turns) yield* turn;
}

/** Sends an approval response, and returns its turn's events. If the question is already answered, returns the earlier answer's events. */
async function answered(
  chat: Conversation,
  { question, approved, reason }: Approval,
  signal: AbortSignal,
): Promise<Events> {
  const answer = { approved, ...(reason && { reason }) };
  const turn = chat.answer(question, answer, { asUser: true, by: chat.address.user, signal });
  const events = subscribed(turn, signal);
  try {
    await turn.accepted;
    return events;
  } catch (error) {
    if (!isMeshError(error, "CONFLICT")) throw error;
    for await (const event of backwards(chat)) {
      if (event.type !== "answer" || event.id !== question) continue;
      return (async function* () {
        yield event;
        yield* turnsFor([question], chat.follow({ after: event.position, signal }));
      })();
    }
    throw error;
  }
}
