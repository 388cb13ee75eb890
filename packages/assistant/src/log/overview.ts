import { detailsOf, type Details } from "./details.ts";
import type { ConversationState } from "./state.ts";

/** The facts that staff's lists show and filter by. Each write stores them beside its entries, so a list reads no conversation. */
export interface Overview extends Pick<Details, "outcomes" | "metadata"> {
  readonly title: string;
  readonly questions: number;
  readonly up: number;
  readonly down: number;
  readonly postponed?: true;
}

/** Builds the overview of a conversation. Returns undefined if the conversation does not exist. */
export function overviewOf(state: ConversationState): Overview | undefined {
  const { title, questions } = state;
  if (title === undefined) return undefined;
  const { outcomes, metadata, feedback } = detailsOf(state);
  const ratings = { up: 0, down: 0 };
  for (const { rating } of feedback?.values() ?? []) if (rating) ratings[rating]++;
  return {
    title,
    questions: questions.length,
    outcomes,
    ...ratings,
    ...(state.turn?.postponed && { postponed: true }),
    ...(metadata && { metadata }),
  };
}
