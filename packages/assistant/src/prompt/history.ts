import {
  attachmentBytes,
  attachmentsOf,
  changingParts,
  describeAttachment,
  forModel,
  jsonDigest,
  outputText,
  referenceOf,
  withAttachmentLines,
  withResults,
  type Attachment,
  type LeftOut,
  type PromptMessage,
} from "@plexus/core";
import { isNote } from "../log/transcript.ts";

/** Everything that a model could read in one step, before anything is left out. */
export interface History {
  readonly messages: readonly PromptMessage[];
  /** How many earlier messages the stored summary has replaced. */
  readonly offset: number;
  /** The index of the running turn's first message. */
  readonly own: number;
  /** The files of the messages that the stored summary has replaced. */
  readonly files: readonly Attachment[];
  /** The skills that the summarized messages have loaded. */
  readonly skills?: readonly string[] | undefined;
}

/** Describes one message, file or tool result that was omitted from a prompt or shortened, and why. */
export type Gap = Omit<LeftOut, "count">;

/** Merges equal descriptions of omitted prompt content and counts them, so that the list stays short however much is left out. */
export function counted(gaps: readonly Gap[]): LeftOut[] {
  const groups = Map.groupBy(gaps, (gap) => JSON.stringify(gap));
  return Array.from(groups.values(), (same) => ({ ...same[0]!, count: same.length }));
}

/*
 * A key names an item of a history, and stays the same from turn to turn. Keys are stored, so they hold no content. A message's key
 * has a check value beside its number, because an old snapshot's summary may lack the count from which `offset` comes.
 */

export const SUMMARY_KEY = "summary";

/** The stable key by which a whole message is marked as omitted from prompts. */
export function messageKey({ messages, offset }: History, at: number): string {
  const message = messages[at]!;
  const check = message.role === "tool" ? message.results.length : message.text.length;
  return `${message.role}.${offset + at}.${check}`;
}

/** The stable key by which a message's tool results, including a delayed result in a system notice, are marked as omitted. */
export function resultKey(history: History, at: number): string {
  return `result.${messageKey(history, at)}`;
}

export function fileKey(file: Attachment): string {
  const { url, name, mediaType } = file;
  const identity = url ?? referenceOf(file)?.digest ?? [name, mediaType, attachmentBytes(file)];
  return `file.${jsonDigest([identity]).slice(0, 12)}`;
}

/** The index of the newest message of the user. The model always gets this message, because it is what the step answers. */
export function requestIndex({ messages }: History): number {
  return messages.findLastIndex(({ role }) => role === "user");
}

/** Whether the user has written a message in the running turn. Such a message is never shortened. */
export function isUsersOwn({ messages, own }: History, at: number): boolean {
  const message = messages[at]!;
  return at >= own && message.role === "user" && !isNote(message);
}

/** The placeholder text that a model reads in place of a file that was left out of the prompt. */
export function fileNote(file: Attachment, why: Gap["why"]): string {
  const cause = why === "size" ? "it is too large for your context" : "you could not read it";
  return `[Not shown, as ${cause}: ${describeAttachment(file)}]`;
}

export function fileGap({ name, mediaType }: Attachment, why: Gap["why"]): Gap {
  return { what: "file", name: name ?? mediaType, why };
}

/** Replaces the files that `isDropped` selects by placeholder texts. Returns the message itself if it has no such file. */
export function withoutSomeFiles(
  message: PromptMessage,
  isDropped: (file: Attachment) => boolean,
  why: Gap["why"],
): PromptMessage {
  if (message.role === "assistant" || !attachmentsOf(message).some(isDropped)) return message;
  const split = (text: string, files: readonly Attachment[] = []) => {
    const notes = files.filter(isDropped).map((file) => fileNote(file, why));
    const attachments = files.filter((file) => !isDropped(file));
    return { text: [text, ...notes].filter(Boolean).join("\n"), attachments };
  };
  if (message.role !== "tool") return { ...message, ...split(message.text, message.attachments) };
  return withResults(message, (result) => {
    const shown = forModel(result);
    if (!shown.attachments?.some(isDropped)) return result;
    const { text, attachments } = split(outputText(shown), shown.attachments);
    return { ...shown, output: text, attachments };
  });
}

/** Replaces each file by a line that names it. The summary counts and reads this form, so files neither trigger it nor reach it. */
export const textOnly = changingParts((part: readonly PromptMessage[]) => part.map(withoutBytes));

/** One message of {@link textOnly}. */
export function withoutBytes(message: PromptMessage): PromptMessage {
  if (message.role === "assistant" || attachmentsOf(message).length === 0) return message;
  if (message.role !== "tool") {
    return { role: message.role, text: withAttachmentLines(message.text, message.attachments) };
  }
  return withResults(message, (result) => ({ ...forModel(result), attachments: [] }));
}
