import { errorText, forModel, toJson, withTimeout, type ToolResultEntry } from "@plexus/core";
import type { Tool, UserOutput } from "@plexus/llm";
import type { AnswerInput } from "../../log/deferred.ts";
import type { RunningTurn } from "../../log/running-turn.ts";
import { MAX_QUESTIONS } from "../../log/state.ts";
import { callEffect, draftEffect, holdsCall, recordOf, replyEffect } from "../../log/transcript.ts";
import { checked } from "./reason.ts";
import { functionBounds, type TurnSetting } from "../context/setting.ts";
import { countToolCall, reportToolFailure } from "./tool-outcomes.ts";

/* The calls that the user or the browser answers with a value: when a turn waits for them, and how a value becomes a result. */

/** The value or the error that the checks have let pass. It has neither if they have withheld the answer. */
type Admitted = Pick<AnswerInput, "output" | "error">;
type Result = Pick<ToolResultEntry, "output" | "fullOutput" | "failed" | "userText" | "isShown">;

const WITHHELD = "The user's answer was withheld from you.";

/**
 * Returns why the user cannot be asked to answer a call, or undefined if the user can.
 * @param unrecorded the number of this step's questions that the state does not have yet
 */
export function whyUserCannotAnswer(
  { state }: TurnSetting,
  unrecorded: number,
): string | undefined {
  if (state.caller) {
    return "Only a user can answer this tool, and you were asked by another assistant. Say in your answer what you need from the user.";
  }
  const isFull = state.questions.length + unrecorded >= MAX_QUESTIONS;
  return isFull ? `${MAX_QUESTIONS} calls wait for an answer already.` : undefined;
}

/** Whether a step has asked the user for a value, and all its deferred calls wait for the user. The model has nothing to add then. */
export function waitsForUser(turn: RunningTurn, step: number): boolean {
  const reply = recordOf(turn, replyEffect(step));
  const calls = reply?.type === "reply" ? reply.toolCalls : [];
  const questions = calls
    .map((_, index) => recordOf(turn, callEffect(replyEffect(step), index)))
    .filter((one) => one?.type === "question");
  return (
    questions.some((one) => one.outputSchema) && questions.every((one) => one.answerer === "user")
  );
}

/** Whether a turn ends once it has recorded its results, because another call of their step waits for the user, or a message follows. */
export function needsNoReply({ state, turn }: TurnSetting): boolean {
  const [first] = turn.inputs;
  if (first?.type === "report") return first.relays !== undefined;
  if (first?.type !== "answer") return false;
  if (first.quiet) return true;
  if (recordOf(turn, replyEffect(1)) ?? recordOf(turn, draftEffect(replyEffect(1)))) return false;
  const answered = state.waiting.flatMap((one) => (one.type === "answer" ? [one.question] : []));
  return [...state.questions, ...answered].some(
    ({ answerer, call }) => answerer === "user" && holdsCall(turn.reopened, call),
  );
}

/** Runs the `before` checks on an answer. They read a string or an error as it is, and any other value as JSON. */
export async function admitOutput(
  setting: TurnSetting,
  { id, output, error }: AnswerInput,
): Promise<Admitted> {
  // An old log may have a plain approval as the answer, with neither value nor error.
  if (output === undefined && error === undefined)
    return { error: "The user has given no answer." };
  const given = error ?? (typeof output === "string" ? output : JSON.stringify(output));
  const text = await checked(setting, given, `output.${id}`);
  if (text === undefined) return {};
  if (error !== undefined) return { error: text };
  try {
    return { output: typeof output === "string" ? text : JSON.parse(text) };
  } catch {
    return {}; // a check has rewritten the value to something that is not JSON
  }
}

/**
 * Builds the result of an answered call. Readers get the original answer, and the model gets it after the checks and the tool's mapping.
 */
export async function resultOfOutput(
  setting: TurnSetting,
  answer: AnswerInput,
  admitted: Admitted,
): Promise<Result> {
  const { call } = answer.question;
  const userText = answer.error ?? admitted.error;
  if (userText !== undefined) {
    countToolCall(setting, call.name, "declined");
    const output = (admitted.error ?? WITHHELD) || "The page has given no reason.";
    return { output, failed: true, userText };
  }
  try {
    const bounds = { what: `Tool ${call.name}`, ...functionBounds(setting) };
    const output = await withTimeout(() => modelOutput(setting, answer, admitted), bounds);
    countToolCall(setting, call.name, "ok");
    const isSame = JSON.stringify(output) === JSON.stringify(answer.output);
    return { output, isShown: true, ...(!isSame && { fullOutput: answer.output }) };
  } catch (err) {
    setting.effects.signal.throwIfAborted();
    const output = errorText(err);
    reportToolFailure(setting, { call, output }, { label: call.name, thrown: { err } });
    return { output, failed: true };
  }
}

/** Checks a value. JSON has no `undefined`, so null stands for it. */
export async function readOutput(
  byUser: UserOutput,
  output: unknown,
): Promise<ReturnType<Tool["check"]>> {
  const read = await byUser.check(output);
  if ("value" in read || output !== null) return read;
  const nothing = await byUser.check(undefined);
  return "value" in nothing ? nothing : read;
}

async function modelOutput(
  { tools }: TurnSetting,
  { question: { call } }: AnswerInput,
  { output }: Admitted,
): Promise<unknown> {
  const { byUser } = tools.find(({ name }) => name === call.name) ?? {};
  if (byUser === undefined) throw new Error(`There is no tool ${call.name} that the user answers.`);
  // A value that a check has rewritten may no longer fit, and the problem could quote it.
  const read = output !== undefined && (await readOutput(byUser, output));
  if (!read || !("value" in read)) return WITHHELD;
  if (byUser.forModel) return toJson((await byUser.forModel(read.value, call)) ?? null);
  const value = toJson(read.value ?? null);
  // A value in the shape of a file or of an MCP result would reach the model in a form that the checks have not read.
  return forModel({ name: call.name, output: value }).output === value
    ? value
    : JSON.stringify(value);
}
