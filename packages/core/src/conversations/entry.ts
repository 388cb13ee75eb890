import type { WireError } from "../base/errors.ts";
import type { NativeReply } from "../base/native-reply.ts";
import type { Attachment } from "../media/attachment.ts";
import type { TurnDefinition } from "./definition.ts";
import type { RemoteWork } from "./job.ts";
import type { ReplyPart } from "./parts.ts";
import type { TurnRequest } from "./request.ts";
import type { AskingAssistant, NextSpeaker } from "./team.ts";
import type { DataPart, WrittenPart } from "./written-part.ts";

/* The entries of a conversation's log. They are stored as they are, so fields and types may be added, but never changed. */

/**
 * How to handle a message that arrives during a turn. `wait`: the message gets its own turn afterwards. `steer`: the model reads it before
 * its next step. `replace`: the running turn ends, and the message starts the next turn.
 */
export type WhileBusy = "wait" | "steer" | "replace";

/** A call of a tool. Its id is unique in the conversation. */
export interface ConversationCall {
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
}

/** The tokens and the cost of the model calls for a reply or a turn. */
export interface TurnCost {
  readonly inputTokens: number;
  readonly outputTokens: number;
  readonly costUsd: number;
  /** A model has no known price, so `costUsd` is too low. */
  readonly unpriced?: true;
}

/** The budgets and the trace that a turn inherits from the request that caused it. */
interface Requested {
  /** @internal */
  readonly request?: TurnRequest;
}

/** The context values sent with a message, stored as given. They are never returned to customers. */
export interface MessageContext {
  /** Trusted context, set by your server. */
  readonly context?: unknown;
  /** Untrusted context from the user's page. The user can set it to anything that the assistant's schema accepts. */
  readonly pageContext?: unknown;
}

/** A message from the user. */
export interface MessageEntry extends Requested, MessageContext {
  readonly type: "message";
  readonly id: string;
  readonly text: string;
  readonly attachments?: readonly Attachment[];
  /** The parts of a posted or imported message. Absent if it is just its files followed by one text. Each `file` refers to the next attachment. */
  readonly parts?: readonly (
    | DataPart
    | { readonly type: "text"; readonly text: string }
    | { readonly type: "file" }
  )[];
  /** The `metadata` of a posted or imported message. */
  readonly metadata?: unknown;
  readonly whileBusy: WhileBusy;
  /** @internal Set if the message must pass the assistant's guardrail checks before the model reads it. */
  readonly guarded?: true;
  /** @internal */
  readonly caller?: AskingAssistant;
}

/** Names the assistant that produced an entry. */
interface Spoken {
  /** The assistant that the conversation has been handed off to. Absent for the conversation's original assistant. */
  readonly speaker?: string;
}

/** @internal The outcome of a question that was raised by an assistant called as a tool. */
export interface SettledQuestion {
  readonly answer: AnswerEntry;
  readonly call: ConversationCall;
  /** The outcome in words, without the tool's result. */
  readonly outcome: string;
  readonly failed: boolean;
}

/** Another assistant's report on the outcome of a request that had to wait for approval. It starts a turn. */
export interface ReportEntry extends Requested, MessageContext {
  readonly type: "report";
  readonly id: string;
  readonly assistant: string;
  readonly text: string;
  /** Further tool calls of the reporting assistant that now wait for approval. */
  readonly waiting: readonly ConversationCall[];
  /** The cost of the reporting assistant's turn. It is added to the turn that this report starts. */
  readonly cost: TurnCost;
  /** @internal The approval questions for the tool calls that are listed in `waiting`. */
  readonly asked: readonly QuestionEntry[];
  /** @internal */
  readonly settled: readonly SettledQuestion[];
  /** The ids of the finished jobs or reminders that this entry reports. `assistant` is then empty unless an assistant ran the first. */
  readonly jobs?: readonly string[];
  /** @internal The results of the finished background jobs, as the text that the model reads. */
  readonly note?: string;
  /** @internal The files that the finished background jobs have returned. */
  readonly attachments?: readonly Attachment[];
  /** @internal Set if this report only forwards a background job's approval questions or their outcomes. Its turn calls no model. */
  readonly relays?: { readonly job: string; readonly conversation: string; readonly count: number };
}

/** The user's request to generate the last answer again. */
export interface RegenerateEntry extends Requested, MessageContext {
  readonly type: "regenerate";
  readonly id: string;
}

/** The start of an assistant's turn. */
export interface TurnStartEntry extends Spoken {
  readonly type: "turn-start";
  readonly turn: string;
  /** The ids of the inputs that the turn answers: messages, a `regenerate`, a `report`, or an answered question. */
  readonly inputs: readonly string[];
  /** The id of the turn whose last reply this turn replaces. */
  readonly regenerates?: string;
  /** The id of the turn whose answer this turn continues after a user-answered call. A page shows both as one message with this id. */
  readonly continues?: string;
  /** The `metadata` of an imported message. */
  readonly metadata?: unknown;
  /** @internal Set if the model never read the user messages of the turn being regenerated, so this turn takes them as its inputs. */
  readonly retries?: true;
  /** @internal The idempotency keys of this turn's tools are derived from the tool calls, and not from the turn's id. */
  readonly keyedByCall?: true;
}

/** The model has read messages that arrived during its turn. */
export interface SteerEntry {
  readonly type: "steer";
  readonly turn: string;
  readonly inputs: readonly string[];
}

/** Items that were omitted from, or shortened in, the prompt for a reply. They remain stored in the conversation. */
export interface LeftOut {
  readonly what: "message" | "file" | "result" | "summary";
  /** The name or media type of a file, or the name of the tool that has returned a result. */
  readonly name?: string;
  /** `size`: the items did not fit the model's context. `refused`: a request with the items failed, and one without them succeeded. */
  readonly why: "size" | "refused";
  /** The model read only the beginning and the end of each item. */
  readonly shortened?: true;
  /** The number of files or tool results that were omitted or shortened. */
  readonly count: number;
}

/** The model's reply in one step: its `text`, and the tool calls that it requests. */
export interface ReplyEntry extends TurnCost, Spoken {
  readonly type: "reply";
  /** @internal The names of the called tools that the user or the page answers. */
  readonly userTools?: readonly string[];
  readonly turn: string;
  readonly text: string;
  readonly toolCalls: readonly ConversationCall[];
  /** All parts of the reply, in the order in which the model produced them. If absent, the reply is `text` followed by `toolCalls`. */
  readonly parts?: readonly ReplyPart[];
  /** @internal Present if the provider has run tools of its own. */
  readonly native?: NativeReply;
  /** @internal The indexes of the calls that cannot begin before an approval rule's recorded decision. */
  readonly gated?: readonly number[];
  readonly model: string;
  /**
   * Why the reply ended. `length`: the text was cut off at the model's limit. `stopped`: the turn was ended mid-reply. `blocked`, `held`:
   * the text comes from a check. `notice`: Plexus reports the outcome of an approval, because the model could not.
   */
  readonly finishReason: string;
  /** The items that were left out of the model's prompt. Absent if the prompt had every item, or a summary of it. */
  readonly leftOut?: readonly LeftOut[];
  readonly ms: number;
}

/** The result of a tool call. If the call needed approval, the result comes in a later turn. */
export interface ToolResultEntry {
  readonly type: "tool-result";
  readonly turn: string;
  readonly call: ConversationCall;
  readonly output: unknown;
  /** The tool has failed or was not run, and `output` says why. */
  readonly failed?: true;
  /** @internal True if the failed call has certainly not reached its tool. */
  readonly notRun?: boolean;
  /** The id of the question that the call waited for. */
  readonly question?: string;
  /** The decision about an imported call that needed approval, or with `isAutomatic` that of `toolApproval`. */
  readonly approval?: {
    readonly id: string;
    readonly approved: boolean;
    readonly reason?: string;
    readonly isAutomatic?: true;
  };
  readonly ms: number;
  /** The parts that the tool has added to the answer with its `writer`. */
  readonly written?: readonly WrittenPart[];
  /** The cost of the other assistant's turn, if the tool called an assistant. */
  readonly cost?: TurnCost;
  /** The ids of the background jobs whose outcomes this tool call has reported to the model. `cost` is then the cost of those jobs. */
  readonly jobs?: readonly string[];
  /** @internal The questions that the called assistant left open. */
  readonly asked?: readonly QuestionEntry[];
  /** @internal */
  readonly passesTo?: NextSpeaker;
  /** @internal The tool's original output, if `toModelOutput` changed it for the model. Clients receive this value as `output`. */
  readonly fullOutput?: unknown;
  /** @internal Customers get `output` whatever the assistant's `show` says: the tool has asked for that, or the user has given it. */
  readonly isShown?: true;
  /** @internal The message of the `UserFacingError` that the tool has thrown. Customers read it in place of `output`. */
  readonly userText?: string;
  /** @internal The code of the tool's error, if Plexus has worded that error for operators. */
  readonly diagnostic?: string;
  /** @internal The errors that the tool has returned, each with its path in `output`. Customers get them filtered like exceptions. */
  readonly errors?: readonly (Pick<ToolResultEntry, "output" | "userText" | "diagnostic"> & {
    readonly path: readonly string[];
  })[];
}

/** The user message or model reply that a guardrail check withholds until a person approves it. */
export type HeldText =
  | { readonly message: Pick<MessageEntry, "text" | "attachments"> }
  | { readonly reply: ReplyEntry };

/**
 * A tool call or a check waits for a person's approval, while the conversation continues. For a check, `call` is named `check` and has the
 * question's id.
 */
export interface QuestionEntry extends Spoken {
  readonly type: "question";
  readonly turn: string;
  readonly id: string;
  readonly call: ConversationCall;
  /** Staff can always answer the question in the inbox. With `user`, the conversation's user may answer too. */
  readonly answerer: "staff" | "user";
  /** Why `toolApproval` asks the user. */
  readonly reason?: string;
  /** Present if the call waits for a value from the user or the browser, and not for an approval: the JSON Schema of that value. */
  readonly outputSchema?: Readonly<Record<string, unknown>>;
  /** The assistant that made the call, if that assistant was itself called as a tool. The inbox lists the question under this name. */
  readonly from?: string;
  /** @internal The assistant to which the answer is forwarded: the one that asked (`from`), or an assistant between the two. */
  readonly through?: string;
  /** @internal Set if a background job raised the question: the id of the job's conversation with the assistant `through`. */
  readonly inJob?: string;
  /** @internal The text that a guardrail check withholds. Clients receive neither this text nor the call's input. */
  readonly held?: HeldText;
  /** @internal Digests of the tool's schema and of the parsed input, taken when the question was asked. */
  readonly reading?: { readonly schema: string; readonly value: string };
  /** @internal Set if the call was approved and could not begin. The owner repeats the approval for a host that starts after `since`,
   * and after a pause if an error has prevented the call `failures` times. */
  readonly owed?: {
    readonly since: number;
    readonly by?: string;
    readonly failures?: number;
    /** Set if an outage has postponed the call, which keeps its idempotency key and its sends. */
    readonly postponed?: {
      readonly key: string;
      readonly isApproved: boolean;
      readonly sends?: readonly { readonly name: string; readonly value: unknown }[];
    };
  };
}

/** The answer to a question. It starts a turn, which runs the tool call if it was approved. */
export interface AnswerEntry extends Requested {
  readonly type: "answer";
  /** The id of the question that this entry answers. */
  readonly id: string;
  readonly approved: boolean;
  readonly reason?: string;
  readonly by?: string;
  /** The value for a question with an `outputSchema`, as it was given. `approved` is then true. */
  readonly output?: unknown;
  /** Set instead of `output`: why the user or the browser could not provide a value. */
  readonly error?: string;
  /** @internal Set if a user message follows this answer. The answer's turn then records the tool's result and calls no model. */
  readonly quiet?: true;
  /** Set if no person decided, because the question expired or was withdrawn. */
  readonly ended?: "expired" | "withdrawn";
  /** @internal Set if the user wrote `reason`, which must then pass the guardrail checks before the model reads it. */
  readonly guarded?: true;
  /** @internal Readers get this in place of `guarded`. A customer may read such a `reason`. */
  readonly isUsersReason?: true;
  /** @internal The program that forwarded the answer to the inbox. */
  readonly via?: string;
  /** @internal The id of the command that added this entry. */
  readonly command: string;
}

/** How a turn ended. A `stopped` or `replaced` turn keeps the replies and tool results that it had produced. */
export type TurnStatus = "completed" | "stopped" | "replaced" | "failed";

/** The assistant has finished a turn. */
export interface TurnEndEntry extends TurnCost, Spoken {
  readonly type: "turn-end";
  readonly turn: string;
  /** The ids of all inputs that the turn answered, including the messages that steered it. */
  readonly inputs: readonly string[];
  readonly status: TurnStatus;
  /** The text of the turn's last reply. */
  readonly text: string;
  /** The structured answer, per the assistant's `output` schema. Absent if the turn was stopped or a check withheld the answer. */
  readonly output?: unknown;
  /** A check blocked the message or the answer, and `text` is the check's response. */
  readonly blocked?: true;
  /** The items that were left out of the model's last prompt. */
  readonly leftOut?: readonly LeftOut[];
  /** The questions that the turn asked and that are still open. */
  readonly questions: readonly QuestionEntry[];
  readonly error?: WireError;
  /** The definition with which the turn began. Absent for imported turns and those of earlier releases. Customers do not get it. */
  readonly definition?: TurnDefinition;
  readonly ms: number;
  /** @internal A summary that replaces the first `covers` messages in the model's prompt. */
  readonly summary?: {
    readonly text: string;
    readonly decisions: readonly string[];
    readonly covers: number;
  };
}

/** Withdraws queued messages because their sender has canceled, for example an assistant that was stopped. */
export interface WithdrawalEntry {
  readonly type: "withdrawal";
  readonly inputs: readonly string[];
}

/**
 * The conversation has gone back to an earlier point, because a message was edited or an earlier answer is regenerated. If `replaces` is a
 * user's message, that message and all later entries are abandoned. If a `regenerate` follows, all entries after the answer are.
 */
export interface RewindEntry {
  readonly type: "rewind";
  /** The id of the message or the `regenerate` that follows. */
  readonly id: string;
  /** The id of the message or the turn that is replaced. */
  readonly replaces: string;
  /** @internal The log entries to abandon: all between position `after` and this entry, except those at the positions in `keeps`. */
  readonly range: { readonly after: number; readonly keeps: readonly number[] };
}

/** All earlier entries of the conversation have been deleted. */
export interface DeletedEntry {
  readonly type: "deleted";
  readonly id: string;
  /** Set if nothing was deleted, but a restore from a backup has invalidated the client's position. The remaining events follow. */
  readonly restored?: true;
  /** For hosts only: the assistants that the conversation may have called. The list outlives the deleted entries that named them. */
  readonly colleagues?: readonly string[];
  /** @internal Identifies the conversations of this conversation's background jobs. It outlives the deleted entries that named them. */
  readonly jobConversations?: {
    readonly seed: string;
    readonly counts: readonly (readonly [assistant: string, count: number])[];
    readonly unfinished?: readonly RemoteWork[];
  };
}

/** A question that has no answer yet, as the snapshots of a conversation list them under `questions`. */
export interface OpenQuestion extends QuestionEntry, Requested, MessageContext {
  readonly askedAt: number;
  readonly position: number;
}
