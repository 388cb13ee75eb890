import type { ConversationEntry, QuestionEntry } from "@plexus/core";
import { NOT_BEGUN, STILL_OWED, owedCalls, writtenOff, type AnswerInput } from "../log/deferred.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import { callEffect, recordOf } from "../log/transcript.ts";
import { questionId } from "../turn/call-key.ts";
import type { TurnOutcome } from "../turn/context.ts";
import { isContextMismatch } from "../turn/turn-values.ts";

/**
 * The entries for the calls that a turn leaves without a result. A call that has certainly not begun says so. If it was approved and only
 * lacks a host that can run it, it stays owed: as a question that the conversation's owner approves again for a new host.
 * @param hasBegun whether the turn's present execution may have begun an effect
 */
export function closeOpenCalls(
  turn: RunningTurn,
  outcome: TurnOutcome,
  hasBegun: (effect: string) => boolean,
): ConversationEntry[] {
  const mayHaveBegun = (effect: string) => turn.resumed === true || hasBegun(effect);
  const isUnhosted = turn.speaker !== undefined && turn.attempt === undefined;
  const lacksHost = isUnhosted || ("error" in outcome && isContextMismatch(outcome.error));
  const answers = owedCalls(turn);
  const approved = writtenOff(turn, mayHaveBegun).flatMap((result, at): ConversationEntry[] =>
    result.output === NOT_BEGUN && lacksHost && turn.ending !== "stopped"
      ? [{ ...result, output: STILL_OWED }, owedQuestion(turn, answers[at]!)]
      : [result],
  );
  const planned = turn.steps.flatMap((step) =>
    (step.type === "reply" ? step.toolCalls : []).flatMap(
      ({ id, name, input }, index): ConversationEntry[] => {
        const effect = callEffect(step.effect ?? "", index);
        if (recordOf(turn, effect) || mayHaveBegun(effect)) return [];
        const call = { id, name, input };
        return [
          {
            type: "tool-result",
            turn: turn.id,
            call,
            output: NOT_BEGUN,
            failed: true,
            ms: 0,
            effect,
          },
        ];
      },
    ),
  );
  return [...approved, ...planned];
}

function owedQuestion(
  turn: RunningTurn,
  { question, by }: AnswerInput,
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
    owed: { since: turn.startedAt, ...(by && { by }) },
    effect: `question.${id}`,
  };
}
