import type {
  ConversationEntry,
  QuestionEntry,
  ReplyEntry,
  TurnCost,
  TurnEndEntry,
} from "@plexus/core";
import type { Answer } from "@plexus/llm";
import type { Draft } from "../log/protocol/commands.ts";
import { outcomeNotice } from "../log/deferred.ts";
import { definitionOfTurn } from "../log/definition.ts";
import { partsOfDraft } from "../log/protocol/draft-pieces.ts";
import { shownQuestion } from "../log/protocol/frames.ts";
import { firstPart, idsOf, type RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import { OUTPUT, OUTPUT_EFFECT, draftEffect, recordOf } from "../log/transcript.ts";
import { limitNotice } from "../log/wake-ups.ts";
import type { TurnOutcome } from "./context/context.ts";

/** The cost of an entry that needed no model call. */
export const FREE = { inputTokens: 0, outputTokens: 0, costUsd: 0 };

/** The tokens and dollars of a model's answer. */
export function costOf({
  usage,
  costUsd,
  unpriced,
}: Pick<Answer, "usage" | "costUsd" | "unpriced">): TurnCost {
  const { inputTokens, outputTokens } = usage;
  return { inputTokens, outputTokens, costUsd, ...(unpriced && { unpriced }) };
}

/**
 * Builds the entries that end a turn.
 * @param draft the model's unfinished reply, which a stopped turn keeps
 */
export function endOf(
  state: ConversationState,
  turn: RunningTurn,
  outcome: TurnOutcome,
  draft: Draft | null,
): ConversationEntry[] {
  const error = "error" in outcome ? outcome.error : undefined;
  const status = error === undefined ? "completed" : (turn.ending ?? "failed");
  const spoken = turn.speaker === undefined ? {} : { speaker: turn.speaker };
  const parts = [...turn.earlier, turn];
  const reply = (text: string, finishReason: string): ReplyEntry => {
    const empty = { toolCalls: [], model: "", ms: 0, ...FREE };
    return { type: "reply", turn: turn.id, text, finishReason, ...spoken, ...empty };
  };
  const notice = status === "failed" ? outcomeNotice(firstPart(turn)) : undefined;
  const stopped = error && turn.ending ? draft : null;
  const kept = stopped && partsOfDraft(stopped.text, stopped.fragments);
  const closing: ConversationEntry[] = [
    ...(stopped && (kept ?? stopped.text)
      ? [{ ...reply(stopped.text, "stopped"), ...(kept && { parts: kept }) }]
      : []),
    ...(notice ? [{ ...reply(notice.text, "notice"), effect: notice.effect }] : []),
  ];
  const steps = [...parts.flatMap((one) => one.steps), ...closing];
  const asked = steps.filter((one) => one.type === "reply").findLast(({ model }) => model !== "");
  const last = steps.findLast((one) => one.type === "reply");
  const output = status === "completed" ? recordOf(turn, OUTPUT_EFFECT) : undefined;
  const { summary } = outcome;
  const end: TurnEndEntry = {
    type: "turn-end",
    turn: turn.id,
    inputs: idsOf([...firstPart(turn).inputs, ...parts.flatMap(({ steered }) => steered)]),
    ...spoken,
    status,
    text: last?.text ?? "",
    ...(output && { output: OUTPUT.in(output) }),
    ...(last?.finishReason === "blocked" && { blocked: true }),
    ...(asked?.leftOut && { leftOut: asked.leftOut }),
    questions: state.questions.filter((one) => one.turn === turn.id).map(listed),
    ...(status === "failed" && { error: error!.toJSON() }),
    ...definitionOfTurn(turn),
    ...parts.map(costOfPart).reduce(plus),
    ms: Math.max(0, Date.now() - turn.startedAt),
    ...(summary && {
      summary: { text: summary.text, decisions: summary.decisions, covers: summary.covers },
    }),
  };
  const limit = limitNotice(turn);
  if (limit) closing.push({ ...reply(limit.text, "notice"), effect: limit.effect });
  return [...closing, end];
}

function listed(question: QuestionEntry): QuestionEntry {
  const { type, turn, id, call, answerer, speaker, from, outputSchema, reason } =
    shownQuestion(question);
  const optional = { ...(speaker && { speaker }), ...(from && { from }) };
  return {
    type,
    turn,
    id,
    call,
    answerer,
    ...optional,
    ...(reason && { reason }),
    ...(outputSchema && { outputSchema }),
  };
}

/** The cost of one part of a turn, including the cost of the assistants that it asked or that reported to it. */
function costOfPart({ inputs, steps }: RunningTurn): TurnCost {
  // A reply that passed `after` checks is stored twice, as a hidden draft and as the reply. Count its cost only once.
  const drafts = new Set(
    steps.flatMap((one) => (one.type === "reply" && one.effect ? draftEffect(one.effect) : [])),
  );
  return [...inputs, ...steps.filter(({ effect = "" }) => !drafts.has(effect))]
    .flatMap((one): TurnCost[] => {
      if (one.type === "reply") return [one];
      return "cost" in one && one.cost ? [one.cost] : [];
    })
    .reduce(plus, FREE);
}

/** Adds two costs. */
export function plus(sum: TurnCost, cost: TurnCost): TurnCost {
  return {
    inputTokens: sum.inputTokens + cost.inputTokens,
    outputTokens: sum.outputTokens + cost.outputTokens,
    costUsd: sum.costUsd + cost.costUsd,
    ...((sum.unpriced ?? cost.unpriced) && { unpriced: true }),
  };
}
