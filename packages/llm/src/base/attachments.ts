import {
  MeshError,
  changingParts,
  checkAttachments,
  forModel,
  oncePerSegment,
  joinParts,
  partsOf,
  sameSegment,
  summingMessages,
  textIn,
  tokensOfAll,
  withAttachmentLines,
  withResults,
  type Attachment,
} from "@plexus/core";
import type { Message } from "./model.ts";

/** Builds a request's message list, with users' attachments as base64 so that they survive JSON. Throws `INVALID_INPUT`. */
export function conversationOf(ask: {
  readonly messages?: readonly Message[] | undefined;
  readonly prompt?: string | undefined;
  readonly attachments?: readonly Attachment[] | undefined;
}): Message[] {
  const { messages = [], prompt, attachments = [] } = ask;
  let length = 0;
  const all = joinParts(
    partsOf(messages).map((part) => checkedPart(part, (length += part.length) - part.length)),
  );
  const files = checkAttachments(attachments, "the prompt");
  if (files.length > 0) all.push({ role: "user", text: prompt ?? "", attachments: files });
  else if (prompt !== undefined) all.push({ role: "user", text: prompt });
  return all;
}

const checkedPart = oncePerSegment((part: readonly Message[], first: number) =>
  sameSegment(
    part,
    part.map((message, at) => checked(message, first + at)),
  ),
);

function checked(message: Message, at: number): Message {
  if (!("attachments" in message) || message.attachments === undefined) return message;
  if (message.role !== "user") {
    const text = `Message ${at + 1} has attachments. Only a user's message and a tool's result can have them.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  return { ...message, attachments: checkAttachments(message.attachments, `message ${at + 1}`) };
}

/** Prepares messages for any model: text files are inlined into the text, and all other files stay in `attachments`. */
export const forModels = changingParts((part: readonly Message[]) => part.map(withFilesApart));

function withFilesApart(message: Message): Message {
  if (message.role === "tool") return withResults(message, forModel);
  if (message.role !== "user" || message.attachments === undefined) return message;
  const texts = [message.text];
  const attachments = message.attachments.filter((one) => {
    const text = textIn(one);
    if (text !== undefined) texts.push(`File ${one.name ?? `of type ${one.mediaType}`}:\n${text}`);
    return text === undefined;
  });
  const text = texts.filter(Boolean).join("\n\n");
  return { ...message, text, attachments };
}

export function attachmentsOf(message: Message): readonly Attachment[] {
  if (message.role === "tool") return message.results.flatMap((one) => one.attachments ?? []);
  return (message.role === "user" && message.attachments) || [];
}

function hasAttachments(message: Message): boolean {
  return message.role === "tool"
    ? message.results.some(({ attachments }) => attachments?.length)
    : message.role === "user" && Boolean(message.attachments?.length);
}

/** Whether a message has a file that is given by its address, whose content can change. */
export function hasLinkedFile(message: Message): boolean {
  return attachmentsOf(message).some(({ url }) => url !== undefined);
}

/** How many messages have attachments. */
export const countAttached = summingMessages((message: Message) => Number(hasAttachments(message)));

/** The tokens that the attachments of a request are likely to add to its input. */
export const attachedTokens = summingMessages((message: Message) =>
  tokensOfAll(attachmentsOf(message)),
);

/** Removes the bytes of a message's attachments. A user's message gets one line of text for each attachment. */
export function withoutAttachments(message: Message): Message {
  if (!hasAttachments(message)) return message;
  if (message.role === "tool") {
    const results = message.results.map((one) => {
      const { attachments: _, ...rest } = one;
      return rest;
    });
    return { ...message, results };
  }
  return { role: "user", text: withAttachmentLines(message.text, attachmentsOf(message)) };
}
