import {
  MeshError,
  errorText,
  quote,
  type AnswerEntry,
  type OpenQuestion,
  type ThreadCall,
} from "@plexus/core";
import type { Assistant } from "../assistant.ts";
import type { CheckOutput, CommandInput, GivenAnswer, Taken } from "../log/protocol/commands.ts";
import { contextIn } from "../log/message-context.ts";
import type { ConversationState } from "../log/state.ts";
import { valuesOf } from "../turn/context/turn-values.ts";
import { withAnswerAudit } from "./answer-audit.ts";
import { INPUTS, parse } from "../log/protocol/command-inputs.ts";
import type { OwnedLog } from "./owned-log.ts";

type Answer = GivenAnswer & CommandInput<"answer"> & Pick<CommandInput<"answerAll">, "quiet">;

/** Maximum size of an answer's value or error, in bytes of JSON. */
const MAX_OUTPUT_BYTES = 256 * 1024;
/** Deeper values would overflow the stack of the functions that validate and store them. */
const MAX_OUTPUT_DEPTH = 64;

/** Appends the entries of the answers, or none if any answer is refused. A retry of the command appends none. */
export function takeAnswers(log: OwnedLog, answers: readonly Answer[], command: string): Taken {
  const repeated = repetitionOf(log.state, command);
  if (repeated) return repeated;
  const entries = answers.map((one) => entryOf(one, questionFor(log.state, one), command));
  const after = log.position;
  for (const entry of entries) log.add(entry);
  return { after, repeated: false };
}

/** Throws `INVALID_INPUT` for a person's approval whose stored context no longer fits, so that the approval is not used up. */
export function assertCanRun(assistant: Assistant, state: ConversationState, answer: Answer): void {
  const isOpen = state.questions.some(({ id }) => id === answer.question);
  if (!isOpen || !answer.approved || answer.ended || assistant.renewContext) return;
  const question = questionFor(state, answer);
  if (question.speaker ?? question.through) return;
  try {
    valuesOf(assistant, question);
  } catch (error) {
    const why = answer.asUser
      ? "Try again later."
      : `Give the new fields of the schema a default, and approve it again. ${errorText(error)}`;
    throw new MeshError(
      "INVALID_INPUT",
      `The call cannot run now, so its question stays open. ${why}`,
    );
  }
}

/**
 * Carries out the command `answerAll`. A tool's schema may validate asynchronously or in another process, so the questions are looked up
 * before that, and again when the answers are stored.
 */
export async function answerAll(
  input: unknown,
  call: ThreadCall,
  checkOutput: CheckOutput,
  decide: <T>(decision: (log: OwnedLog) => T) => Promise<T>,
): Promise<Taken> {
  const { answers: given, ...common } = parse(INPUTS.answerAll, input);
  const answers = given.map((one) => Object.assign(one, common));
  return withAnswerAudit(call, answers, async (note) => {
    const questions = await decide(({ state }) => {
      note(state);
      return repetitionOf(state, call.id) ? [] : answers.map((one) => questionFor(state, one));
    });
    if (
      new Set(questions).size < questions.length ||
      questions.some((one) => one.through ?? one.held)
    ) {
      throw new MeshError("INVALID_INPUT", "These questions cannot be answered together.");
    }
    for (const [at, question] of questions.entries()) {
      if (isOutput(answers[at]!))
        await assertOutputFits(answers[at]!, question, call.thread, checkOutput);
    }
    return decide((log) => takeAnswers(log, answers, call.id));
  });
}

/** Finds the receipt of a retried command by its id. The retry may name another question, if the sender looked up the open one again. */
function repetitionOf({ receipts }: ConversationState, command: string): Taken | undefined {
  const first = [...receipts.values()].find(([, given]) => given === command);
  return first && { after: first[0], repeated: true };
}

function isOutput({ output, error }: Answer): boolean {
  return output !== undefined || error !== undefined;
}

/** Finds the open question for an answer. Throws if there is none, or if the answer is not allowed for it. */
function questionFor({ questions, receipts }: ConversationState, answer: Answer): OpenQuestion {
  const { question: id, approved, asUser, ended } = answer;
  const question = questions.find((one) => one.id === id);
  if (question === undefined) {
    throw receipts.has(id)
      ? new MeshError("CONFLICT", `Question ${id} has an answer already.`, { retryable: false })
      : new MeshError("NO_QUESTION", `The conversation has no open question ${quote(id)}.`);
  }
  const { answerer, call, outputSchema } = question;
  if (asUser && answerer !== "user") {
    const problem = `Only staff may approve ${call.name}, in the inbox. To let users do it, name it in userApproves.`;
    throw new MeshError("UNAUTHORIZED", problem);
  }
  if (isOutput(answer) && !outputSchema) {
    const problem = `The call of ${call.name} waits for an approval, and takes no output.`;
    throw new MeshError("INVALID_INPUT", problem);
  }
  if (!isOutput(answer) && outputSchema && approved && !ended) {
    const problem = `The call of ${call.name} waits for a value from the user. It can be refused, but an approval is no value.`;
    throw new MeshError("INVALID_INPUT", problem);
  }
  return question;
}

function entryOf(answer: Answer, { id, outputSchema }: OpenQuestion, command: string): AnswerEntry {
  const { reason, by, via, ended, asUser, output, error, quiet } = answer;
  // A rule may approve expired questions, but such an approval supplies no value.
  const approved = outputSchema ? isOutput(answer) : answer.approved;
  return {
    type: "answer",
    id,
    command,
    approved,
    ...(reason && { reason }),
    ...(reason && asUser && !approved && { guarded: true }),
    ...(error === undefined ? output !== undefined && { output } : { error }),
    ...(quiet && { quiet }),
    ...(by && { by }),
    ...(via && { via }),
    ...(ended && { ended }),
  };
}

async function assertOutputFits(
  { output, error }: Answer,
  question: OpenQuestion,
  thread: string,
  checkOutput: CheckOutput,
): Promise<void> {
  const tool = question.call.name;
  let problem = sizeProblem(error ?? output);
  if (error === undefined)
    problem ??= await checkOutput(
      { thread, tool, output, ...contextIn(question) },
      question.speaker,
    );
  if (problem)
    throw new MeshError("INVALID_INPUT", `The answer to ${tool} is not valid: ${problem}`);
}

function sizeProblem(value: unknown): string | null {
  let level = [value];
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > MAX_OUTPUT_DEPTH) return `It is nested deeper than ${MAX_OUTPUT_DEPTH} levels.`;
    level = level.flatMap((one): unknown[] =>
      typeof one === "object" && one ? Object.values(one) : [],
    );
  }
  const fits = Buffer.byteLength(JSON.stringify(value)) <= MAX_OUTPUT_BYTES;
  return fits ? null : `It has more than ${MAX_OUTPUT_BYTES} bytes.`;
}
