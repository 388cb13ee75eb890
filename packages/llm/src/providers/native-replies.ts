// A provider that has run its own tools expects their calls and results back, in their places between the text and the thinking. Other
// providers would reject them, and get only the reply's text and its ordinary calls.
import { hash } from "node:crypto";
import type {
  LanguageModelV4Content,
  LanguageModelV4Message,
  SharedV4ProviderOptions,
} from "@ai-sdk/provider";
import type { NativeReply } from "@plexus/core";
import type { Message, ToolSpec } from "../base/model.ts";
import type { TargetModel } from "./kept-reasoning.ts";
import { parsedInput } from "./events/part-reader.ts";
import { isOwnTool } from "./provider-tools.ts";
import { REASONING, type SelectedThinking } from "./history/signed-thinking.ts";

type AssistantMessage = Extract<LanguageModelV4Message, { role: "assistant" }>;
type Turn = Extract<Message, { role: "assistant" }>;
type Options = { readonly providerOptions?: SharedV4ProviderOptions };

/** A part of {@link NativeReply.content}. A `text` and a `call` stand for the next text and the next call of the message. */
type Kept =
  | ({ readonly type: "text"; readonly length: number } & Options)
  | { readonly type: "call" }
  | Extract<
      AssistantMessage["content"][number],
      { type: "reasoning" | "tool-call" | "tool-result" }
    >;

/** Builds the provider-specific form of an answer. Undefined if the provider ran no tool. */
export function nativeReply(
  content: readonly LanguageModelV4Content[],
  { provider = "", model, wire }: TargetModel,
  paused: boolean,
  originOf: SelectedThinking["originOf"] | undefined,
): NativeReply | undefined {
  if (!paused && !content.some(isProviders)) return undefined;
  const thinking = content.filter(({ type }) => type === "reasoning");
  // Store a digest of the thinking with the reply's first tool call, where `SignedThinking` looks to decide if it is still valid.
  const thoughts = thinking.length > 0 && { thoughts: [hash("sha256", JSON.stringify(thinking))] };
  const origin = { model, ...thoughts, ...originOf?.(thinking.length > 0) };
  const first = content.find(({ type }) => type === "tool-call");
  const kept = content.flatMap((part): Kept[] => {
    const providerOptions = {
      ...part.providerMetadata,
      ...(part === first && { [REASONING]: origin }),
    };
    const options = Object.keys(providerOptions).length > 0 && { providerOptions };
    if (part.type === "text") return [{ type: "text", length: part.text.length, ...options }];
    // Keep thinking only if the reply has a tool call: only a call can store the data that later shows whether the thinking is stale.
    if (part.type === "reasoning")
      return first ? [{ type: "reasoning", text: part.text, ...options }] : [];
    if (part.type !== "tool-call" && part.type !== "tool-result") return [];
    if (!isProviders(part)) return part.type === "tool-call" ? [{ type: "call" }] : [];
    const named = { toolCallId: part.toolCallId, toolName: part.toolName, ...options };
    if (part.type === "tool-call")
      return [
        { type: part.type, ...named, input: parsedInput(part.input), providerExecuted: true },
      ];
    // OpenAI's library never sends a generated image back, and it would fill the conversation's state.
    const isImage = wire === "responses" && typeof (part.result as Image).result === "string";
    const value = isImage ? { result: "" } : part.result;
    return [
      { type: part.type, ...named, output: { type: part.isError ? "error-json" : "json", value } },
    ];
  });
  return { provider, model, content: kept, ...(paused && { paused }) };
}

interface Image {
  readonly result?: unknown;
}

function isProviders(part: LanguageModelV4Content): boolean {
  if (part.type === "tool-call") return part.providerExecuted === true;
  return part.type === "tool-result" && !part.preliminary;
}

/** Strips native content that this request cannot carry. Providers reject a result without its call, and an unfinished call. */
export function withUsableNatives(
  messages: readonly Message[],
  tools: readonly ToolSpec[],
  to: TargetModel,
): readonly Message[] {
  if (!messages.some((one) => one.role === "assistant" && one.native)) return messages;
  const offers = tools.some((tool) => isOwnTool(tool, to));
  const contents = messages.map((one) =>
    offers && one.role === "assistant" && isUsable(one, to)
      ? (one.native!.content as Kept[])
      : undefined,
  );
  const idsOf = (type: "tool-call" | "tool-result") =>
    new Set(
      contents.flatMap((all = []) =>
        all.flatMap((one) => (one.type === type ? one.toolCallId : [])),
      ),
    );
  const [calls, results] = [idsOf("tool-call"), idsOf("tool-result")];
  const asked = messages.findLastIndex(({ role }) => role === "user");
  return messages.map((message, at) => {
    if (message.role !== "assistant" || message.native === undefined) return message;
    const { native, ...plain } = message;
    const whole = contents[at] ?? [];
    const paired = whole.filter((part) => {
      if (part.type === "tool-call") return at > asked || results.has(part.toolCallId);
      return part.type !== "tool-result" || calls.has(part.toolCallId);
    });
    if (!paired.some(({ type }) => type === "tool-call" || type === "tool-result")) return plain;
    const keepsThinking = native.model === to.model && paired.length === whole.length;
    const content = keepsThinking ? paired : paired.filter(({ type }) => type !== "reasoning");
    return { ...plain, native: { ...native, content } };
  });
}

/** Whether a reply can be resent in its provider's own format: not if its text was changed, nor to another OpenAI model than its author. */
function isUsable({ native, text }: Turn, to: TargetModel): boolean {
  if (native === undefined || native.provider !== to.provider) return false;
  if (to.wire === "responses" && native.model !== to.model) return false;
  const lengths = (native.content as Kept[]).map((one) => (one.type === "text" ? one.length : 0));
  return lengths.reduce((sum, length) => sum + length, 0) === text.length;
}

/** Converts a reply to its provider's own format, with provider-run tool calls. `plain` is the generic form, with the ordinary calls. */
export function inNativeForm(plain: AssistantMessage, { text, native }: Turn): AssistantMessage {
  const calls = plain.content.filter(({ type }) => type === "tool-call");
  let at = 0;
  const content = (native!.content as Kept[]).flatMap((part): AssistantMessage["content"] => {
    if (part.type === "call") return calls.splice(0, 1);
    if (part.type !== "text") return [part];
    const { length, ...rest } = part;
    const piece = text.slice(at, (at += length));
    return piece.trim() === "" ? [] : [{ ...rest, text: piece }];
  });
  return { ...plain, content };
}
