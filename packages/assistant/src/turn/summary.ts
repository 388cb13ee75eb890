import type { Summarise, Summary, SummaryFailure, SummaryOptions } from "@plexus/core";
import type { Assistant } from "../assistant.ts";
import { refusalIn } from "../prompt/refusal.ts";
import { roomForFiles } from "../files/room.ts";
import { askOf, charged, withBytes } from "./reply.ts";
import type { TurnSetting } from "./context/setting.ts";
import { costOf } from "./turn-end.ts";
import { noteOf } from "../log/notes.ts";

/** Default token count above which a summary replaces older messages, so that a turn's cost does not grow with the conversation. */
const SUMMARY_TOKENS = 32_000;

/** The option `summary` of an assistant, or its default. */
export function summaryOptions({ summary }: Assistant): SummaryOptions {
  return summary ?? { maxTokens: SUMMARY_TOKENS };
}

/** Calls the user's `onSummary`. The turn does not wait for the callback, and an error from it is only logged. */
export function notifyOfSummary({ assistant, mesh, thread }: TurnSetting, made?: Summary): void {
  const notify = async () => assistant.summary?.onSummary?.(made);
  notify().catch((err: unknown) => {
    const fields = { err, assistant: assistant.name, conversation: thread };
    mesh.log.warn(fields, `onSummary of assistant ${assistant.name} has failed`);
  });
}

/** Makes the function that asks for a summary. A failure is recorded like an answer, and the turn goes on without the summary. */
export function summarizer(setting: TurnSetting): Summarise {
  const { assistant, models, effects, mesh, thread } = setting;
  const { route } = summaryOptions(assistant);
  return async (name, ask) => {
    const note = await effects.record(name, async (idempotencyKey) => {
      using _ = await roomForFiles(effects, ask.messages);
      const request = await withBytes(setting, ask.tools ? askOf(setting, ask, "summary") : ask);
      try {
        const answer = await charged(setting, (options) =>
          models.generate(route ?? setting.route, request, { ...options, idempotencyKey }),
        );
        return { ...noteOf(answer.text), cost: costOf(answer) };
      } catch (err) {
        effects.signal.throwIfAborted();
        const fields = { err, assistant: assistant.name, conversation: thread };
        mesh.log.warn(fields, `a summary for assistant ${assistant.name} has failed`);
        return { ...noteOf(""), failed: failureOf(err) };
      }
    });
    return "failed" in note ? { failed: note.failed } : note.value;
  };
}

/** Classifies a failed summary. Only a filter's refusal skips messages permanently, since an operator may fix the cause of any other. */
function failureOf(error: unknown): SummaryFailure {
  const cause = refusalIn(error, true)?.cause;
  if (cause === "size") return "tooLong";
  return cause === "filter" ? "refused" : "unavailable";
}
