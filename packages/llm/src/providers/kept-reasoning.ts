import type {
  JSONValue,
  LanguageModelV4Content,
  LanguageModelV4Message,
  LanguageModelV4ToolCallPart,
  SharedV4ProviderOptions,
} from "@ai-sdk/provider";
import type { Message, ToolCall } from "../base/model.ts";
import type { RequestRules, Wire } from "./families/family.ts";
import {
  REASONING,
  type SelectedThinking,
  type ThinkingOrigin,
} from "./history/signed-thinking.ts";

/** One of Claude's `thinking` and `redacted_thinking` blocks, or one of OpenAI's reasoning items. */
interface Thought {
  readonly text: string;
  /** The block's signature, in Anthropic's format. */
  readonly seal?: SharedV4ProviderOptions[string];
  /** The SDK's provider metadata for the block, in the other formats. */
  readonly options?: SharedV4ProviderOptions;
  /** The position of the reasoning block in the model's turn: the characters of text and the tool calls that came before it. */
  readonly after: { readonly characters: number; readonly calls: number };
}

interface KeptReasoning extends ThinkingOrigin {
  readonly reasoning?: string;
  /** OpenRouter's signed reasoning blocks. Like `thoughts`, they are sent back only to the model that wrote them. */
  readonly blocks?: readonly unknown[];
  readonly thoughts?: readonly Thought[];
  readonly model?: string;
  /** The format of `thoughts`. Default: Anthropic's. */
  readonly wire?: Wire;
  /** The SDK's provider metadata for the turn's text, because OpenAI expects the `phase` back. */
  readonly textOptions?: SharedV4ProviderOptions;
}

/** The model that a request goes to or a reply came from, with its wire format and rules. */
export interface TargetModel {
  readonly model: string;
  readonly wire: Wire;
  /** The AI SDK's name of the provider, such as `anthropic.messages`. */
  readonly provider?: string;
  readonly rules: RequestRules;
}

/** Stores a model's reasoning in the metadata of the first tool call that it led to. */
export function withReasoning(
  calls: readonly ToolCall[],
  content: readonly LanguageModelV4Content[],
  blocks: readonly unknown[],
  { model, wire, rules }: TargetModel,
  originOf?: SelectedThinking["originOf"],
): readonly ToolCall[] {
  const [first, ...rest] = calls;
  if (first === undefined) return calls;
  let reasoning = "";
  const thoughts: Thought[] = [];
  const after = { characters: 0, calls: 0 };
  // Chat completions return only the text of reasoning, and Gemini signs the tool calls themselves.
  const handsBack = wire === "responses" || wire === "bedrock" || wire === "sdk";
  let textOptions: SharedV4ProviderOptions | undefined;
  for (const part of content) {
    if (part.type === "text") {
      after.characters += part.text.length;
      if (handsBack) textOptions ??= part.providerMetadata;
    } else if (part.type === "tool-call") after.calls += part.providerExecuted ? 0 : 1;
    else if (part.type === "reasoning") {
      reasoning += part.text;
      const { text, providerMetadata: options = {} } = part;
      const seal = options["anthropic"];
      if (handsBack) thoughts.push({ text, options, after: { ...after } });
      else if (seal !== undefined) thoughts.push({ text, seal, after: { ...after } });
    }
  }
  const kept = {
    ...(rules.returnReasoning !== "never" && reasoning !== "" && { reasoning }),
    ...(blocks.length > 0 && { blocks }),
    ...(thoughts.length > 0 && { thoughts }),
    ...(textOptions && { textOptions }),
    ...originOf?.(thoughts.length + blocks.length > 0),
  };
  if (Object.keys(kept).length === 0) return calls;
  return [
    {
      ...first,
      meta: { ...first.meta, [REASONING]: { ...kept, model, ...(handsBack && { wire }) } },
    },
    ...rest,
  ];
}

type Turn = Extract<Message, { role: "assistant" }>;
type AssistantMessage = Extract<LanguageModelV4Message, { role: "assistant" }>;

/** Converts an assistant turn to the SDK's format, with as much of its reasoning as the target model accepts. */
export function toTurn(
  { text, toolCalls = [] }: Turn,
  to: TargetModel,
  hasTools: boolean,
): AssistantMessage {
  if (toolCalls.length === 0 && to.rules.returnReasoning !== "always" && text !== "") {
    return { role: "assistant", content: [{ type: "text", text }] };
  }
  const kept = keptIn(toolCalls);
  const own = kept.model === to.model;
  const content: AssistantMessage["content"] = [];
  const { returnReasoning } = to.rules;
  if (
    to.wire === "openai" &&
    (returnReasoning === "always" || (returnReasoning === "own" && own))
  ) {
    // Send a space if the model did not reason, or if another model wrote the turn.
    const reasoning = kept.reasoning ?? (returnReasoning === "always" && hasTools ? " " : "");
    if (reasoning !== "") content.push({ type: "reasoning", text: reasoning });
  }
  const { thoughts = [], textOptions } = own && to.wire === (kept.wire ?? "anthropic") ? kept : {};
  let said: Thought["after"] = { characters: 0, calls: 0 };
  const sayUpTo = (end: Thought["after"]): void => {
    const piece = text.slice(said.characters, end.characters);
    if (piece.trim() !== "")
      content.push({
        type: "text",
        text: piece,
        ...(textOptions && { providerOptions: textOptions }),
      });
    content.push(...toolCalls.slice(said.calls, end.calls).map(toCallPart));
    said = end;
  };
  for (const thought of thoughts) {
    sayUpTo(thought.after);
    const providerOptions = thought.options ?? { anthropic: thought.seal ?? {} };
    content.push({ type: "reasoning", text: thought.text, providerOptions });
  }
  sayUpTo({ characters: text.length, calls: toolCalls.length });
  const details = own && kept.blocks && { reasoning_details: kept.blocks as JSONValue };
  return {
    role: "assistant",
    content,
    ...(details && { providerOptions: { openaiCompatible: details } }),
  };
}

function keptIn(calls: readonly ToolCall[]): KeptReasoning {
  return calls[0]?.meta?.[REASONING] ?? {};
}

function toCallPart({ id, name, input, meta }: ToolCall): LanguageModelV4ToolCallPart {
  const part = { type: "tool-call" as const, toolCallId: id, toolName: name, input };
  return meta === undefined ? part : { ...part, providerOptions: meta as SharedV4ProviderOptions };
}
