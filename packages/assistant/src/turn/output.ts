import { MeshError, type ReplyEntry } from "@plexus/core";
import type { Answer, Ask, JsonForm, JsonSchema } from "@plexus/llm";
import { OUTPUT, OUTPUT_EFFECT } from "../log/transcript.ts";
import { hasChecks } from "./context/verdict.ts";
import type { TurnSetting } from "./context/setting.ts";

/**
 * Asks the model for one step of a turn that must end with an object, with one repair attempt. The last answer counts, and all are paid
 * for. Many providers cannot enforce a schema together with tools, so the prompt then states the schema and the repair has no tools.
 */
export async function askForObject(
  form: JsonForm,
  ask: Ask,
  generate: (ask: Ask, place: string) => Promise<Answer>,
): Promise<Answer[]> {
  const first = await generate(askWithSchema(form.schema, ask), "");
  const repair = repairOf(form, ask, first);
  return repair ? [first, await generate(repair, ":repair")] : [first];
}

/** The request that has a model correct its `first` answer. Undefined if the answer needs no repair. */
export function repairOf(form: JsonForm, ask: Ask, first: Answer): Ask | undefined {
  const { tools: _, ...plain } = ask;
  const { schema } = form;
  const read = first.toolCalls.length === 0 && form.readText(first.text);
  // A model that was cut off would be cut off again.
  if (!read || "value" in read || first.finishReason === "length") return undefined;
  const text = `Your answer does not match the schema. ${read.problem}\nAnswer again, with nothing but the corrected JSON.`;
  const messages = [
    ...(ask.messages ?? []),
    { role: "assistant", text: first.text.trim() || "(nothing)" } as const,
    { role: "user", text } as const,
  ];
  return { ...plain, messages, schema };
}

/** The first request of a step that may end with an object. */
export function askWithSchema(schema: JsonSchema, ask: Ask): Ask {
  const rule = `Your final answer, once you call no more tools, is nothing but JSON that matches this schema:\n${JSON.stringify(schema)}`;
  const system = [ask.system, rule].filter(Boolean).join("\n\n");
  return ask.tools ? { ...ask, system } : { ...ask, schema };
}

/** Records the object of a final reply for the end of the turn. Rejects with `INVALID_OUTPUT`. */
export async function keepOutput(setting: TurnSetting, reply: ReplyEntry): Promise<void> {
  const value = objectIn(setting, reply);
  if (value) await setting.effects.record(OUTPUT_EFFECT, () => OUTPUT.of(value.value));
}

/** Parses a final reply with the `output` schema. Returns undefined if the reply need not be an object. Throws `INVALID_OUTPUT`. */
export function objectIn(
  setting: TurnSetting,
  { text, toolCalls, finishReason }: ReplyEntry,
): { readonly value: unknown } | undefined {
  const { form, assistant } = setting;
  if (form === undefined || toolCalls.length > 0) return undefined;
  const read = form.readText(text);
  if ("value" in read) return { value: read.value };
  // Omit the validation problem if there are `after` checks: it may quote the unchecked text, and readers get the error.
  const problem = hasChecks(setting, "after") ? "" : ` ${read.problem}`;
  const why = finishReason === "length" ? " It was cut off: raise maxTokens." : problem;
  const message = `The answer of ${assistant.name} does not match its output schema.${why}`;
  throw new MeshError("INVALID_OUTPUT", message);
}
