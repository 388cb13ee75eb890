/** The conversation has a new title. */
export interface TitleEntry {
  readonly type: "title";
  readonly title: string;
  /** A model has written the title. */
  readonly generated?: true;
  /** @internal The id of the command that added this entry. */
  readonly command: string;
}

/** A thumbs-up or thumbs-down rating of an answer. */
export type Rating = "up" | "down";

/** The answer of a turn has been rated. This replaces the earlier feedback on that turn. */
export interface FeedbackEntry {
  readonly type: "feedback";
  readonly turn: string;
  /** The rating, or `null` to withdraw earlier feedback. */
  readonly rating: Rating | null;
  readonly comment?: string;
  /** @internal The id of the command that added this entry. */
  readonly command: string;
}

/** A log entry with conversation metadata, for hosts only. */
export interface DetailsNote {
  readonly type: "note";
  readonly value: null;
  /** The application's metadata as JSON. It replaces any earlier metadata. */
  readonly metadata?: string;
  /** Set when a model has been asked to write the conversation's title. The later title entry has the same `command` id. */
  readonly asksTitle?: true;
  readonly mark?: never;
  readonly command: string;
}
