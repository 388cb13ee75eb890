import type { ConversationEntry, ReplyEntry, TurnCost, TurnEndEntry } from "@plexus/core";
import type { Answer } from "@plexus/llm";
import type { ConversationState, RunningTurn } from "../log/state.ts";
import type { TurnOutcome } from "./context.ts";

const FREE = { inputTokens: 0, outputTokens: 0, costUsd: 0 };

/** What a model's answer has cost. */
export function costOf({
  usage,
  costUsd,
  unpriced,
}: Pick<Answer, "usage" | "costUsd" | "unpriced">): TurnCost {
  const { inputTokens, outputTokens } = usage;
  return { inputTokens, outputTokens, costUsd, ...(unpriced && { unpriced }) };
}

/**
 * The entries that end a turn.
 * @param draft what the model had written of a reply that it has not finished; a stopped turn keeps it
 */
export function endOf(
  state: ConversationState,
  turn: RunningTurn,
  outcome: TurnOutcome,
  draft: string | undefined,
): ConversationEntry[] {
  const error = "error" in outcome ? outcome.error : undefined;
  const status = error === undefined ? "completed" : (turn.ending ?? "failed");
  const cut: ReplyEntry[] =
    draft && error && turn.ending
      ? [
          {
            type: "reply",
            turn: turn.id,
            text: draft,
            toolCalls: [],
            model: "",
            finishReason: "stopped",
            ms: 0,
            ...FREE,
          },
        ]
      : [];
  const steps: ConversationEntry[] = [...turn.steps, ...cut];
  const { summary } = outcome;
  const end: TurnEndEntry = {
    type: "turn-end",
    turn: turn.id,
    inputs: [...turn.inputs, ...turn.steered].map(({ id }) => id),
    status,
    text: steps.findLast((one) => one.type === "reply")?.text ?? "",
    questions: state.questions
      .filter((one) => one.turn === turn.id)
      .map(({ type, id, call, answerer }) => ({ type, turn: turn.id, id, call, answerer })),
    ...(status === "failed" && { error: error!.toJSON() }),
    ...steps.reduce<TurnCost>(addCost, FREE),
    ms: Math.max(0, Date.now() - turn.startedAt),
    ...(summary && {
      summary: { text: summary.text, decisions: summary.decisions, covers: summary.covers },
    }),
  };
  return [...cut, end];
}

function addCost(sum: TurnCost, step: ConversationEntry): TurnCost {
  const cost = step.type === "reply" ? step : step.type === "note" ? step.cost : undefined;
  if (cost === undefined) return sum;
  return {
    inputTokens: sum.inputTokens + cost.inputTokens,
    outputTokens: sum.outputTokens + cost.outputTokens,
    costUsd: sum.costUsd + cost.costUsd,
    ...((sum.unpriced ?? cost.unpriced) && { unpriced: true }),
  };
}
