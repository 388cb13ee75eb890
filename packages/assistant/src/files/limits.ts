import { MeshError, attachmentBytes, type Attachment } from "@plexus/core";
import type { ConversationState } from "../log/state.ts";

const MIB = 1024 * 1024;
/** Maximum size of one message's text and files. A host holds several copies of a message while storing it. */
const MAX_MESSAGE_BYTES = 32 * MIB;
/** Maximum total size of a conversation's waiting messages, unless only one waits. Equals the default body limit of `chatHandler`. */
const MAX_WAITING_BYTES = 16 * MIB;
/** Shorter messages are limited only by their number, so that a user can always replace or steer a turn. */
const SHORT_MESSAGE_BYTES = 16 * 1024;
/** Maximum total size of the files in one conversation's log. */
const MAX_FILE_BYTES = 1024 * MIB;

/** The bytes of a message's text, with its data parts and metadata, and of its files. */
export interface MessageSize {
  readonly text: number;
  readonly files: number;
}

/** Measures a message before or after its attachments are checked. A malformed part counts as 0, and the host says what is wrong. */
export function sizeOfMessage(message: {
  readonly text: string;
  readonly attachments?: readonly Attachment[] | undefined;
  readonly parts?: unknown;
  readonly metadata?: unknown;
}): MessageSize {
  const { text, attachments, parts, metadata } = message;
  const more = (parts ?? metadata) ? Buffer.byteLength(JSON.stringify([parts, metadata])) : 0;
  const files = Array.isArray(attachments) ? sizeOf(attachments.filter(Boolean)) : 0;
  return { text: typeof text === "string" ? Buffer.byteLength(text) + more : 0, files };
}

/** Throws `MESSAGE_TOO_LARGE` for a message that no conversation accepts. */
export function assertMessageFits({ text, files }: MessageSize): void {
  if (text + files <= MAX_MESSAGE_BYTES) return;
  const problem = `A message may have ${inMib(MAX_MESSAGE_BYTES)} of text and files, and this one has ${inMib(text + files)}.`;
  throw new MeshError("MESSAGE_TOO_LARGE", problem);
}

/** Throws `MESSAGE_TOO_LARGE` if a conversation will never accept a message, and `OVERLOADED` if it has no room now. */
export function assertBytesFit(state: ConversationState, { text, files }: MessageSize): void {
  assertMessageFits({ text, files });
  if (files > 0 && storedFileBytes(state) + files > MAX_FILE_BYTES) {
    const problem = `A conversation may have ${inMib(MAX_FILE_BYTES)} of files, and this one has no room for more. Send the file in a new conversation.`;
    throw new MeshError("MESSAGE_TOO_LARGE", problem);
  }
  const [bytes, waiting] = [text + files, waitingBytes(state)];
  if (Math.min(bytes, waiting) > SHORT_MESSAGE_BYTES && waiting + bytes > MAX_WAITING_BYTES) {
    const problem = `At most ${inMib(MAX_WAITING_BYTES)} of messages may wait in a conversation. Send this one again when the earlier ones are answered.`;
    throw new MeshError("OVERLOADED", problem, { details: { retryAfterMs: 1_000 } });
  }
}

/** Adds the files of a new entry to the conversation's total. */
export function countFiles(state: ConversationState, files: readonly Attachment[]): void {
  if (files.length === 0) return;
  state.fileBytes = { total: storedFileBytes(state) + sizeOf(files), since: state.deletedAt ?? 0 };
}

/** The size of the files stored since the last deletion. A stored snapshot may have a total from before it. */
function storedFileBytes({ fileBytes, deletedAt = 0 }: ConversationState): number {
  return fileBytes?.since === deletedAt ? fileBytes.total : 0;
}

/** The size of the waiting messages. Includes texts that a check withholds, because the state keeps them until staff decide. */
function waitingBytes({ waiting, questions }: ConversationState): number {
  const held = questions.flatMap((one) =>
    one.held && "message" in one.held ? { text: one.held.message.text } : [],
  );
  const messages = [...waiting.filter((one) => one.type === "message"), ...held];
  return messages.map(sizeOfMessage).reduce((sum, { text, files }) => sum + text + files, 0);
}

function sizeOf(files: readonly Attachment[]): number {
  return files.reduce((sum, file) => sum + bytesOf(file), 0);
}

/** The decoded size of a file, which a browser may send as a `data:` URL. */
function bytesOf(file: Attachment): number {
  const { url } = file;
  if (typeof url !== "string" || !url.startsWith("data:")) return attachmentBytes(file);
  return Buffer.byteLength(url.slice(url.indexOf(",") + 1), "base64");
}

function inMib(bytes: number): string {
  return `${Math.ceil((bytes / MIB) * 10) / 10} MiB`;
}
