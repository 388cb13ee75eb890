import { MeshError, isMeshError, onAbort, quote } from "@plexus/core";
import type { Conversation } from "../client/conversation.ts";
import type { ConversationEvent, EventOf } from "../client/events.ts";
import { givenOutput } from "../client/output-answer.ts";
import type { GivenAnswer } from "../log/protocol/commands.ts";
import type { ShownResponse } from "./ui-chunks.ts";
import { backwards } from "./ui-history.ts";
import type { Approval, PostedOutput } from "./ui-request.ts";

/* Delivers the outputs that a page has added with `addToolOutput`, and reads the turns that follow from them. */

type Events = AsyncIterable<ConversationEvent>;

/** The part of the history that is newer than the oldest posted call. */
interface Found {
  /** The questions, by call id. */
  readonly questions: Map<string, EventOf<"question">>;
  /** The answers, by question id. */
  readonly answers: Map<string, EventOf<"answer">>;
  /** The position of the newest event. */
  position?: string;
}

/** The result of sending a request's tool outputs to the owner. */
interface OutputsResult {
  /** The calls whose results the response may show. */
  readonly shown: readonly ShownResponse[];
  readonly events?: Events;
  /** The responses to approvals that did not go with the outputs. */
  readonly others: readonly Approval[];
}

/**
 * Sends tool outputs and approval responses in one command, so that they share a turn. An output for an answered call changes nothing, and
 * the page gets the first answer's outcome. Rejects with `INVALID_INPUT` if a value is refused, or if the request answers nothing.
 */
export async function giveOutputs(
  chat: Conversation,
  outputs: readonly PostedOutput[] = [],
  approvals: readonly Approval[],
  signal: AbortSignal,
): Promise<OutputsResult> {
  if (outputs.length === 0) return { shown: [], others: approvals };
  const { questions, answers, position } = await lookUp(chat, [...outputs, ...approvals]);
  const known = outputs.flatMap((one) => {
    const question = questions.get(one.call);
    return question?.outputSchema ? [{ ...one, question: question.id }] : [];
  });
  const open = known.filter(({ question }) => !answers.has(question));
  const shown = known.filter(({ isShown }) => isShown);
  if (open.length + shown.length === 0) {
    if (approvals.length > 0) return { shown: [], others: approvals };
    const text = `The call ${quote(outputs[0]!.call)} does not wait for an output from the page.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  // The question of another assistant is answered in that assistant's conversation.
  const joined = approvals.filter(({ call, question: id }) => {
    const question = questions.get(call);
    return open.length > 0 && question?.id === id && !question.from && !answers.has(id);
  });
  const given: GivenAnswer[] = [
    ...open.map(({ question, answer }) => givenOutput(question, answer)),
    ...joined.map(({ question, approved, reason }) => ({ question, approved, reason })),
  ];
  const positions = shown.flatMap(({ question }) => answers.get(question)?.position ?? []);
  const after = positions.reduce((a, b) => (Number(a) <= Number(b) ? a : b), position!);
  const live = subscribed(chat.follow({ after, signal }), signal);
  try {
    if (given.length > 0) await give(chat, given, { signal });
  } catch (error) {
    if (!isMeshError(error, "CONFLICT")) throw error;
    // Another tab may have answered first. A second lookup finds its answer.
    const now = await lookUp(chat, [...outputs, ...approvals]);
    if (!given.some(({ question }) => now.answers.has(question))) throw error;
    return giveOutputs(chat, outputs, approvals, signal);
  }
  const awaited = [...shown, ...given].map(({ question }) => question);
  const events = turnsFor(awaited, live, new Set(answers.keys()));
  return { shown, events, others: approvals.filter((one) => !joined.includes(one)) };
}

/**
 * Sends the outputs that a page had not sent before its user's next message. The model reads them in that message's turn. A refused value
 * leaves its question open and does not block the message, because the page posts the value again with every message.
 */
export async function giveOutputsQuietly(
  chat: Conversation,
  outputs: readonly PostedOutput[],
  signal: AbortSignal,
): Promise<void> {
  const { questions, answers } = await lookUp(chat, outputs);
  for (const { call, answer } of outputs) {
    const question = questions.get(call);
    if (!question?.outputSchema || answers.has(question.id)) continue;
    questions.delete(call);
    try {
      await give(chat, [givenOutput(question.id, answer)], { signal, quiet: true });
    } catch (error) {
      if (!isMeshError(error) || error.retryable) throw error;
    }
  }
}

/** Puts the earlier turns of a message before a turn that continues it, because a replay replaces the whole message on the page. */
export async function* withEarlierTurns(chat: Conversation, events: Events): Events {
  for await (const event of events) {
    if (event.type === "turn-start" && event.continues) {
      const earlier: ConversationEvent[] = [];
      const answered = new Set<string>();
      for await (const one of backwards(chat)) {
        if (one.type === "answer") answered.add(one.id);
        if (Number(one.position) < Number(event.position)) earlier.push(marked(one, answered));
        if (one.type === "turn-start" && one.turn === event.continues) break;
      }
      yield* earlier.toReversed();
    }
    yield event;
  }
}

/** Subscribes now, until the request ends. An approved tool may write transient parts before its approval is acknowledged. */
export function subscribed(events: Events, signal: AbortSignal): Events {
  const iterator = events[Symbol.asyncIterator]();
  const ignore = onAbort(signal, () => void iterator.return?.());
  return {
    [Symbol.asyncIterator]() {
      ignore();
      signal.throwIfAborted();
      return iterator;
    },
  };
}

function give(
  chat: Conversation,
  answers: readonly GivenAnswer[],
  options: { readonly signal: AbortSignal; readonly quiet?: boolean },
): Promise<string> {
  return chat.answerAll(answers, { ...options, asUser: true, by: chat.address.user }).accepted;
}

async function lookUp(
  chat: Conversation,
  posted: readonly { readonly call: string }[],
): Promise<Found> {
  const missing = new Set(posted.map(({ call }) => call));
  const found: Found = { questions: new Map(), answers: new Map() };
  for await (const event of backwards(chat)) {
    found.position ??= event.position;
    if (event.type === "answer") found.answers.set(event.id, event);
    if (event.type === "question" && missing.has(event.call.id))
      found.questions.set(event.call.id, event);
    if (event.type === "reply") for (const { id } of event.toolCalls) missing.delete(id);
    if (missing.size === 0) break;
  }
  return found;
}

/** The events of the turns that begin with these inputs. The questions in `answered` are marked as having their answer. */
export async function* turnsFor(
  inputs: readonly string[],
  events: Events,
  answered = new Set<string>(),
): Events {
  const awaited = new Set(inputs);
  let isOwn = false;
  for await (const event of events) {
    if (event.type === "turn-start")
      isOwn = event.inputs.filter((id) => awaited.delete(id)).length > 0;
    if (isOwn || event.type === "deleted") yield marked(event, answered);
    if (event.type === "turn-end" && awaited.size === 0) return;
  }
}

/** Tells `UiChunks` that a question has its answer. */
function marked(event: ConversationEvent, answered: Set<string>): ConversationEvent {
  const isAnswered = event.type === "question" && answered.has(event.id);
  return isAnswered ? Object.assign({ isAnswered }, event) : event;
}
