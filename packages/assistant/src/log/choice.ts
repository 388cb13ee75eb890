import type { ConversationEntry, SharedBudget } from "@plexus/core";
import { stepNote } from "./notes.ts";

/** The name of the effect that holds a turn's {@link Choice}. */
export const CHOICE_EFFECT = "choice";

/** The values that the functions in an assistant's `model`, `tools` and `budget` have returned for one turn. */
export interface Choice {
  /** Present if the model was given by its name. A model object cannot be stored. */
  readonly model?: string;
  readonly tools?: readonly string[];
  /** The assistants among the tools. A deletion of the conversation has to reach them. */
  readonly colleagues?: readonly string[];
  readonly budget?: readonly (Omit<SharedBudget, "name" | "per"> & {
    readonly per: "turn" | "conversation" | "day" | "month";
  })[];
}

export const CHOICE = stepNote<Choice>(/^choice$/);

/** The names of the assistants that a turn's `tools` function returned, if this entry records that function's result. */
export function colleaguesIn(entry: ConversationEntry): readonly string[] {
  return CHOICE.in(entry)?.colleagues ?? [];
}
