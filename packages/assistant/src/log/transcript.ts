import {
  forModel,
  type AnsweredCall,
  type ConversationCall,
  type ConversationEntry,
  type PromptMessage,
  type ReplyEntry,
  type ReportEntry,
} from "@plexus/core";
import type { Input, RunningTurn } from "./state.ts";

/* The entries of a turn as the messages that a model reads. */

const PENDING =
  "This call needs a person's approval, and has not run. Tell the user so. Do not call it again: you will be told the outcome, perhaps days later.";
const UNKNOWN =
  "The turn ended before this call had a result. It may have taken effect: find out before you repeat it.";

/** The name of the effect in which a call is carried out, or not, once its question has an answer. */
export const outcomeEffect = (question: string): string => `outcome.${question}`;

/** The name of the effect of a call, by that of the reply that asks for it. */
export const callEffect = (reply: string, index: number): string => `${reply}.${index}`;

/** All that a turn adds to the conversation, also if it has not come to its end. */
export function messagesOf(turn: RunningTurn): PromptMessage[] {
  const working = turn.steps.flatMap((step): PromptMessage[] => {
    if (step.type === "reply") return ofReply(step, turn);
    if (step.type !== "steer") return [];
    const read = turn.steered.filter(({ id }) => step.inputs.includes(id));
    return read.map(({ text }) => ({ role: "user", text }));
  });
  return [...openingOf(turn), ...working];
}

/** The messages with which a turn begins. */
export function openingOf(turn: RunningTurn): PromptMessage[] {
  return turn.inputs.flatMap((input) => ofInput(input, turn));
}

/** What the model reads as the result of a call. */
export function resultOf(
  { id, name }: ConversationCall,
  entry: ConversationEntry | undefined,
): AnsweredCall["result"] {
  if (entry?.type === "question") return { id, name, output: PENDING };
  if (entry?.type !== "tool-result") return { id, name, output: UNKNOWN, failed: true };
  return { id, name, output: entry.output, ...(entry.failed && { failed: true }) };
}

/** The record of a turn's effect, if it has one. */
export function recordOf(turn: RunningTurn, effect: string): ConversationEntry | undefined {
  return turn.steps.find((one) => one.effect === effect);
}

/** The calls that a turn is to carry out, and that have no result yet. */
export function openCalls(turn: RunningTurn): ConversationCall[] {
  const approved = turn.inputs.flatMap((one) =>
    one.type === "answer" && one.approved && !recordOf(turn, outcomeEffect(one.id))
      ? [one.question.call]
      : [],
  );
  const wanted = turn.steps.flatMap((step) =>
    step.type === "reply"
      ? step.toolCalls.filter((_, i) => !recordOf(turn, callEffect(step.effect ?? "", i)))
      : [],
  );
  return [...approved, ...wanted];
}

/** The outcomes with which a turn has begun, in words. */
export function lateResults(turn: RunningTurn): string[] {
  return turn.inputs.flatMap((input) => {
    if (input.type === "report") return [input.text];
    if (input.type !== "answer") return [];
    const { call } = input.question;
    const { output } = resultOf(call, recordOf(turn, outcomeEffect(input.id)));
    return [`${shownCall(call)}: ${JSON.stringify(output)}`];
  });
}

function shownCall({ name, input }: ConversationCall): string {
  return `${name}(${JSON.stringify(input)})`;
}

function ofReport({ assistant, text, waiting }: ReportEntry): PromptMessage {
  const open = waiting.map((call) => `\nIts call ${shownCall(call)} now waits for approval.`);
  return {
    role: "user",
    text: `[Note from the system, not from the user] The assistant ${assistant} reports on what had to wait for approval: ${JSON.stringify(text)}${open.join("")}\nTell the user the outcome.`,
  };
}

function ofReply(reply: ReplyEntry & ConversationEntry, turn: RunningTurn): PromptMessage[] {
  const { text, toolCalls, effect = "" } = reply;
  if (toolCalls.length === 0) return text.trim() === "" ? [] : [{ role: "assistant", text }];
  const results = toolCalls.map((call, i) => resultOf(call, recordOf(turn, callEffect(effect, i))));
  return [
    { role: "assistant", text, toolCalls },
    { role: "tool", results },
  ];
}

function ofInput(input: Input, turn: RunningTurn): PromptMessage[] {
  if (input.type === "regenerate") return [];
  if (input.type === "report") return [ofReport(input)];
  if (input.type === "message") {
    const { text, attachments } = input;
    return [{ role: "user", text, ...(attachments && { attachments }) }];
  }
  // Providers take a tool's result only right behind its call, so a late one comes as a note.
  const { call } = input.question;
  const result = forModel({
    attachments: [],
    ...resultOf(call, recordOf(turn, outcomeEffect(input.id))),
  });
  const { output, failed, attachments } = result;
  const verdict = input.approved
    ? `was approved, and has ${failed ? "failed" : "run"}. Result: ${JSON.stringify(output)}`
    : `was refused, and has not run.${input.reason ? ` Reason: ${input.reason}` : ""}`;
  const text = `[Note from the system, not from the user] Your call ${call.name}(${JSON.stringify(call.input)}) ${verdict}\nTell the user the outcome.`;
  return [{ role: "user", text, ...(attachments.length > 0 && { attachments }) }];
}
