import { gateName, type ReplyEntry, type ToolResultEntry } from "@plexus/core";
import type { Input, RunningTurn } from "./running-turn.ts";
import { stepNote } from "./notes.ts";
import {
  callEffect,
  noticeEffect,
  openCalls,
  outcomeEffect,
  recordOf,
  resultOf,
  shownCall,
} from "./transcript.ts";

/*
 * A deferred call gets its result after the turn that made it. A `question` entry opens the call, and the model reads a placeholder result
 * (a receipt). An `answer` or a `report` starts a turn, which must store the call's `tool-result` entry. Stops, replacements, drains and
 * hand-offs all consult this file, so that none of them leaves the call without a result.
 */

/** The answer to a question, as the input of a turn. */
export type AnswerInput = Extract<Input, { type: "answer" }>;

const UNFINISHED =
  "This call was approved, but the turn ended before it had a result. It may have taken effect: find out before you repeat it.";

/** The result of a call whose turn has ended before the call began. */
export const NOT_BEGUN = "This call has not run: the turn ended before it began.";

/** The result of an approved call that waits, as a new question, for a host that can run it. */
export const STILL_OWED =
  "This call has not run yet, because no host can run it now. It stays approved. Do not call it again: you will be told the outcome.";

const ANSWER_LOST = "The turn ended before the user's answer could be read. Ask for it again.";

/** Lists a turn's tool calls whose question (such as an approval request) is answered, but whose result is not stored yet. */
export function owedCalls(turn: RunningTurn): AnswerInput[] {
  return turn.inputs
    .filter((input) => input.type === "answer")
    .filter(({ id, question }) => !question.held && !recordOf(turn, outcomeEffect(id)));
}

/** Whether a turn still has to carry out a person's decision: about a call, or about a reply that a check has held back. */
export function owes(turn: RunningTurn): boolean {
  if (turn.inputs.some(holdsReply) && !turn.steps.some(({ type }) => type === "reply")) return true;
  return owedCalls(turn).length > 0;
}

function holdsReply(input: Input): boolean {
  return input.type === "answer" && "reply" in (input.question.held ?? {});
}

/** Whether a stop or a replacing message has taken effect. Both wait until the turn has carried out every pending decision. */
export function isEnding(turn: RunningTurn): boolean {
  return turn.ending !== undefined && !owes(turn);
}

/** The first words of {@link refusalText}. */
export const REFUSED_CALL = "A person has refused this call";

/** The result of a call that a person has refused. */
export function refusalText({ reason }: AnswerInput): string {
  return `${REFUSED_CALL}${reason ? `: ${reason}` : "."}`;
}

/** Lists the open calls that an execution has begun. That execution begins no other call before it records another step. */
export const PAUSE = stepNote<readonly string[]>(/^pause\./);
export const pauseEffect = ({ steps }: RunningTurn): string => `pause.${steps.length}`;

/** The note whose `cost` is that of model calls which have left no reply, such as embeddings. */
export const UNANSWERED = stepNote<true>(/^unanswered\./);

const RULING = stepNote<{ readonly asks?: boolean; readonly problem?: string }>(/\.rule$/);

/** The effects of the open calls that the turn's last execution may have begun, as far as the log shows. */
export function possiblyBegun(turn: RunningTurn): readonly string[] {
  const { steps, pausedAt, interrupted } = turn;
  if (pausedAt === steps.length) return PAUSE.in(steps.at(-1))!;
  // Approved calls run one after the other, and before the model is asked.
  const [owed] = owedCalls(turn);
  if (owed) return [outcomeEffect(owed.id)];
  // A gate holds only for the execution that has stored the reply, because a deploy may have removed the approval rule.
  const gated = new Set(
    steps
      .slice(interrupted?.steps)
      .flatMap((step) =>
        (step.type === "reply" ? (step.gated ?? []) : []).map((at) => callEffect(step.effect!, at)),
      ),
  );
  const isCleared = (effect: string) => {
    const ruling = RULING.in(recordOf(turn, gateName(effect, "rule")));
    return ruling !== undefined && !ruling.asks && ruling.problem === undefined;
  };
  return openCalls(turn)
    .map(({ effect }) => effect)
    .filter((effect) => !gated.has(effect) || isCleared(effect));
}

/** Applies the start of another execution of a turn. */
export function applyTakeover(turn: RunningTurn): void {
  const begun = [...new Set([...(turn.interrupted?.begun ?? []), ...possiblyBegun(turn)])];
  turn.interrupted = { begun, steps: turn.steps.length };
  turn.resumed = true;
  delete turn.pausedAt;
}

/** Builds failed results for answered calls that have no result yet. The owner stores them before it ends the turn or hands it off. */
export function writtenOff(
  turn: RunningTurn,
  mayHaveBegun = (_effect: string) => true,
): (ToolResultEntry & { readonly effect: string })[] {
  return owedCalls(turn).map((answer) => ({
    type: "tool-result",
    turn: turn.id,
    call: answer.question.call,
    output: answer.approved
      ? unfinishedText(answer, mayHaveBegun(outcomeEffect(answer.id)))
      : refusalText(answer),
    failed: true,
    notRun: !mayHaveBegun(outcomeEffect(answer.id)),
    question: answer.id,
    ms: 0,
    effect: outcomeEffect(answer.id),
  }));
}

function unfinishedText({ question }: AnswerInput, mayHaveBegun: boolean): string {
  if (question.outputSchema) return ANSWER_LOST;
  return mayHaveBegun ? UNFINISHED : NOT_BEGUN;
}

/** Whether a tool result is the failure that {@link writtenOff} stores for an approved call which got no result of its own. */
export function isWrittenOff({ failed, output, question }: ToolResultEntry): boolean {
  return (
    failed === true && question !== undefined && (output === UNFINISHED || output === NOT_BEGUN)
  );
}

/** Describes the outcomes of the deferred calls that started a turn. The texts contain no tool result and nothing that a check withheld. */
export function lateResults(turn: RunningTurn): string[] {
  return turn.inputs.flatMap((input) => {
    if (input.type === "report") return [input.text];
    return input.type === "answer" ? [outcomeOf(input, turn).outcome] : [];
  });
}

/** Describes the outcome of an answered question, in the words of {@link lateResults}. */
export function outcomeOf(
  { id, approved, question: { call, held } }: AnswerInput,
  turn: RunningTurn,
): { readonly outcome: string; readonly failed: boolean } {
  if (held) {
    const outcome = "What was withheld has been decided on, but no answer could be written.";
    return { outcome, failed: !approved };
  }
  const { failed = false, output } = resultOf(call, recordOf(turn, outcomeEffect(id)));
  const without = output === STILL_OWED ? "has not run yet" : "has no result";
  const ran = `was approved, and ${failed ? without : "has run"}`;
  return { outcome: `The call ${shownCall(call)} ${approved ? ran : "was refused"}.`, failed };
}

/** The reply that tells the user the outcomes of deferred calls when the model cannot, as with a spent budget. It costs nothing. */
export function outcomeNotice(
  turn: RunningTurn,
): (Pick<ReplyEntry, "text"> & { readonly effect: string }) | undefined {
  const outcomes = turn.inputs.flatMap((input) => {
    // Report no outcome for a client-side tool: the user supplied its value, and nothing has run on the server.
    if (input.type === "answer" && input.question.outputSchema) return [];
    // The text of a report has not passed this assistant's checks.
    if (input.type === "report" && input.jobs) return [input.text];
    if (input.type === "report") return input.settled.map(({ outcome }) => outcome);
    return input.type === "answer" && !input.question.held ? [outcomeOf(input, turn).outcome] : [];
  });
  if (outcomes.length === 0) return undefined;
  return { text: outcomes.join("\n"), effect: noticeEffect("outcomes") };
}
