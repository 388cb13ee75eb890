import type { AskingAssistant, Attachment, ReportEntry, WhileBusy } from "@plexus/core";

/** The answer to a command that leads to a turn. */
export interface Taken {
  /** The position before its entry. */
  readonly after: number;
  /** An earlier command of this id was taken in, so its entries may have been stored long ago. */
  readonly repeated: boolean;
}

/** The text that a model is writing. */
export interface Draft {
  /** Tells the attempts at a reply apart. */
  readonly number: number;
  readonly text: string;
}

/** What the owner of a conversation is told, and what it answers. */
export interface ConversationCommands {
  send(input: {
    readonly text: string;
    readonly attachments?: readonly Attachment[] | undefined;
    readonly whileBusy?: WhileBusy | undefined;
    readonly caller?: AskingAssistant | undefined;
  }): Taken;
  regenerate(input: null): Taken;
  answer(input: {
    readonly question: string;
    readonly approved: boolean;
    readonly reason?: string | undefined;
    readonly by?: string | undefined;
    /** The conversation's user answers, who may do so only for the tools of `userApproves`. */
    readonly asUser?: boolean | undefined;
  }): Taken;
  /** False: the conversation has been deleted. */
  report(input: Pick<ReportEntry, "assistant" | "text" | "waiting">): boolean;
  /** False: no turn was running, or not the one that is named. */
  stop(input: {
    readonly turn?: string | undefined;
    /** Only the work on this message of another assistant, or on those of this turn of it, also if they still wait. */
    readonly asked?: string | undefined;
  }): boolean;
  /** False: there was nothing to delete. */
  delete(input: null): boolean;
  /** The draft behind the entry at `position`; null: there is none. */
  draft(input: null): (Draft & { readonly position: number }) | null;
}

export type CommandInput<K extends keyof ConversationCommands> = Parameters<
  ConversationCommands[K]
>[0];
export type CommandOutput<K extends keyof ConversationCommands> = ReturnType<
  ConversationCommands[K]
>;
