import { truncateMiddle } from "@plexus/core";
import type { Answer } from "../answers/answer.ts";
import type { Message, ToolCall } from "../base/model.ts";
import type { CallContent } from "./record.ts";
import type { Redaction } from "./redaction.ts";

/** Length limit of each logged text, in characters. */
const MAX_TEXT = 16_000;
const MAX_PROMPT = 48_000;

/** Builds the logged content of a call. Texts are redacted before they are truncated, because half a secret matches no rule. */
export function contentOf(
  redaction: Redaction,
  messages: readonly Message[],
  answer: Answer | undefined,
  error: unknown,
): CallContent {
  const text = (whole: string): string => cut(redaction.text(whole));
  const data = (whole: unknown): unknown => {
    const clean = redaction.data(whole);
    const json = JSON.stringify(clean) ?? "";
    return json.length > MAX_TEXT ? cut(json) : clean;
  };
  const tools = (calls: readonly ToolCall[] = []) =>
    calls.length > 0 && {
      toolCalls: calls.map(({ id, name, input }) => ({ id, name, input: data(input) })),
    };
  const turn = (one: Message): Message =>
    one.role === "tool"
      ? {
          role: one.role,
          results: one.results.map((result) => ({ ...result, output: data(result.output) })),
        }
      : {
          role: one.role,
          text: text(one.text),
          ...(one.role === "assistant" && tools(one.toolCalls)),
        };
  const newest: Message[] = [];
  let left = messages.length - 1;
  for (let room = MAX_PROMPT; left > 0 && room > 0; left--) {
    newest.unshift(turn(messages[left]!));
    room -= JSON.stringify(newest[0]).length;
  }
  if (left > 0) newest.unshift({ role: "system", text: `[${left} messages are not kept]` });
  return {
    prompt: [...messages.slice(0, 1).map(turn), ...newest],
    ...(answer && { answer: text(answer.text), ...tools(answer.toolCalls) }),
    ...(error instanceof Error && { error: text(error.message) }),
  };
}

function cut(text: string): string {
  return truncateMiddle(text, MAX_TEXT, `\n[${text.length - MAX_TEXT} characters are not kept]\n`);
}
