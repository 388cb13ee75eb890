import {
  conversationAt,
  conversationThread,
  sleep,
  toMeshError,
  withinRequest,
  type SettledQuestion,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Source } from "../client/source.ts";
import { isEnding, lateResults, outcomeOf } from "../log/deferred.ts";
import { shownQuestion } from "../log/protocol/frames.ts";
import { contextOfTurn } from "../log/message-context.ts";
import { firstPart, requestOf, type RunningTurn } from "../log/running-turn.ts";
import { nextSpeaker, type TurnContext, type TurnOutcome } from "../turn/context/context.ts";
import { mayPostpone } from "../turn/postponement.ts";
import { FREE, endOf, plus } from "../turn/turn-end.ts";
import { lacksRight } from "./rights-check.ts";
import { awaitCancellation } from "./waiting.ts";

const RETRY_MS = 5_000;

/**
 * Reports a turn that follows an approval to the calling assistant, which is no longer waiting for it. The turn ends only once the report
 * is stored, so a host that resumes the turn reports again, and the turn's id deduplicates the reports.
 */
export async function report(
  mesh: Mesh,
  context: TurnContext,
  outcome: TurnOutcome,
): Promise<TurnOutcome> {
  const { home: assistant, state, turn, effects, thread } = context;
  const first = firstPart(turn);
  const { caller } = state;
  const isLate = first.inputs.some(({ type }) => type === "answer" || type === "report");
  const isLeft = "error" in outcome && effects.isOver && !isEnding(turn);
  const isRetried = "error" in outcome && mayPostpone(turn, outcome.error);
  const movesOn = isLeft || isRetried || nextSpeaker(turn, outcome) !== undefined;
  // A background job needs no report to its caller, because the job's host already follows this conversation's events.
  if (caller?.jobDepth !== undefined) return outcome;
  if (caller === undefined || !isLate || movesOn || state.turn !== turn) return outcome;
  const parent = conversationThread({ ...conversationAt(thread), id: caller.conversation });
  const source = new Source(mesh, caller.chain.at(-1)!, parent);
  const end = endOf(state, turn, outcome, null).find((one) => one.type === "turn-end")!;
  // Without an answer of the model, the parent still has to know what was done.
  const text = end.status === "completed" ? end.text : lateResults(first).join("\n");
  const waiting = end.questions.map(({ call }) => call);
  const cost = plus(FREE, end);
  const input = {
    assistant,
    text,
    waiting,
    cost,
    asked: end.questions,
    settled: settledBy(first),
    ...contextOfTurn(turn),
  };
  // The parent's turn, too, spends from the budgets of the request that has led to the question.
  const submit = (signal?: AbortSignal) =>
    withinRequest(requestOf(turn)?.budgets ?? [], () =>
      source.sendCommand("report", input, { id: turn.id, signal }),
    );
  const { signal } = effects;
  while (!turn.ending) {
    try {
      await effects.resumable(() => submit(signal));
      return outcome;
    } catch (error) {
      if (effects.isOver && !turn.ending) return { ...outcome, error: toMeshError(error) };
      const fields = { err: error, assistant, conversation: thread };
      if (lacksRight(error)) {
        // Do not retry a missing permission: waiting for it would block this conversation, and every later call from the parent.
        const problem = `assistant ${source.assistant} is not told the outcome of an approval in ${assistant}`;
        mesh.log.error(fields, `${problem}: ${toMeshError(error).message}`);
        return outcome;
      }
      mesh.log.warn(fields, `assistant ${source.assistant} has not taken a report; trying again`);
      await effects.resumable(() => sleep(RETRY_MS, signal)).catch(() => undefined);
    }
  }
  await awaitCancellation(submit());
  return outcome;
}

/** The questions whose answers have led to a turn, here or in an assistant that has reported. */
function settledBy(turn: RunningTurn): SettledQuestion[] {
  return turn.inputs.flatMap((input) => {
    if (input.type === "report") return input.settled;
    if (input.type !== "answer") return [];
    const { question, ...answer } = input;
    return [{ answer, call: shownQuestion(question).call, ...outcomeOf(input, turn) }];
  });
}
