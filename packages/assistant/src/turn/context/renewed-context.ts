import type { Assistant } from "../../assistant.ts";
import { RENEWED_CONTEXT, RENEWED_EFFECT, contextOfTurn } from "../../log/message-context.ts";
import { requestOf } from "../../log/running-turn.ts";
import type { TurnContext } from "./context.ts";
import { callOption } from "./setting.ts";
import { admitContext } from "./turn-values.ts";

/** Records the result of the option `renewContext`, if the turn has inherited its context from an earlier one. */
export async function renewContext(assistant: Assistant, context: TurnContext): Promise<void> {
  const { renewContext: renew } = assistant;
  const { state, turn, effects } = context;
  const [first] = turn.inputs;
  const isWoken = first?.type === "answer" || (first?.type === "report" && !first.relays);
  if (!renew || turn.earlier.length > 0 || !(isWoken || requestOf(turn)?.resumes)) return;
  await effects.record(RENEWED_EFFECT, async () => {
    const values = contextOfTurn(turn);
    const renewed = await callOption({ ...context, assistant, values }, "renewContext", renew);
    const isAsked = state.caller !== undefined;
    return RENEWED_CONTEXT.of(admitContext(assistant, { ...values, context: renewed }, isAsked));
  });
}
