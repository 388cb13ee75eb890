// OpenAI's models may answer with several messages, label each with a `phase`, and want the labels back
// (`ResponseOutputMessage` in resources/responses/responses.d.ts of the package `openai`).
import type {
  LanguageModelV4Content,
  LanguageModelV4Message,
  SharedV4ProviderMetadata,
} from "@ai-sdk/provider";
import type { SectionLabel, TextSection } from "../base/model.ts";
import type { Wire } from "./families/family.ts";

type AssistantMessage = Extract<LanguageModelV4Message, { role: "assistant" }>;

/** The label of the message that a text belongs to. Undefined if the provider's format has one message per answer. */
export function labelOf(metadata: SharedV4ProviderMetadata = {}): SectionLabel | undefined {
  const { itemId, phase } = Object.values(metadata).find((one) => one["itemId"]) ?? {};
  if (typeof itemId !== "string") return undefined;
  return { id: itemId, ...(typeof phase === "string" && { phase }) };
}

/** Splits an answer into its messages. Undefined if the answer is a single message without a phase. */
export function sectionsOf(content: readonly LanguageModelV4Content[]): TextSection[] | undefined {
  const sections: (SectionLabel & { text: string })[] = [];
  for (const part of content) {
    if (part.type !== "text" || part.text === "") continue;
    const [last, label] = [sections.at(-1), labelOf(part.providerMetadata)];
    if (last && last.id === label?.id) last.text += part.text;
    else sections.push({ ...label, text: part.text });
  }
  return sections.length > 1 || sections[0]?.phase ? sections : undefined;
}

/**
 * Divides the texts of a model's turn into its messages, each with its phase. Formats that have one message for a turn get a line break
 * between them.
 */
export function inSections(
  turn: AssistantMessage,
  sections: readonly TextSection[],
  wire: Wire,
): AssistantMessage {
  const whole = sections.map(({ text }) => text).join("");
  /** The index of the message that is being built, its start offset in `whole`, and the offset up to which `whole` is consumed. */
  let [index, begin, at] = [0, 0, 0];
  const content = turn.content.flatMap((part): AssistantMessage["content"] => {
    if (part.type !== "text") return [part];
    const pieces: AssistantMessage["content"] = [];
    // Reasoning may divide the turn's text, and blank parts of it have been left out.
    const found = whole.indexOf(part.text, at);
    if (found < 0) return [part];
    at = found;
    for (const end = at + part.text.length; at < end;) {
      const { text, phase } = sections[index]!;
      const piece = text.slice(at - begin, end - begin);
      const gap = wire !== "responses" && at === begin && at > 0 ? "\n" : "";
      const label = phase !== undefined && { providerOptions: { openai: { phase } } };
      if (piece.trim() !== "") pieces.push({ type: "text", text: gap + piece, ...label });
      at += piece.length;
      if (at >= begin + text.length) [index, begin] = [index + 1, begin + text.length];
    }
    return pieces;
  });
  return { ...turn, content };
}
