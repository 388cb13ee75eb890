import type {
  ConversationEntry,
  MeshError,
  NextSpeaker,
  PromptMessage,
  SharedBudget,
  Summary,
  ThreadKeeper,
  ToolResultEntry,
  TurnCost,
  TurnEndEntry,
  WorkExecution,
} from "@plexus/core";
import type { DraftWriter } from "../../log/protocol/draft-pieces.ts";
import type { Progress } from "../../log/protocol/frames.ts";
import type { CheckRequest, Judgement } from "../../log/protocol/commands.ts";
import type { RunningTurn } from "../../log/running-turn.ts";
import type { ConversationState } from "../../log/state.ts";
import type { Note } from "../../log/notes.ts";

/** Executes and records the effects of a turn. */
export interface TurnEffects extends WorkExecution {
  /** Stores that the open calls are still being prepared. Until the next reply, each call then stores its own start. */
  holdCalls(): Promise<void>;
  /** Runs a tool within the effect `name`, as soon as the log shows that it may have begun. */
  beginCall<T>(name: string, run: () => Promise<T>): Promise<T>;
  /** Fires when the turn is stopped, or cannot be finished by this process. */
  readonly signal: AbortSignal;
  /** True once no further effect may start. An exception from then on does not count as a failure of the turn. */
  readonly isOver: boolean;
  /**
   * Executes `run` and records its entry. If the turn already has an entry under this name, returns that entry instead.
   * @param run gets an idempotency key that is the same in every process
   */
  record<E extends ConversationEntry>(
    name: string,
    run: (key: string) => E | Promise<E>,
  ): Promise<E>;
  /** Adds model calls that no other entry counts to the turn's cost, also after a stop. */
  charge(cost: TurnCost): Promise<void>;
  /** Queues a hidden log entry for the same write as the turn's next entry, replacing any hidden entry that is still queued. */
  attach(name: string, note: Note<unknown>): void;
  /** Fires `signal`, and starts no further effect. */
  abort(reason: Error): void;
  /** Runs a wait that another process could resume. During a drain, `signal` aborts once only such waits remain. */
  resumable<T>(wait: () => Promise<T>): Promise<T>;
}

/** A speaker's access to the checks of the conversation's own assistant. */
export interface HomeChecks {
  readonly stages: readonly CheckRequest["stage"][];
  judge(check: CheckRequest, signal: AbortSignal): Promise<Judgement>;
}

/** The context in which a turn executes. The state is live: it reflects each entry as soon as the entry is appended. */
export interface TurnContext {
  /** The conversation's own assistant. After a hand-off, another one executes the turn. */
  readonly home: string;
  readonly thread: string;
  /** Present if the conversation is forgettable, or works for one that is: the id by which `plexus forget` finds its person. */
  readonly about?: string | undefined;
  /** After a hand-off, the budgets of the conversation's own assistant, which the turn is charged to as well. */
  readonly budgets?: readonly SharedBudget[];
  /** After a hand-off, the checks of the conversation's own assistant, which its owner runs. */
  readonly homeChecks?: HomeChecks | undefined;
  /** True if the turn's first input has waited since before this process took the conversation. */
  readonly inheritsInput?: boolean;
  /** Extra fields for the result entry of each tool call, by the call's key. */
  readonly remarks: Map<
    string,
    Pick<ToolResultEntry, "cost" | "asked" | "passesTo" | "jobs" | "diagnostic">
  >;
  readonly state: Readonly<ConversationState>;
  readonly turn: Readonly<RunningTurn>;
  readonly effects: TurnEffects;
  /**
   * Returns the messages with the bytes of their referenced files. A message without a reference keeps its identity, and so does a
   * list without one. A file that the log does not have becomes a note. Rejects if the store cannot be reached.
   */
  withFiles(messages: readonly PromptMessage[]): Promise<PromptMessage[]>;
  /** Starts streaming a new model reply, replacing any unfinished one. Returns a function that sends the next chunk to clients. */
  beginDraft(): DraftWriter;
  /** Sends the progress of a running call to the readers. */
  progress(this: void, progress: Progress): void;
}

/** How the execution of a turn has ended. */
export type TurnOutcome = {
  readonly summary?: Summary | undefined;
  /** The colleagues that may still work for a stopped turn. The conversation's owner stores their stops, and repeats them. */
  readonly unstopped?: readonly string[] | undefined;
} & ({ readonly done: true; readonly passesTo?: NextSpeaker } | { readonly error: MeshError });

/** Executes a turn, or resumes it after its recorded steps. */
export type RunTurn = (context: TurnContext) => Promise<TurnOutcome>;

/**
 * Called when the end of a turn has been added to the log. The entries that it adds share that write.
 * @param owner the command handlers of this process
 */
export type AfterTurn = (
  log: {
    readonly state: Readonly<ConversationState>;
    add(entry: ConversationEntry): unknown;
    stored(): Promise<void>;
  },
  thread: string,
  turn: RunningTurn,
  end: TurnEndEntry,
  owner: ThreadKeeper["handlers"],
) => void;

/** The assistant that continues a turn after the part that has been executed. Undefined if the turn ends. */
export function nextSpeaker(turn: RunningTurn, outcome?: TurnOutcome): NextSpeaker | undefined {
  const [called] = turn.steps.flatMap((one) => (one.type === "tool-result" && one.passesTo) || []);
  return called ?? (outcome && "done" in outcome ? outcome.passesTo : undefined);
}
