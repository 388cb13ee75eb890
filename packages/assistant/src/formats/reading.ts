// The steps that the readers of all formats share.
import {
  checkAttachments,
  quote,
  textProblem,
  type Attachment,
  type MeshError,
  type ReplyPart,
} from "@plexus/core";
import { z } from "zod";
import { NOT_RUN, refusal, type Call, type NeutralMessage, type Step } from "./neutral-message.ts";

export const Part = z.looseObject({ type: z.string() });
export type Part = z.output<typeof Part>;
export const Text = z.object({ text: z.string() });

/** The {@link refusal} of a part whose type is unknown, or does not fit its message's role. */
export function unkept({ type }: { readonly type: string }, place: string): MeshError {
  return refusal(place, `A part of the type ${quote(type)} cannot be kept here. Remove it.`);
}

/** Throws a {@link refusal} that names the first field which does not fit. */
export function read<T>(schema: z.ZodType<T>, value: unknown, place: string): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  throw refusal([place, ...path].join("."), `${message}.`);
}

/** Checks the files of a user's message as `send` does. */
export function userMessage(
  id: string,
  { texts, files }: ReturnType<typeof contentIn>,
  place: string,
): NeutralMessage & { readonly role: "user" } {
  const attachments = checkAttachments(files, place);
  const [undecodable] = attachments.flatMap((file) => textProblem(file) ?? []);
  if (undecodable) throw refusal(place, undecodable);
  return { role: "user", id, text: texts.join("\n"), attachments };
}

/** Closes a call that has no result, because providers refuse a history with an open one. */
export function notRun(call: Omit<Call, "state">): Call {
  return { ...call, output: NOT_RUN, state: "failed" };
}

/** Adds a text part to a step that has `parts`. */
export function addText(
  step: Step,
  { text, ...cited }: { text: string; citations?: object[] },
): void {
  step.text += text;
  step.parts!.push({ type: "text", length: text.length, ...cited });
}

/** Adds a call of one of the assistant's own tools to a step that has `parts`. */
export function addCall(step: Step, call: Call, labels?: object): void {
  step.parts!.push({ type: "call", index: step.calls.push(call) - 1, ...labels });
}

/** Adds a reply to the messages. The replies between two messages of the user become one turn. */
export function addReply(
  all: NeutralMessage[],
  id: string,
  step: Step,
  original?: NeutralMessage["original"],
): void {
  const last = all.at(-1);
  if (last?.role !== "assistant")
    return void all.push({ role: "assistant", id, steps: [step], original });
  last.steps.push(step);
  if (original) last.original?.messages.push(...original.messages);
}

/** Removes the first open call whose `field` has the value that a result names, and returns it. Throws a {@link refusal} if none has. */
export function takeCall(open: Call[], field: "id" | "name", value: string, place: string): Call {
  const at = open.findIndex((call) => call[field] === value);
  if (at < 0) throw refusal(place, `No call waits for the result ${quote(value)}.`);
  return open.splice(at, 1)[0]!;
}

/** The part with the result of a call that a provider has executed. */
export function providerResult({ id, output = null, state }: Call): ReplyPart {
  return { type: "provider-result", id, output, ...(state !== "done" && { failed: true }) };
}

/** Wraps a call's input that was stored as text because it is not JSON. Providers take only objects. */
export function asObject(input: unknown): unknown {
  return typeof input === "object" ? input : { input };
}

/** A file given by a URL or as base64. The type in a `data:` URL wins over `mediaType`. */
export function fileOf(
  source: { url: string } | { data: string },
  mediaType: string,
  name?: string,
): Attachment {
  const stated = "url" in source ? /^data:([^;,]+)/.exec(source.url)?.[1] : undefined;
  return { mediaType: stated ?? mediaType, ...source, ...(name !== undefined && { name }) };
}

/**
 * Reads the texts and files of the message at `place`, and refuses its other parts.
 * @param other reads a part that is no plain text, or returns undefined if the message may not have it
 */
export function contentIn(
  content: string | readonly Part[] | null | undefined,
  place: string,
  other?: (part: Part, place: string) => Attachment | string | undefined,
): { texts: string[]; files: Attachment[] } {
  if (typeof content === "string") return { texts: [content], files: [] };
  const all = (content ?? []).map((part, index) => {
    const here = `${place}.content.${index}`;
    const found = part.type === "text" ? read(Text, part, here).text : other?.(part, here);
    if (found === undefined) throw unkept(part, here);
    return found;
  });
  const texts = all.filter((one) => typeof one === "string");
  return { texts, files: all.filter((one) => typeof one !== "string") };
}
