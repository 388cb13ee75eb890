import type { ErrorCode, Rating, WaitReason } from "@plexus/core";
import type { ConversationMetadata } from "../log/protocol/detail-inputs.ts";
import { detailsOf } from "../log/details.ts";
import { readState } from "../log/state.ts";
import type { Source } from "./source.ts";

/** The current feedback on the answer of a turn. */
export interface Feedback {
  readonly turn: string;
  readonly rating: Rating;
  readonly comment?: string;
}

/** The current title, metadata and feedback of a conversation. */
export interface ConversationDetails {
  /** The conversation's title. Absent if the conversation has no message. */
  readonly title?: string;
  /** The application's own data, as stored by `setMetadata`. Empty if none is set. */
  readonly metadata: ConversationMetadata;
  readonly feedback: readonly Feedback[];
  /** Present while a turn waits for its next attempt. `waitsFor` is absent if the turn's own failure is retried. */
  readonly postponed?: {
    readonly waitsFor?: WaitReason;
    readonly code: ErrorCode;
    /** The time of the next attempt, in ms since the epoch. */
    readonly until: number;
  };
}

export async function readDetails({ store, thread }: Source): Promise<ConversationDetails> {
  const state = readState(await store.read(thread));
  const { metadata = "{}", feedback = [] } = detailsOf(state);
  const { waitsFor, code, until } = state.turn?.postponed ?? {};
  return {
    ...(code && until && { postponed: { ...(waitsFor && { waitsFor }), code, until } }),
    ...(state.title !== undefined && { title: state.title }),
    metadata: JSON.parse(metadata) as ConversationMetadata,
    feedback: [...feedback].flatMap(([turn, { rating, comment }]) =>
      rating ? [{ turn, rating, ...(comment && { comment }) }] : [],
    ),
  };
}
