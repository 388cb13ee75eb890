import {
  conversationAt,
  isHandoffLock,
  type ThreadClassifier,
  type ThreadIndexing,
  type Wait,
  waitAfter,
} from "@plexus/core";
import { detailsOf, type Details } from "./details.ts";
import { readState, type ConversationState } from "./state.ts";

/** The facts that staff's lists show and filter by. Each write stores them beside its entries, so a list reads no conversation. */
export interface Overview extends Pick<Details, "outcomes" | "metadata"> {
  readonly title: string;
  readonly questions: number;
  readonly up: number;
  readonly down: number;
  readonly postponed?: true;
  /** Why the last turn is postponed or has failed. The mesh's list of waiting work reads this and `postponed`. */
  readonly failure?: Wait | undefined;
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
    failure: failureOf(state),
    ...(metadata && { metadata }),
  };
}

function failureOf(state: ConversationState): Wait | undefined {
  const { postponed } = state.turn ?? {};
  if (postponed?.until) {
    const { code, reason = postponed.waitsFor, refusals } = postponed;
    return waitAfter({ code, reason, ...refusals });
  }
  const { failedWith: code, failedFor: reason } = detailsOf(state);
  return state.turn || code === undefined ? undefined : waitAfter({ code, reason });
}

/** The filters that the index for lists knows. Their positions are stored, so the order must not change. */
// oxfmt-ignore
const FILTERS = ["completed", "failed", "stopped", "replaced", "blocked", "up", "down", "any", "none"] as const;

/** Returns the index's bits for these values of the filters `outcome` and `feedback`. */
export function flagsOf(filters: readonly (string | undefined)[]): number {
  return FILTERS.reduce((flags, one, bit) => flags | (Number(filters.includes(one)) << bit), 0);
}

/** Whether a conversation matches each value of the filter `feedback`. */
export function ratingFilters({ up, down }: Pick<Overview, "up" | "down">) {
  return { up: up > 0, down: down > 0, any: up + down > 0, none: up + down === 0 };
}

/** Files a conversation under its tenant and its filters. Without a readable overview, it may match every filter. */
const classify: ThreadClassifier = (thread, state, stored) => {
  if (state === "canceled" || isHandoffLock(thread)) return undefined;
  const overview = stored ? (JSON.parse(stored) as Overview) : undefined;
  const holds = overview && { ...overview.outcomes, ...ratingFilters(overview) };
  const flags = flagsOf(FILTERS.filter((one) => !holds || holds[one]));
  return { group: conversationAt(thread).tenant, flags };
};

export const indexing: ThreadIndexing = {
  classify,
  usualFlags: flagsOf(["completed", "none"]),
  overview: (stored) => JSON.stringify(overviewOf(readState(stored))),
};
