import { MeshError, quote, type ConversationEntry } from "@plexus/core";
import { toOpenAi } from "./openai.ts";
import {
  ORIGINAL,
  type Call,
  type Json,
  type MessageFormat,
  type NeutralMessage,
} from "./neutral-message.ts";
import { toUi } from "./to-ui.ts";

const WRITERS = { ui: toUi, openai: toOpenAi };

/** Writes the entries of a branch, the oldest first, as messages. Throws `INVALID_INPUT` for an unknown format. */
export function exported(entries: Iterable<ConversationEntry>, format: MessageFormat): Json[] {
  if (!Object.hasOwn(WRITERS, format)) {
    throw new MeshError("INVALID_INPUT", `The format is "ui" or "openai", not ${quote(format)}.`);
  }
  return neutralMessagesIn(entries).flatMap((said) =>
    said.original?.format === format ? said.original.messages : WRITERS[format](said),
  );
}

function neutralMessagesIn(entries: Iterable<ConversationEntry>): NeutralMessage[] {
  const all = new Map<string, NeutralMessage>();
  const calls = new Map<string, Call>();
  /** The message of each turn. A turn that continues another shares its message. */
  const answers = new Map<string | undefined, NeutralMessage & { readonly role: "assistant" }>();
  /** The calls that need approval, by the ids of their questions. */
  const asked = new Map<string, Call | undefined>();
  for (const entry of entries) {
    if (entry.type === "message") {
      const { id, text, attachments = [], metadata } = entry;
      all.set(id, { role: "user", id, text, attachments, metadata });
    } else if (entry.type === "turn-start") {
      const { turn: id, continues, regenerates, metadata } = entry;
      const said = answers.get(continues) ?? { role: "assistant", id, steps: [], metadata };
      answers.set(id, said);
      all.set(said.id, said);
      // A regeneration replaces the last text, and keeps the calls.
      const replaced = answers.get(regenerates);
      if (replaced === undefined || replaced.steps.at(-1)?.calls.length) continue;
      replaced.steps.pop();
      delete replaced.original;
    } else if (entry.type === "question" && !entry.outputSchema && !entry.from) {
      asked.set(entry.id, calls.get(entry.call.id));
    } else if (entry.type === "answer") {
      const { id, approved, reason } = entry;
      const approval = { id, approved, ...(reason && { reason }) };
      Object.assign(asked.get(id) ?? {}, { approval });
    } else if (entry.type === "reply") {
      const made = entry.toolCalls.map(({ id, name, input }): Call => ({
        id,
        name,
        input,
        state: "open",
      }));
      for (const call of made) calls.set(call.id, call);
      const parts = entry.parts && [...entry.parts];
      answers.get(entry.turn)?.steps.push({ text: entry.text, calls: made, parts });
    } else if (entry.type === "tool-result") {
      const { call, failed, fullOutput, output, written, approval } = entry;
      const result = { output: fullOutput ?? output, written, state: failed ? "failed" : "done" };
      Object.assign(calls.get(call.id) ?? {}, result, approval && { approval });
    } else if (entry.type === "note" && entry.mark === "original") {
      const said = ORIGINAL.in(entry)!;
      if ("role" in said) all.set(said.id, said);
      else Object.assign(all.get(said.id) ?? {}, { original: said.original });
    }
  }
  return [...all.values()];
}
