import { conversationAt, conversationThread, sleep, toMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Source } from "../client/source.ts";
import { lateResults } from "../log/transcript.ts";
import type { TurnContext, TurnOutcome } from "../turn/context.ts";
import { endOf } from "../turn/turn-end.ts";
import { callOff } from "./waiting.ts";

const RETRY_MS = 5_000;

/**
 * Tells the assistant that has asked in this conversation of a turn for which it does not wait: one that follows from an approval. The
 * turn ends only when that is stored, so whoever continues the turn reports again, and the turn's id makes that one report.
 */
export async function report(
  mesh: Mesh,
  assistant: string,
  context: TurnContext,
  outcome: TurnOutcome,
): Promise<TurnOutcome> {
  const { state, turn, effects, thread } = context;
  const { caller } = state;
  const isLate = turn.inputs.some(({ type }) => type === "answer" || type === "report");
  const movesOn = "error" in outcome && effects.isOver && !turn.ending;
  if (caller === undefined || !isLate || movesOn || state.turn !== turn) return outcome;
  const parent = conversationThread({ ...conversationAt(thread), id: caller.conversation });
  const source = new Source(mesh, caller.chain.at(-1)!, parent);
  const end = endOf(state, turn, outcome, undefined).find((one) => one.type === "turn-end")!;
  // Without an answer of the model, the parent still has to know what was done.
  const text = end.status === "completed" ? end.text : lateResults(turn).join("\n");
  const waiting = end.questions.map(({ call }) => call);
  const told = { assistant, text, waiting };
  const { signal } = effects;
  while (!turn.ending) {
    try {
      await effects.resumable(() => source.tell("report", told, { id: turn.id, signal }));
      return outcome;
    } catch (error) {
      if (effects.isOver && !turn.ending) return { ...outcome, error: toMeshError(error) };
      const fields = { err: error, assistant, conversation: thread };
      mesh.log.warn(fields, `assistant ${source.assistant} has not taken a report; trying again`);
      await effects.resumable(() => sleep(RETRY_MS, signal)).catch(() => undefined);
    }
  }
  await callOff(source.tell("report", told, { id: turn.id }));
  return outcome;
}
