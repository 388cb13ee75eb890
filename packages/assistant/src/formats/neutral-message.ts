import {
  MeshError,
  type Attachment,
  type MessageEntry,
  type ReplyPart,
  type ToolResultEntry,
  type WrittenPart,
} from "@plexus/core";
import { markedNote } from "../log/notes.ts";

/** `ui`: the `UIMessage`s of the AI SDK. `openai`: the messages of OpenAI's Chat Completions API. */
export type MessageFormat = "ui" | "openai";

/** A message in one of the formats. */
export type Json = Record<string, unknown>;

/** A tool call with its result. */
export interface Call {
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
  output?: unknown;
  /** The value that the model reads in place of `output`, after a check or the tool's `toModelOutput`. */
  forModel?: unknown;
  /** `open` means that the call has no result, which occurs only in an export. */
  state: "done" | "failed" | "open";
  written?: readonly WrittenPart[] | undefined;
  approval?: ToolResultEntry["approval"] | undefined;
}

/** One reply of a model. */
export interface Step {
  text: string;
  readonly calls: Call[];
  /** True for a check's response to a message. It may quote the message, so no model reads it. */
  isWithheld?: boolean;
  /** The reply's parts, in the same form as in a `reply` entry. */
  readonly parts?: ReplyPart[] | undefined;
}

/** The result of an imported call that had none. */
export const NOT_RUN =
  "This call was imported without a result. It has not run here, and never will.";
/** The result of an imported call whose approval was refused. */
export function deniedText(reason: string | undefined): string {
  return `A person has refused this call.${reason ? ` Reason: ${JSON.stringify(reason)}` : ""}`;
}

/** A format-neutral message of a user, an assistant's turn or the system. */
export type NeutralMessage = {
  readonly id: string;
  readonly metadata?: unknown;
  /** The imported messages, which an export in the same format returns unchanged. */
  original?: { readonly format: MessageFormat; readonly messages: Json[] } | undefined;
} & (
  | { readonly role: "system"; readonly text: string }
  | {
      readonly role: "user";
      readonly text: string;
      /** The text as a check has rewritten it for the model. Null if the model may read neither the text nor the files. */
      readonly forModel?: string | null | undefined;
      readonly attachments: readonly Attachment[];
      readonly parts?: MessageEntry["parts"];
    }
  | { readonly role: "assistant"; readonly steps: Step[]; readonly isCutOff?: boolean }
);

/** Builds the error for an invalid imported message. `place` is the path of the invalid value, such as `messages.3.parts.0`. */
export function refusal(place: string, problem: string): MeshError {
  return new MeshError("INVALID_INPUT", `Nothing was imported. ${place}: ${problem}`);
}

/** The URL of a file, or its bytes as a `data:` URL. */
export function urlOf({ mediaType, data, url }: Attachment): string {
  return url ?? `data:${mediaType};base64,${data as string}`; // stored as base64
}

/** The text for a call that has no result yet. */
export const NO_RESULT = "This call has no result.";

/** The note that keeps an imported message as it was given. A system message has no other entry, so its note holds all of it. */
export const ORIGINAL = markedNote<NeutralMessage | Pick<NeutralMessage, "id" | "original">>(
  "original",
);
