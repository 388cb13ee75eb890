import type {
  ConversationEntry,
  MessageContext,
  MessageEntry,
  Rating,
  ReportEntry,
  Summary,
  WireError,
} from "@plexus/core";
import type { InputOf } from "./command-inputs.ts";
import type { Fragments } from "./draft-pieces.ts";
import type { Progress } from "./frames.ts";
import type { JobCommands } from "./job-commands.ts";

/** The answer to a command that leads to a turn. */
export interface Taken {
  /** The log position before the command's entry. */
  readonly after: number;
  /** True if a command with this id was accepted before. Its entries may then have been stored long ago. */
  readonly repeated: boolean;
}

/** The text that a model is writing. */
export interface Draft {
  /** Identifies one attempt at streaming a reply. A retried reply gets a new number. */
  readonly number: number;
  readonly text: string;
  /** The unfinished reply's non-text parts, such as reasoning and tool input, as `draft-pieces.ts` encodes them. */
  readonly fragments?: readonly string[] | undefined;
}

/** An increment of an unfinished reply: its text from `offset` on, and its next encoded non-text parts. */
export interface DraftRest extends Pick<Draft, "number" | "text"> {
  readonly offset: number;
  readonly more?: Fragments | undefined;
}

/** Identifies the part of a turn that one assistant runs between hand-offs. */
export interface TurnPart {
  readonly turn: string;
  /** The number of hand-offs that the turn has had before the current assistant took over. */
  readonly part: number;
}

/** The owner's request that the assistant to which a conversation was handed (the speaker) run its part of a turn. */
export type SpeakRequest = InputOf<"speak">;

/** The status of a `speak` request. `paused` means that nothing is running, and the next `speak` resumes after the recorded steps. */
export type SpeakResult =
  | { readonly is: "running" | "paused" }
  | {
      readonly is: "ended";
      readonly error?: WireError;
      readonly summary?: Summary | undefined;
      /** True if the error is that the assistant which took the hand-off has no permission to read or write the conversation. */
      readonly unheard?: boolean;
      /** The colleagues that have not confirmed the turn's stop. Undefined if the speaker does not know. */
      readonly unstopped?: readonly string[] | undefined;
    };

/** The conversation's state, as the owner returns it to the speaker after each `relay` command. */
export interface Relayed {
  /** False if the turn has ended or another attempt executes it. The owner has then appended nothing. */
  readonly current: boolean;
  readonly position: number;
  readonly deletedAt: number | undefined;
  readonly ending: "stopped" | "replaced" | undefined;
  /** The user's messages that wait to be injected into the running turn (`whileBusy: "steer"`). */
  readonly steering: readonly MessageEntry[];
  /** The length of the draft text that the owner has received. */
  readonly drafted: number;
  /** How many chunks of the unfinished reply's non-text parts the owner has. */
  readonly fragments: number;
  /** The answer to a `check`. */
  readonly judgement?: Judgement;
}

/** The combined verdict of all checks on a text. */
export interface Judgement {
  /** The text after the checks' rewrites. */
  readonly text: string;
  readonly block?: string;
  readonly ask?: string;
  readonly say?: string | undefined;
}

/** A message for the `before` checks, or a reply for the `after` checks. */
export type CheckRequest = NonNullable<InputOf<"check">["check"]>;

/** The answer to one question: a value or an error if the question has an `outputSchema`, or else a decision. */
export type GivenAnswer = InputOf<"answerAll">["answers"][number];

/** The commands that change a conversation's title, metadata and feedback. */
export interface DetailCommands {
  rename(input: { readonly title: string }): null;
  /** Stores the title that a model has written, unless the conversation has been renamed or deleted. */
  entitle(input: { readonly title: string }): null;
  setMetadata(input: { readonly json: string }): null;
  feedback(input: {
    readonly turn: string;
    readonly rating: Rating | null;
    readonly comment?: string | undefined;
  }): null;
}

/** The commands that the owner of a conversation accepts, with their results. */
export interface ConversationCommands extends DetailCommands, JobCommands {
  send(input: InputOf<"send">): Taken;
  regenerate(input: MessageContext | null): Taken;
  /** Sends a message in place of an earlier one, and abandons everything after that message. */
  edit(input: CommandInput<"send"> & InputOf<"replacing">): Taken;
  /** Regenerates the answer of any turn or message, and abandons everything after it. */
  redo(input: MessageContext & InputOf<"replacing">): Taken;
  /** Returns to the end of an answer, also of an abandoned one. `to` is the id of its turn, or of the message that it answers. */
  switchBranch(input: InputOf<"switchBranch">): null;
  /** Takes up the work of a failed turn, for its dead letter. */
  retry(input: InputOf<"retry">): null;
  /** Sent by a calling assistant that has abandoned these turns. Abandons the messages that those turns sent to this conversation. */
  rewind(input: InputOf<"rewind">): null;
  /** Fills an empty conversation with messages of the AI SDK or of OpenAI, which are given as JSON text. May return a warning. */
  import(input: InputOf<"import">): string | null;
  /** Sent to the target of a hand-off during an import. Lists its tools, and applies their `toModelOutput` to the given results. */
  modelOutputs(input: InputOf<"modelOutputs">): {
    readonly outputs: readonly unknown[];
    /** The names of the tools with `toModelOutput`. `plain` has those without it. */
    readonly converting: readonly string[];
    readonly plain: readonly string[];
    /** The live agents, whose tools are known only by their prefix. */
    readonly agents: readonly string[];
    readonly handoffs: readonly string[];
    /** Why the assistant may have further tools. */
    readonly problem?: string | undefined;
  };
  /** Fills an empty conversation with a copy of another one of the same owner. */
  fork(input: InputOf<"fork">): null;
  answer(input: InputOf<"answer">): Taken;
  /** Accepts all of the answers or none. The answers share one turn. */
  answerAll(input: InputOf<"answerAll">): Taken;
  /** Sent to the assistant that took a hand-off. Returns why a value does not fit its tool's output schema, or null if it fits. */
  checkOutput(input: InputOf<"checkOutput">): string | null;
  /**
   * Delivers the report of an assistant that was asked as a tool. Returns false if the conversation has been deleted. For an inquiry, it
   * returns whether that assistant's work is called off: its role allows no other command.
   */
  report(input: Omit<ReportEntry, "type" | "id" | "request"> | InputOf<"inquiry">): boolean;
  /** Sent to an assistant before a hand-off. `guards` is true if it checks messages. Fails if it may not answer in `home`'s chats. */
  greet(input: { readonly home: string } | null): { readonly guards: boolean };
  /**
   * Sent to the assistant that took a hand-off. Starts its work on the turn unless that is running, and waits a few seconds for the end.
   */
  speak(input: SpeakRequest): SpeakResult;
  /** Sent by the assistant that took a hand-off, to append its entries. An entry whose effect is already recorded is skipped. */
  relay(
    input: TurnPart & {
      readonly attempt: number;
      readonly entries: readonly ConversationEntry[];
      readonly draft?: DraftRest | undefined;
      readonly progress?: readonly Progress[] | undefined;
      /** A text for the owner's checks. A speaker's role allows no other command than `relay`. */
      readonly check?: CheckRequest | undefined;
    },
  ): Relayed;
  /** Stops a turn. Also cancels that turn's jobs, or all jobs but reminders if no turn is named. False if there was nothing to stop. */
  stop(input: InputOf<"stop">): boolean;
  /** Deletes the conversation. Returns false if there was nothing to delete. */
  delete(input: InputOf<"delete">): boolean;
  /** Carries out a command that the contract does not list. */
  upgraded(input: InputOf<"upgraded">): unknown;
  /** Returns the draft that follows the entry at `position`, or null if there is none. Includes fragments only if `parts` is set. */
  draft(input: { readonly parts: true } | null): (Draft & { readonly position: number }) | null;
}

export type CommandInput<K extends keyof ConversationCommands> = Parameters<
  ConversationCommands[K]
>[0];
export type CommandOutput<K extends keyof ConversationCommands> = ReturnType<
  ConversationCommands[K]
>;

/** Returns why a value does not fit a tool of this assistant, or of the `speaker` that asked for the value. Returns null if it fits. */
export type CheckOutput = (
  given: CommandInput<"checkOutput">,
  speaker?: string,
) => Promise<string | null>;

/** The commands whose turn a stop ends even if it overtakes them. */
export const STOPPABLE: ReadonlySet<string> = new Set(["send", "edit", "redo", "regenerate"]);
