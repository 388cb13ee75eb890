import {
  forModel,
  quotedOutput,
  type AnswerEntry,
  type AnsweredCall,
  type Attachment,
  type ConversationCall,
  type ConversationEntry,
  type HeldText,
  type MessageEntry,
  type PromptMessage,
  type ReplyEntry,
  type ReportEntry,
} from "@plexus/core";
import type { Input, RunningTurn } from "./running-turn.ts";
import { stepNote } from "./notes.ts";
import { fromUser, userText, withoutMarker } from "./user-text.ts";

/* Converts the entries of a turn to the messages that a model reads. */

const PENDING =
  "This call needs a person's approval, and has not run. Tell the user so. Do not call it again: you will be told the outcome, perhaps days later.";
const UNANSWERED =
  "The user has been asked, and has not answered yet. You will be told the answer if one comes.";
const UNKNOWN =
  "The turn ended before this call had a result. It may have taken effect: find out before you repeat it.";

const GENERATED = "[A generated file was shown to the user here.]";

const NOTE = "[Note from the system, not from the user]";
const TELL = "Tell the user the outcome.";
const BEFORE_RESULT =
  /\) was (?:(?:approved|postponed), and has \w+|answered by the user[\w ]*)\. Result: | had to wait for approval: /;
const NOTICE = "notice.";

/** The name of the effect that holds the value of an `output` schema. */
export const OUTPUT_EFFECT = "output";
export const OUTPUT = stepNote<unknown>(/^output$/);

/** The name of the effect that holds the reply of a step. */
export const replyEffect = (step: number): string => `model.${step}`;

/** The name of the effect that holds a reply before its checks, derived from the reply's effect name. */
export const draftEffect = (reply: string): string => `${reply}.draft`;
export const DRAFT = stepNote<ReplyEntry>(/\.draft$/);

/** The name of the effect that holds a message's text after its checks, or null if the checks withheld the message. */
export const admissionEffect = (message: string): string => `admission.${message}`;
export const ADMISSION = stepNote<string | null>(/^admission\./);

/** The effect name of a notice: a reply that tells the user about a withheld input. A notice may quote the input, so no model reads it. */
export const noticeEffect = (input: string): string => NOTICE + input;

/** Whether an entry is a notice, as named by {@link noticeEffect}. */
export const isNotice = ({ effect = "" }: ConversationEntry): boolean => effect.startsWith(NOTICE);

/** The text of a message that the model may read. Undefined if checks withheld the message, or if the turn ended before they ran. */
export function admittedText(message: MessageEntry, turn: RunningTurn): string | undefined {
  const admitted = ADMISSION.in(recordOf(turn, admissionEffect(message.id)));
  if (admitted !== undefined) return admitted ?? undefined;
  return message.guarded ? undefined : message.text;
}

/** The name of the effect that runs or refuses a call once its question is answered. */
export const outcomeEffect = (question: string): string => `outcome.${question}`;

/** The name of a tool call's effect, derived from the effect name of the reply that requests the call. */
export const callEffect = (reply: string, index: number): string => `${reply}.${index}`;

/** The messages that a turn adds to the conversation, even if the turn is unfinished. */
export function messagesOf(turn: RunningTurn): PromptMessage[] {
  const working = turn.steps.flatMap((step): PromptMessage[] => {
    if (step.type === "reply") return ofReply(step, turn);
    if (step.type !== "steer") return [];
    const read = turn.steered.filter(({ id }) => step.inputs.includes(id));
    return read.flatMap((message) => ofInput(message, turn));
  });
  return [...openingOf(turn), ...working];
}

/**
 * Converts the turn's {@link messagesOf} to inputs for the next speaker. User messages stay messages, so that its checks can run on them.
 * @param guards true if the next speaker's model may read user messages only after checks have passed them
 */
export function carriedOver(turn: RunningTurn, guards: boolean): Input[] {
  const carry = (input: Input): Input => {
    if (input.type !== "message") return carried(ofInput(input, turn));
    const { guarded: _, ...message } = input;
    const text = admittedText(message, turn);
    // A speaker without a host has not checked the message, so the assistant that takes over does.
    if (text === undefined && guards && !recordOf(turn, admissionEffect(input.id))) return input;
    if (text === undefined) return carried(ofInput(input, turn));
    return { ...message, text, ...(guards && { guarded: true }) };
  };
  const working = turn.steps.flatMap((step) => {
    if (step.type === "reply") return [carried(ofReply(step, turn))];
    if (step.type !== "steer") return [];
    return turn.steered.filter(({ id }) => step.inputs.includes(id)).map(carry);
  });
  const reopened = turn.reopened ? [carried(reopenedStep(turn))] : [];
  return [...reopened, ...turn.inputs.map(carry), ...working];
}

function carried(messages: readonly PromptMessage[]): Input {
  return { type: "carried", id: "", messages };
}

/** The messages with which a turn begins. */
export function openingOf(turn: RunningTurn): PromptMessage[] {
  return [...reopenedStep(turn), ...turn.inputs.flatMap((input) => ofInput(input, turn))];
}

/** The previous turn's last tool calls, with their placeholder results replaced by the answers that started this turn. */
function reopenedStep(turn: RunningTurn): PromptMessage[] {
  const resultFor = (receipt: AnsweredCall["result"]): AnsweredCall["result"] => {
    const { id, name } = receipt;
    const answer = turn.inputs.find((one) => one.type === "answer" && one.question.call.id === id);
    if (answer?.type !== "answer") return receipt;
    if (answer.approved)
      return resultOf(answer.question.call, recordOf(turn, outcomeEffect(answer.id)));
    // The stored result of a refusal quotes the user's reason, which may not have passed the checks.
    return { id, name, output: `This call ${refusalOf(answer, turn)}`, failed: true };
  };
  return (turn.reopened ?? []).map((message) =>
    message.role === "tool"
      ? Object.assign({}, message, { results: message.results.map(resultFor) })
      : message,
  );
}

/** Whether these messages hold a tool call's result, or the placeholder result of a call that waits for an answer. */
export function holdsCall(
  messages: readonly PromptMessage[] = [],
  call: ConversationCall,
): boolean {
  return messages.some(
    (one) => one.role === "tool" && one.results.some(({ id }) => id === call.id),
  );
}

/** The result of a call as the model reads it. */
export function resultOf(
  { id, name }: ConversationCall,
  entry: ConversationEntry | undefined,
): AnsweredCall["result"] {
  if (entry?.type === "question")
    return { id, name, output: entry.outputSchema ? UNANSWERED : PENDING };
  if (entry?.type !== "tool-result") return { id, name, output: UNKNOWN, failed: true };
  // In a host's state, the files of an output are references in `attachments`.
  const { attachments } = entry as { attachments?: Attachment[] };
  const files = attachments && { attachments };
  return { id, name, output: entry.output, ...(entry.failed && { failed: true }), ...files };
}

/** The record of a turn's effect, if it has one. */
export function recordOf(turn: RunningTurn, effect: string): ConversationEntry | undefined {
  return turn.steps.find((one) => one.effect === effect);
}

/** The calls that a turn is to carry out, and that have no result yet, with the names of their effects. */
export function openCalls(
  turn: RunningTurn,
): (ConversationCall & { readonly effect: string; readonly question?: string })[] {
  const approved = turn.inputs.flatMap((one) =>
    one.type === "answer" && one.approved && !one.question.held
      ? [{ ...one.question.call, effect: outcomeEffect(one.id), question: one.id }]
      : [],
  );
  const wanted = turn.steps.flatMap((step) =>
    step.type === "reply"
      ? step.toolCalls.map((call, i) => ({ ...call, effect: callEffect(step.effect ?? "", i) }))
      : [],
  );
  return [...approved, ...wanted].filter(({ effect }) => !recordOf(turn, effect));
}

/** A call as a model or a user reads it. */
export function shownCall({ name, input }: Omit<ConversationCall, "id">): string {
  return `${name}(${JSON.stringify(input)})`;
}

function ofReport({ assistant, text, waiting, note, attachments }: ReportEntry): PromptMessage {
  if (note !== undefined) return systemNote(note, attachments);
  const open = waiting.map((call) => `\nIts call ${shownCall(call)} now waits for approval.`);
  return systemNote(
    `The assistant ${assistant} reports on what had to wait for approval: ${quotedOutput(text)}${open.join("")}\n${TELL}`,
  );
}

function ofReply(reply: ReplyEntry & ConversationEntry, turn: RunningTurn): PromptMessage[] {
  const { text, toolCalls, effect = "" } = reply;
  if (isNotice(reply)) return [];
  const native = reply.native && { native: reply.native };
  if (toolCalls.length === 0) {
    if (native ?? text.trim() !== "") return [{ role: "assistant", text, ...native }];
    const hasFile = reply.parts?.some(({ type }) => type === "file");
    return hasFile ? [{ role: "assistant", text: GENERATED }] : [];
  }
  const results = toolCalls.map((call, i) => resultOf(call, recordOf(turn, callEffect(effect, i))));
  return [
    { role: "assistant", text, toolCalls, ...native },
    { role: "tool", results },
  ];
}

function ofHeld(held: HeldText, approved: boolean): PromptMessage {
  if (!approved)
    return systemNote("What was withheld has not been approved. The user has been told.");
  if ("message" in held) return fromUser(held.message.text, held.message.attachments);
  return systemNote("A person has approved a reply of yours that was withheld. It follows.");
}

/** A message from Plexus to the model. It has the user's role, because providers take system messages only at the start. */
export function systemNote(text: string, attachments: readonly Attachment[] = []): PromptMessage {
  return {
    role: "user",
    text: `${NOTE} ${withoutMarker(text)}`,
    ...(attachments.length > 0 && { attachments }),
  };
}

/** Whether {@link systemNote} has made a message. Stored histories mark notes only by their first words. */
export function isNote(message: PromptMessage): boolean {
  return message.role === "user" && message.text.startsWith(NOTE);
}

/** Whether a message is a system notice with the result of a call that waited for an answer, or with another assistant's report. */
export function isLateResult(message: PromptMessage): boolean {
  return withoutLateResult(message, "") !== undefined;
}

/** Replaces the tool output in a system notice about a delayed call, but keeps how the call ended. Undefined for any other message. */
export function withoutLateResult(
  message: PromptMessage,
  replacement: string,
): PromptMessage | undefined {
  const found = message.role === "user" && isNote(message) && BEFORE_RESULT.exec(message.text);
  if (!found) return undefined;
  const before = found.input.slice(0, found.index + found[0].length);
  return { role: "user", text: `${before}${replacement}\n${TELL}` };
}

function ofInput(input: Input, turn: RunningTurn): PromptMessage[] {
  if (input.type === "regenerate") return [];
  if (input.type === "carried") return [...input.messages];
  if (input.type === "report") return input.relays ? [] : [ofReport(input)];
  if (input.type === "message") {
    const [text, { attachments }] = [admittedText(input, turn), input];
    if (text === undefined) return [systemNote("A message of the user was withheld from you.")];
    return [fromUser(text, attachments)];
  }
  if (input.question.held) return [ofHeld(input.question.held, input.approved)];
  // Providers accept a tool result only directly after its call, so a late result is sent as a note.
  const { call, outputSchema, owed } = input.question;
  if (holdsCall(turn.reopened, call)) return [];
  const result = forModel({
    attachments: [],
    ...resultOf(call, recordOf(turn, outcomeEffect(input.id))),
  });
  const { output, failed, attachments } = result;
  // A user's value is one line of JSON, so that no part of it reads as the system's words.
  const outcome = outputSchema
    ? `was answered by the user${failed ? " with an error" : ""}. Result: ${JSON.stringify(output ?? null)}`
    : `was ${owed?.postponed ? "postponed" : "approved"}, and has ${failed ? "failed" : "run"}. Result: ${quotedOutput(output)}`;
  const verdict = input.approved ? outcome : refusalOf(input, turn);
  const next = owed?.postponed ? "Finish the work for which you have made it." : TELL;
  return [systemNote(`Your call ${shownCall(call)} ${verdict}\n${next}`, attachments)];
}

function refusalOf(answer: Extract<Input, { type: "answer" }>, turn: RunningTurn): string {
  const what = answer.question.outputSchema ? "has got no answer" : "was refused, and has not run";
  return `${what}.${reasonOf(answer, turn)}`;
}

/** A user's reason is quoted, so that it does not read as part of the system's note. */
function reasonOf({ id, reason, guarded }: AnswerEntry, turn: RunningTurn): string {
  if (!guarded) return reason ? ` Reason: ${userText(reason)}` : "";
  const text = ADMISSION.in(recordOf(turn, admissionEffect(id))) ?? null;
  if (text === null) return " The user's reason was withheld from you.";
  return ` Reason, in the user's words: ${JSON.stringify(text)}`;
}
