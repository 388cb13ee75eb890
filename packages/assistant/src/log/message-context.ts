import type { MessageContext } from "@plexus/core";
import { stepNote } from "./notes.ts";
import { firstPart, type RunningTurn } from "./running-turn.ts";

/** The context that the option `renewContext` has given a turn, in place of its input's. */
export const RENEWED_CONTEXT = stepNote<MessageContext>(/^context$/);
export const RENEWED_EFFECT = "context";

/** The context fields of an entry or a command. Those that are undefined are left out. */
export function contextIn({ context, pageContext }: MessageContext = {}): MessageContext {
  return {
    ...(context !== undefined && { context }),
    ...(pageContext !== undefined && { pageContext }),
  };
}

/**
 * The context of a turn, which stays the same through steering and hand-offs. A turn that follows an approval, a report or a
 * regeneration has the context of that input. A turn for several messages has that of the newest one.
 */
export function contextOfTurn(turn: RunningTurn): MessageContext {
  const { inputs, steps } = firstPart(turn);
  const renewed = RENEWED_CONTEXT.in(steps.find(({ effect }) => effect === RENEWED_EFFECT));
  if (renewed) return renewed;
  const source = inputs[0]?.type === "message" ? inputs.at(-1) : inputs[0];
  return source?.type === "carried" ? {} : contextIn(source);
}
