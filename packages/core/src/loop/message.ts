import type { NativeReply } from "../base/native-reply.ts";
import { toJson } from "../json/to-json.ts";
import { tokensOfAll } from "../media/attachment-tokens.ts";
import { withAttachmentLines, type Attachment } from "../media/attachment.ts";
import { forModel, type ToolOutput } from "../media/tool-output.ts";

/** A summary that replaces the beginning of a conversation. It is plain data, stored on the answer of the turn that made it. */
export interface Summary {
  readonly text: string;
  /** The decisions made in the conversation, oldest first. */
  readonly decisions: readonly string[];
  /** How many messages the summary replaces. */
  readonly covers: number;
  /** A digest of the replaced messages. The summary is not used for a conversation that begins differently. */
  readonly digest: string;
}

interface Named {
  readonly id: string;
  readonly name: string;
}

/** A message in the tool loop's format. */
export type PromptMessage = { readonly summary?: Summary } & (
  | {
      readonly role: "system" | "user";
      readonly text: string;
      readonly attachments?: readonly Attachment[];
    }
  | {
      readonly role: "assistant";
      readonly text: string;
      readonly toolCalls?: readonly (Named & { readonly input: unknown })[];
      /** @internal */
      readonly native?: NativeReply;
    }
  | { readonly role: "tool"; readonly results: readonly (Named & ToolOutput)[] }
);

/** Returns the whole content of a message as text, with a short description in place of each attachment. */
export function contentOf(message: PromptMessage): string {
  if (message.role === "tool") {
    const results = message.results
      .map(forModel)
      .map(({ id, name, output, failed }) => ({ id, name, output, failed }));
    return JSON.stringify(toJson(results));
  }
  if (message.role !== "assistant") return withAttachmentLines(message.text, message.attachments);
  const calls = message.toolCalls;
  return message.text + (calls?.length ? JSON.stringify(toJson(calls)) : "");
}

/** Caches the token count of each message, because every step of a loop counts the whole conversation. */
const counted = new WeakMap<PromptMessage, number>();

/** Estimates a message's tokens: a quarter of its UTF-8 bytes, plus 4 for framing, plus the tokens of its attachments. */
export function messageTokens(message: PromptMessage): number {
  let tokens = counted.get(message);
  if (tokens === undefined) {
    const attached = tokensOfAll(attachmentsOf(message));
    const native = message.role === "assistant" && message.native;
    const content = contentOf(message) + (native ? JSON.stringify(native.content) : "");
    tokens = Math.ceil(Buffer.byteLength(content) / 4) + 4 + attached;
    counted.set(message, tokens);
  }
  return tokens;
}

/** Returns the attachments of a user message, or the files in the results of a tool message. */
export function attachmentsOf(message: PromptMessage | undefined): readonly Attachment[] {
  if (message?.role === "tool")
    return message.results.flatMap((one) => forModel(one).attachments ?? []);
  return (message?.role === "user" && message.attachments) || [];
}

/** A message without the summary that it may carry. */
export function bare(message: PromptMessage): PromptMessage {
  if (message.summary === undefined) return message;
  const { summary: _, ...said } = message;
  return said;
}
