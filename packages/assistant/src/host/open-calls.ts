import { MAX_DEATHS, type ConversationEntry, type QuestionEntry } from "@plexus/core";
import {
  NOT_BEGUN,
  PAUSE,
  STILL_OWED,
  owedCalls,
  pauseEffect,
  writtenOff,
  type AnswerInput,
} from "../log/deferred.ts";
import { postponedCalls, type PostponedCall } from "../turn/tools/postponed-calls.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import { openCalls } from "../log/transcript.ts";
import { questionId } from "../turn/tools/call-key.ts";
import type { TurnOutcome } from "../turn/context/context.ts";
import { isContextMismatch } from "../turn/context/turn-values.ts";
import { resumptionOfCalls } from "./resumption.ts";

const STILL_POSTPONED =
  "This call waits, because its service is unavailable. Do not call it again: you will be told the outcome.";
const UNAVAILABLE = "The turn ended while this call waited for its service, which was unavailable.";

/**
 * The entries for the calls that a turn leaves without a result. A call that has certainly not begun says so. If it was approved, and an
 * error or the lack of a host has prevented it, it stays owed: as a question that the conversation's owner approves again.
 * A stop does not end that debt. Canceling the job that the conversation works for does.
 * @param hasBegun whether the turn's present execution may have begun an effect
 */
export function closeOpenCalls(
  { jobs }: ConversationState,
  turn: RunningTurn,
  outcome: TurnOutcome,
  hasBegun: (effect: string) => boolean,
): ConversationEntry[] {
  // A postponed call stays open, because only the conversation's owner knows whether the turn ends.
  const postponed = new Set(postponedCalls(turn).map(({ effect }) => effect));
  const mayHaveBegun = (effect: string) =>
    postponed.has(effect) || turn.interrupted?.begun.includes(effect) === true || hasBegun(effect);
  const isUnhosted = turn.speaker !== undefined && turn.attempt === undefined;
  const lacksHost = isUnhosted || ("error" in outcome && isContextMismatch(outcome.error));
  const hasFailed = !lacksHost && "error" in outcome && turn.lost < MAX_DEATHS;
  const answers = owedCalls(turn);
  const approved = writtenOff(turn, mayHaveBegun).flatMap((result, at): ConversationEntry[] =>
    result.output === NOT_BEGUN && (lacksHost || hasFailed) && !jobs?.closed
      ? [{ ...result, output: STILL_OWED }, owedQuestion(turn, answers[at]!, hasFailed)]
      : [result],
  );
  const planned = openCalls(turn)
    .filter(({ question, effect }) => question === undefined && !mayHaveBegun(effect))
    .map(({ id, name, input, effect }): ConversationEntry => ({
      type: "tool-result",
      turn: turn.id,
      call: { id, name, input },
      output: NOT_BEGUN,
      failed: true,
      ms: 0,
      effect,
    }));
  return [...approved, ...planned].filter(({ effect = "" }) => !postponed.has(effect));
}

/**
 * Gives the postponed calls of an ending turn their `results`, and builds the `inputs` with which a
 * later turn runs them. A stop ends only the calls that no person has approved. The calls of a turn
 * that has failed for good wait for the retry of its dead letter.
 */
export function closePostponedCalls(
  { jobs }: ConversationState,
  turn: RunningTurn,
  hasFailed: boolean,
): { results: ConversationEntry[]; inputs: ConversationEntry[] } {
  const calls = postponedCalls(turn);
  const kept = calls.filter(({ isApproved }) => isApproved || turn.ending !== "stopped");
  const resumed = hasFailed || jobs?.closed ? [] : kept;
  const resultOf = ({ call, effect, question }: PostponedCall): ConversationEntry => ({
    type: "tool-result",
    turn: turn.id,
    call,
    output: resumed.some((one) => one.effect === effect) ? STILL_POSTPONED : UNAVAILABLE,
    failed: true,
    ...(question && { question: question.id }),
    ms: 0,
    effect,
  });
  return { results: calls.map(resultOf), inputs: resumptionOfCalls(turn, resumed) };
}

/** Returns a failed turn without the results that {@link closePostponedCalls} has given it. */
export function withCallsReopened(turn: RunningTurn): RunningTurn {
  const steps = turn.steps.filter(
    (one) => one.type !== "tool-result" || one.output !== UNAVAILABLE,
  );
  return { ...turn, steps };
}

/** The entry with which an execution that gives a turn up says which open calls it has begun. It needs none if it has begun them all. */
export function pauseOf(
  turn: RunningTurn,
  effects?: ReadonlySet<string>,
): ConversationEntry | undefined {
  const open = openCalls(turn).map(({ effect }) => effect);
  const begun = open.filter((effect) => effects?.has(effect));
  return begun.length < open.length ? { ...PAUSE.of(begun), effect: pauseEffect(turn) } : undefined;
}

function owedQuestion(
  turn: RunningTurn,
  { question, by }: AnswerInput,
  hasFailed: boolean,
): QuestionEntry & ConversationEntry {
  const { call, reading, speaker } = question;
  const id = questionId(question.id);
  return {
    type: "question",
    turn: turn.id,
    id,
    call,
    answerer: "staff",
    ...(reading && { reading }),
    ...(speaker && { speaker }),
    owed: {
      since: turn.startedAt,
      ...(by && { by }),
      ...(hasFailed && { failures: (question.owed?.failures ?? 0) + 1 }),
    },
    effect: `question.${id}`,
  };
}
