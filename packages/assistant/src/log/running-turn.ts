import type {
  AnswerEntry,
  ConversationEntry,
  MessageContext,
  MessageEntry,
  PromptMessage,
  QuestionEntry,
  RegenerateEntry,
  ReportEntry,
  TurnRequest,
  ErrorCode,
  NextAttempt,
} from "@plexus/core";

/** The messages of a turn before its hand-off, as the next speaker's model reads them. */
interface Carried {
  readonly type: "carried";
  readonly id: "";
  readonly messages: readonly PromptMessage[];
}

/** An input that a turn responds to. */
export type Input =
  | MessageEntry
  | RegenerateEntry
  | ReportEntry
  | Carried
  | (AnswerEntry & MessageContext & { readonly question: QuestionEntry });

/** The last failure of a turn that stays open for another attempt. */
export interface Postponement extends Omit<NextAttempt, "delayMs"> {
  readonly code: ErrorCode;
  /** When the turn continues, in ms since the epoch. Absent once it has. */
  readonly until?: number;
  /** Set once the turn has recorded a step after this failure. */
  readonly hasProgressed?: true;
}

/** The turn that has begun and not ended, from its last hand-off on. */
export interface RunningTurn {
  readonly id: string;
  readonly startedAt: number;
  /** The assistant that has taken the turn over in a hand-off. Absent for the conversation's own assistant. */
  readonly speaker?: string;
  /** Set if tool calls get idempotency keys that are independent of the turn's id (see `callKey`). Absent after a hand-off. */
  readonly keyedByCall?: true;
  /** Set if the turn continues an earlier assistant message, as in its `turn-start` entry. Absent after a hand-off. */
  readonly continues?: string;
  /** The previous turn's last step, as a call message and a result message. This turn replaces the placeholder results in it. */
  readonly reopened?: readonly PromptMessage[];
  /** The state of this turn before each of its hand-offs, one element for each earlier assistant. */
  readonly earlier: readonly RunningTurn[];
  /** The fencing token of the host that runs a handed-off turn. Entries from any other attempt are rejected. */
  attempt?: number;
  /** Set once a second execution has taken this part of the turn up. */
  resumed?: true;
  /** The effects of the calls that earlier executions may have begun, and the number of steps at the last takeover. */
  interrupted?: { readonly begun: readonly string[]; readonly steps: number };
  /** The number of steps when the present execution has recorded a pause. */
  pausedAt?: number;
  readonly inputs: Input[];
  /** The user's messages that were injected into the turn while it ran (`whileBusy: "steer"`). */
  readonly steered: MessageEntry[];
  /** The entries that the turn has recorded, in order. */
  readonly steps: ConversationEntry[];
  /** Set once the turn should end early. See `isEnding` for when that takes effect. */
  ending?: "stopped" | "replaced";
  /** The number of processes that were lost while running the turn since it last recorded a step. */
  lost: number;
  postponed?: Postponement;
}

/** Returns the turn's state from before its first hand-off, which holds the inputs that began the turn. */
export function firstPart(turn: RunningTurn): RunningTurn {
  return turn.earlier[0] ?? turn;
}

/** The budgets and the trace of the request that has caused a turn. */
export function requestOf(turn: RunningTurn): TurnRequest | undefined {
  const [first] = firstPart(turn).inputs;
  return first?.type === "carried" ? undefined : first?.request;
}

/** The ids of a turn's inputs. A report also contributes the ids of the questions that it settles. */
export function idsOf(inputs: readonly Input[]): string[] {
  return inputs.flatMap((one) =>
    one.type === "report" ? [one.id, ...one.settled.map(({ answer }) => answer.id)] : [one.id],
  );
}

/** Whether a waiting message steers the running turn. A message with attachments gets a turn of its own. */
export function steers(input: Input): input is MessageEntry {
  return input.type === "message" && input.whileBusy === "steer" && input.attachments === undefined;
}
