import { describeAttachment, outputText, truncate } from "@plexus/core";
import type { Ask, Message } from "@plexus/llm";

/** One of the messages that precede a replayed model step, as shown in the report or to the judging model. */
export interface Line {
  readonly role: "user" | "assistant" | "tool" | "system";
  readonly text: string;
}

const MAX_MESSAGES = 6;
const MAX_CHARACTERS = 1_500;

/** The last messages of a request, with long texts cut. */
export function excerptOf({ messages = [] }: Ask): Line[] {
  return messages.slice(-MAX_MESSAGES).map((message) => {
    const text = textOf(message);
    return { role: message.role, text: truncate(text, MAX_CHARACTERS, " …") };
  });
}

function textOf(message: Message): string {
  if (message.role === "tool")
    return message.results.map((one) => `${one.name} → ${outputText(one)}`).join("\n");
  const more =
    message.role === "assistant"
      ? message.toolCalls?.map(({ name, input }) => `${name}(${JSON.stringify(input)})`)
      : message.attachments?.map((file) => `[${describeAttachment(file)}]`);
  return [message.text, ...(more ?? [])].filter(Boolean).join("\n");
}
