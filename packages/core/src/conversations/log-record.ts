import type { DetailsNote, FeedbackEntry, TitleEntry } from "./details.ts";
import type {
  AnswerEntry,
  DeletedEntry,
  MessageEntry,
  QuestionEntry,
  RegenerateEntry,
  ReplyEntry,
  ReportEntry,
  RewindEntry,
  SteerEntry,
  ToolResultEntry,
  TurnCost,
  TurnEndEntry,
  TurnStartEntry,
  WithdrawalEntry,
} from "./entry.ts";
import type { JobEntry } from "./job.ts";
import type { HandoffEntry } from "./team.ts";

/* All the kinds of record in a conversation's log. Kinds may be added, but never changed. */

/** The log entries that the clients of a conversation receive. */
export type VisibleEntry =
  | MessageEntry
  | RegenerateEntry
  | TurnStartEntry
  | SteerEntry
  | ReplyEntry
  | ToolResultEntry
  | QuestionEntry
  | AnswerEntry
  | ReportEntry
  | JobEntry
  | HandoffEntry
  | TitleEntry
  | FeedbackEntry
  | TurnEndEntry
  | WithdrawalEntry
  | RewindEntry
  | DeletedEntry;

/** The entries that only hosts read. */
export type HiddenEntry =
  /** The recorded result of an internal step, such as a summary, that is not sent to clients. */
  | {
      readonly type: "note";
      readonly value: unknown;
      readonly cost?: TurnCost;
      /** Set if this entry is bookkeeping for an edit, a fork or an import, and not the recorded result of a step. */
      readonly mark?:
        | "branch"
        | "copying"
        | "copied"
        | "original"
        | "jobs"
        | "postponed"
        | "erasures"
        | "approvals";
    }
  | DetailsNote
  /** A request to stop the running turn. */
  | { readonly type: "stop"; readonly id: string }
  /** Starts a new attempt of a handed-off turn, which fences earlier attempts. `colleagues` are the assistants it may call as tools. */
  | {
      readonly type: "attempt";
      readonly number: number;
      readonly lost: boolean;
      readonly colleagues: readonly string[];
    }
  /** The only entry type of a "seat": the thread that an assistant holds while it runs a turn that another assistant has handed off. */
  | { readonly type: "seat"; readonly is: "taken" | "free" | "lost" }
  /** Another process takes over the turn. `lost` is true if the previous owner did not hand it over cleanly. `excused` takes one loss back. */
  | { readonly type: "takeover"; readonly lost: boolean; readonly excused?: boolean };

/** One record of a conversation. With `effect`, it is the recorded result of the turn's effect of that name. */
export type ConversationEntry = (VisibleEntry | HiddenEntry) & {
  readonly effect?: string;
  /** The options of the assistant's `show` that were true when the entry was stored. Absent: the defaults. */
  readonly show?: readonly string[];
};
