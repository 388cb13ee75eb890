import type { CallIds, PartPiece, ReplyEntry, ReplyPart, ToolLabels } from "@plexus/core";
import type { Answer, ToolSpec } from "@plexus/llm";
import { plainParts, type DraftWriter } from "../log/protocol/draft-pieces.ts";
import { shownBy, showsOutput } from "../log/shown.ts";
import type { BindableTool } from "./tools/bound-tool.ts";
import { toolChoiceOf } from "../prompt/model-settings.ts";
import type { TurnSetting } from "./context/setting.ts";

/** The warnings that were logged, for each model layer. */
const warned = new WeakMap<object, Set<string>>();

function toolNamed({ tools }: TurnSetting, name: string): BindableTool | undefined {
  return tools.find((tool) => tool.name === name);
}

/** Adds the provider-specific fields of their definitions to the tools of a request. */
export function withDefinitions(setting: TurnSetting, tools: readonly ToolSpec[]): ToolSpec[] {
  return tools.map((tool) => ({ ...tool, ...toolNamed(setting, tool.name)?.offer }));
}

/** Gives the calls of one step their ids as soon as the model names them, so that a page sees a call under one id throughout. */
export class StepIds {
  readonly #ids: CallIds;
  readonly #claimed = new Map<string, string>();

  constructor(ids: CallIds) {
    this.#ids = ids;
  }

  of(given: string): string {
    if (!this.#claimed.has(given)) this.#claimed.set(given, this.#ids.claim(given));
    return this.#claimed.get(given)!;
  }
}

/** Begins a draft, and returns a function that streams the model's pieces to the readers. */
export function draftWriter(setting: TurnSetting, ids: StepIds): DraftWriter {
  const write = setting.beginDraft();
  /** The call ids that readers see, by the ids that the model gave. */
  const shown = new Map<string, string>();
  /** The names of the provider's calls whose outputs this assistant shows, by their ids. */
  const withOutput = new Map<string, string>();
  let skips = false;
  const forReaders = (piece: PartPiece): PartPiece | undefined => {
    // After a hand-off, readers know only the `show` of the conversation's own assistant.
    if (setting.assistant.show?.sources === false) {
      if (piece.type.startsWith("source-")) return undefined;
      if (piece.type === "text-end") return { type: piece.type };
    }
    if (piece.type === "provider-call") {
      if (showsOutput(shownBy(setting.assistant.show), piece.name))
        withOutput.set(piece.id, piece.name);
      return { ...piece, ...labelsOf(setting, piece.name) };
    }
    if (piece.type === "provider-result" && withOutput.has(piece.id))
      return { ...piece, tool: withOutput.get(piece.id)! };
    if (piece.type === "tool-input-delta")
      return shown.has(piece.id) ? { ...piece, id: shown.get(piece.id)! } : undefined;
    if (piece.type !== "tool-input-start") return piece;
    const tool = toolNamed(setting, piece.name);
    const isRemote = piece.dynamic ?? tool?.offer?.provider?.executes;
    // Stop streaming tool calls from here on if the final reply may still change this call's name, input or id.
    skips ||= !isRemote && (tool?.schema["type"] !== "object" || shown.has(piece.id));
    if (skips && !isRemote) return void shown.delete(piece.id);
    shown.set(piece.id, isRemote ? piece.id : ids.of(piece.id));
    const forPage = tool?.byUser && { providerExecuted: false as const };
    return { ...piece, id: shown.get(piece.id)!, ...tool?.labels, ...forPage };
  };
  return (piece) => {
    const visible = typeof piece === "string" ? piece : forReaders(piece);
    if (visible !== undefined) write(visible);
  };
}

/** The fields of a reply's entry that hold the answer's parts. Warns once about each tool feature that the model does not support. */
export function partsOfAnswer(
  { models, mesh, assistant, turn }: TurnSetting,
  { details = {}, model, toolCalls, finishReason }: Answer,
): Pick<ReplyEntry, "parts" | "native"> {
  const { parts, native, unused = [] } = details;
  const hasCalled = toolCalls.length > 0 || parts?.some(({ type }) => type === "provider-call");
  const ignoresChoice =
    !hasCalled &&
    finishReason === "stop" &&
    toolChoiceOf(assistant, turn).toolChoice === "required";
  for (const what of ignoresChoice ? [...unused, "toolChoice"] : unused) {
    const text = `assistant ${assistant.name}: model ${model} does not support ${what}, and has answered without it`;
    const known = warned.get(models) ?? new Set();
    if (!known.has(text)) mesh.log.warn({ assistant: assistant.name, model }, text);
    warned.set(models, known.add(text));
  }
  return { ...(parts && { parts }), ...(native && { native }) };
}

/** Adds the labels of tools to a reply's parts. A reply that is one text and then its calls needs no parts, and is stored without. */
export function labelled(setting: TurnSetting, { parts, ...given }: ReplyEntry): ReplyEntry {
  const userTools = given.toolCalls
    .map(({ name }) => name)
    .filter((name) => toolNamed(setting, name)?.byUser);
  const reply = { ...given, ...(userTools.length > 0 && { userTools }) };
  if (parts === undefined) return reply;
  const all = parts.map((part): ReplyPart => {
    if (part.type === "provider-call") return { ...part, ...labelsOf(setting, part.name) };
    if (part.type !== "call") return part;
    return { ...part, ...labelsOf(setting, reply.toolCalls[part.index]!.name) };
  });
  const plain = plainParts(reply.text, reply.toolCalls);
  return JSON.stringify(all) === JSON.stringify(plain) ? reply : { ...reply, parts: all };
}

/** A reply with the text that `after` checks have left. They read only the text and the calls, so readers get no other part. */
export function onlyChecked(
  { parts = [], native, ...reply }: ReplyEntry,
  text: string,
): ReplyEntry {
  const calls = parts.filter(({ type }) => type === "call");

  return {
    ...reply,
    text,
    ...(calls.length > 0 && { parts: [...plainParts(text, []), ...calls] }),
    ...(native && text === reply.text && { native }),
  };
}

function labelsOf(setting: TurnSetting, name: string): ToolLabels | undefined {
  return toolNamed(setting, name)?.labels;
}
