import type { ConversationCall, QuestionEntry } from "@plexus/core";
import { owedCalls } from "../../log/deferred.ts";
import { stepNote } from "../../log/notes.ts";
import type { RunningTurn } from "../../log/running-turn.ts";
import { openCalls, outcomeEffect, recordOf } from "../../log/transcript.ts";

/*
 * A tool's outage postpones its turn, and its call stays open. If the turn ends meanwhile, a
 * later turn runs the call as a deferred one, from a question that the owner answers at once.
 */

/** Holds the idempotency key of a call that has postponed its turn. */
export const POSTPONED_KEY = stepNote<string>(/\.postponed$/);
export const postponedEffect = (call: string): string => `${call}.postponed`;

/** Begins the names of the notes that hold what a call has sent. */
export const sendsPrefix = (call: string): string => `sent.${call}.`;

/** The records of what an open call has sent, in earlier turns and in this one. */
export function sendsOfCall(turn: RunningTurn, effect: string) {
  const answers = turn.inputs.filter((input) => input.type === "answer");
  const owed = answers.find(({ id }) => outcomeEffect(id) === effect)?.question.owed;
  const prefix = sendsPrefix(effect);
  const own = turn.steps.flatMap((step) =>
    step.type === "note" && step.effect?.startsWith(prefix)
      ? { name: step.effect.slice(prefix.length), value: step.value }
      : [],
  );
  return [...(owed?.postponed?.sends ?? []), ...own];
}

/** A call that has met an outage, and has no result yet. */
export interface PostponedCall {
  readonly call: ConversationCall;
  readonly effect: string;
  readonly key: string;
  readonly isApproved: boolean;
  readonly question: QuestionEntry | undefined;
}

/** Lists the open calls that have postponed this turn or an earlier one. */
export function postponedCalls(turn: RunningTurn): PostponedCall[] {
  return openCalls(turn).flatMap(({ id, name, input, effect, question: asked }) => {
    const question = owedCalls(turn).find((answer) => answer.id === asked)?.question;
    const key = POSTPONED_KEY.in(recordOf(turn, postponedEffect(effect)));
    const isApproved = question !== undefined;
    const known = question?.owed?.postponed ?? (key && { key, isApproved });
    if (!known) return [];
    return {
      call: { id, name, input },
      effect,
      question,
      key: known.key,
      isApproved: known.isApproved,
    };
  });
}
