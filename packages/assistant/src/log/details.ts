import { fromWireError, reasonAfter, type WaitingReason } from "@plexus/core";
import type { ConversationEntry, Rating, TurnEndEntry, TurnStatus } from "@plexus/core";

/** How a turn has ended. A `blocked` turn is a completed one whose message or answer a check has blocked. */
export type TurnEnding = TurnStatus | "blocked";

/** The current feedback on one turn. */
export interface RatedTurn {
  readonly rating: Rating | null;
  readonly comment?: string;
  /** How many entries have rated the turn. */
  readonly changes: number;
  /** The position of the latest entry that rated the turn. */
  readonly position: number;
}

/** The part of a conversation's state that lists show and that no model reads. */
export interface Details {
  /** The position of the deletion after which these details were collected, or 0. An old snapshot may keep them past a later one. */
  readonly since: number;
  readonly outcomes: Partial<Record<TurnEnding, number>>;
  /** The code of the error with which the last turn has ended, if it has failed. */
  failedWith?: string;
  /** The reason for which other work would wait after that error. */
  failedFor?: WaitingReason;
  /** True once a person or a model has given the title. */
  isTitled?: true;
  /** The log position of the entry that set the current title. */
  titledAt?: number;
  /** The id of the command that may deliver a model's title. The id is kept, so that the model is not called a second time. */
  titleCommand?: string;
  /** The number of times that the title was changed since the last turn ended. */
  renames?: number;
  /** The application's metadata, as JSON. */
  metadata?: string;
  /** The current feedback, by turn id. */
  feedback?: Map<string, RatedTurn>;
}

/** The fields of a conversation's state that the details depend on. */
export interface DetailedState {
  title?: string;
  details?: Details;
  readonly deletedAt?: number;
}

type DetailsNote = Extract<ConversationEntry, { type: "note"; command: string }>;

/** Builds the note that sets a conversation's metadata, or records that a model was asked for its title. */
export function detailsNote(fields: Omit<DetailsNote, "type" | "value">): DetailsNote {
  return { type: "note", value: null, ...fields };
}

/** The details that were collected since the last deletion. */
export function detailsOf({ details, deletedAt = 0 }: DetailedState): Details {
  return details?.since === deletedAt ? details : { since: deletedAt, outcomes: {} };
}

export function endingOf({ status, blocked }: TurnEndEntry): TurnEnding {
  return status === "completed" && blocked ? "blocked" : status;
}

/** Applies an entry to the title and the details. Returns the id of the entry's command if the entry sets a title, metadata or feedback. */
export function applyDetails(
  state: DetailedState,
  entry: ConversationEntry,
  position: number,
): string | undefined {
  const current = () => (state.details = detailsOf(state));
  if (entry.type === "turn-end") {
    const [details, ending] = [current(), endingOf(entry)];
    details.outcomes[ending] = (details.outcomes[ending] ?? 0) + 1;
    delete details.renames;
    delete details.failedWith;
    delete details.failedFor;
    if (entry.error) {
      details.failedWith = entry.error.code;
      details.failedFor = reasonAfter(fromWireError(entry.error));
    }
  } else if (entry.type === "title") {
    const details = current();
    state.title = entry.title;
    details.isTitled = true;
    details.titledAt = position;
    details.renames = (details.renames ?? 0) + 1;
    return entry.command;
  } else if (entry.type === "feedback") {
    const { turn, rating, comment } = entry;
    const feedback = (current().feedback ??= new Map<string, RatedTurn>());
    const changes = (feedback.get(turn)?.changes ?? 0) + 1;
    feedback.set(turn, { rating, ...(comment && { comment }), changes, position });
    return entry.command;
  } else if (entry.type === "note" && "command" in entry) {
    if (entry.asksTitle) current().titleCommand = entry.command;
    if (entry.metadata === undefined) return undefined;
    current().metadata = entry.metadata;
    return entry.command;
  }
  return undefined;
}
