import type {
  AnswerEntry,
  ConversationEntry,
  MessageEntry,
  QuestionEntry,
  RegenerateEntry,
  ReportEntry,
} from "@plexus/core";

/** What a turn answers. */
export type Input =
  | MessageEntry
  | RegenerateEntry
  | ReportEntry
  | (AnswerEntry & { readonly question: QuestionEntry });

/** The turn that has begun and not ended. */
export interface RunningTurn {
  readonly id: string;
  readonly startedAt: number;
  readonly inputs: readonly Input[];
  /** The messages that have steered it. */
  readonly steered: MessageEntry[];
  /** What it has recorded, in order. */
  readonly steps: ConversationEntry[];
  /** Set once it is to end early. */
  ending?: "stopped" | "replaced";
  /** Processes that were lost over it since it last recorded something. */
  lost: number;
}
