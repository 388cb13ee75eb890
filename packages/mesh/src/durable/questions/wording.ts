import { truncate } from "@plexus/core";

const TITLES = ["question", "title", "text", "prompt", "message"];
const MAX_TEXT = 300;

/** Returns the name of the tool whose approval a question asks for, if it is an approval. */
export function toolOf(value: unknown): string | undefined {
  const { tool, approve } = (value ?? {}) as Record<string, unknown>;
  return approve === "yes or no" && typeof tool === "string" ? tool : undefined;
}

/** Renders a question's JSON value as one sentence. */
export function textOf(value: unknown): string {
  const text = wordsOf(value);
  return truncate(text, MAX_TEXT);
}

/** Names the user and the conversation. This phrase goes before the tool's input, because the input may be truncated. */
function whereOf({ user, conversation }: Record<string, unknown>): string {
  if (typeof conversation !== "string") return "";
  return `${typeof user === "string" ? ` for ${user}` : ""} in conversation ${conversation}`;
}

interface CheckInput {
  readonly reason: string;
  readonly text: string;
  readonly toolCalls?: readonly { readonly name: string }[];
}

/** Renders the question for a message or reply that an assistant's check has held. A deleted conversation's question has no input. */
function wordsOfCheck(held: string, fields: Record<string, unknown>): string {
  const asked = `May this ${held} pass${whereOf(fields)}? If you refuse, the user will read your reason.`;
  const input = fields["input"] as CheckInput | undefined;
  if (!input) return asked;
  const calls = input.toolCalls?.map(({ name }) => name).join(", ");
  const parts = [
    `Reason: "${input.reason}"`,
    calls && `Calls: ${calls}.`,
    input.text && `Text: ${input.text}`,
  ];
  return [asked, ...parts.filter(Boolean)].join(" ");
}

function wordsOf(value: unknown): string {
  if (typeof value === "string" && value.trim() !== "") return value;
  if (typeof value !== "object" || value === null || Array.isArray(value))
    return JSON.stringify(value);
  const fields = value as Record<string, unknown>;
  const tool = toolOf(value);
  if (tool && typeof fields["held"] === "string") return wordsOfCheck(fields["held"], fields);
  if (tool) {
    const input = JSON.stringify(fields["input"] ?? {});
    return `May the tool ${tool} run${whereOf(fields)} with ${input}?`;
  }
  const title = TITLES.map((name) => fields[name]).find((one) => typeof one === "string");
  const plain = Object.entries(fields).filter(([, one]) => typeof one !== "object");
  return title || plain.map((pair) => pair.join(": ")).join(", ") || JSON.stringify(value);
}
