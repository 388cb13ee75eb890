// Reads a recorded answer without Plexus and without a provider's library, so that the test has something to compare with.
import type { RecordedAnswer } from "./data.ts";

// oxlint-disable-next-line typescript/no-explicit-any -- four APIs' bodies, of which only a few fields are read
type Json = any;

/** What an answer holds. `input` is the JSON text of a call's arguments, and undefined if they were not sent as such. */
export interface Contents {
  text: string;
  readonly calls: { name: string; input: string | undefined }[];
  outputTokens: number;
  /** The provider's words, if the answer is an error. */
  error?: string;
}

const READERS: Record<RecordedAnswer["api"], (event: Json, into: Contents) => void> = {
  chat({ choices, usage, x_groq }, into) {
    const { content, tool_calls: calls } = choices?.[0]?.message ?? choices?.[0]?.delta ?? {};
    for (const part of [content ?? []].flat())
      into.text += typeof part === "string" ? part : part.type === "text" ? part.text : "";
    for (const { function: called } of calls ?? []) {
      if (called.name) into.calls.push({ name: called.name, input: "" });
      into.calls.at(-1)!.input += called.arguments ?? "";
    }
    into.outputTokens = (usage ?? x_groq?.usage)?.completion_tokens ?? into.outputTokens;
  },
  responses(event, into) {
    // The last event of a stream repeats the whole response.
    const { status, output = [], usage } = event.response ?? event;
    if (event.response && status === "in_progress") return;
    for (const { type, name, arguments: input, content } of output) {
      if (type === "function_call") into.calls.push({ name, input });
      if (type === "message") for (const { text = "" } of content) into.text += text;
    }
    into.outputTokens = usage?.output_tokens ?? into.outputTokens;
  },
  messages({ content, content_block: begun, delta, usage }, into) {
    for (const { type, text, name, input } of content ?? [begun ?? []].flat()) {
      if (type === "text") into.text += text;
      if (type === "tool_use")
        into.calls.push({ name, input: begun ? undefined : JSON.stringify(input) });
    }
    into.text += delta?.text ?? "";
    into.outputTokens = usage?.output_tokens ?? into.outputTokens;
  },
  gemini({ candidates, usageMetadata }, into) {
    for (const { text = "", thought, functionCall: call } of candidates?.[0]?.content?.parts ??
      []) {
      if (!thought) into.text += text;
      if (call?.name) into.calls.push({ name: call.name, input: JSON.stringify(call.args) });
    }
    into.outputTokens = usageMetadata?.candidatesTokenCount ?? into.outputTokens;
  },
};

export function contentsOf({ api, stream, status, body }: RecordedAnswer): Contents {
  const texts = stream ? (body.match(/(?<=^data: ?)\{.*/gm) ?? []) : [body];
  const contents: Contents = { text: "", calls: [], outputTokens: 0 };
  for (const event of texts.flatMap((text): Json => JSON.parse(text))) {
    const error = event.error ?? event.choices?.[0]?.error;
    if (error || status !== 200) return { ...contents, error: error?.message ?? "" };
    READERS[api](event, contents);
  }
  return contents;
}
