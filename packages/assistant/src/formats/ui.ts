import { omissible, type Attachment, type MessageEntry, type ReplyPart } from "@plexus/core";
import { z } from "zod";
import {
  Part,
  addCall,
  addText,
  asObject,
  notRun,
  providerResult,
  read,
  unkept,
  userMessage,
} from "./reading.ts";
import {
  deniedText,
  refusal,
  type Call,
  type Json,
  type NeutralMessage,
  type Step,
} from "./neutral-message.ts";
import { checkMarkIn } from "./check-marks.ts";

const Message = z.strictObject({
  /** May be empty: `streamText` sets no id unless it is given `generateMessageId`. */
  id: z.string().max(200),
  role: z.enum(["system", "user", "assistant"]),
  parts: z.array(Part),
  metadata: z.unknown().optional(),
  createdAt: z.unknown().optional(),
});

/* Customers get the fields that these schemas list. Providers' metadata stays in the original message. */
const optional = omissible(z.string());
const Text = z.object({
  text: z.string(),
  citations: omissible(z.array(z.looseObject({}))),
});
const Reasoning = z.object({ id: optional, text: z.string() });
const File = z.object({ mediaType: z.string(), url: z.string(), filename: optional });
const Data = z.object({ id: optional, data: z.unknown().default(null) });
const Url = z.object({ sourceId: z.string(), url: z.string(), title: optional });
const Document = z.object({
  sourceId: z.string(),
  mediaType: z.string(),
  title: z.string(),
  filename: optional,
});
const Labels = z.object({ title: optional, toolMetadata: omissible(z.looseObject({})) });
const Tool = z.object({
  toolCallId: z.string(),
  toolName: optional,
  // oxfmt-ignore
  state: z.enum([
    "input-streaming", "input-available", "approval-requested", "approval-responded", "output-available", "output-error", "output-denied",
  ]),
  errorText: optional,
  approval: z
    .object({ id: z.string(), approved: z.boolean().optional(), reason: optional })
    .optional(),
});

/** Reads the AI SDK's `UIMessage`s. Throws `INVALID_INPUT` for a part that the SDK does not make. */
export function fromUi(messages: readonly unknown[]): NeutralMessage[] {
  return messages.map((given, at): NeutralMessage => {
    const place = `messages.${at}`;
    const { id: own, role, parts, metadata } = read(Message, given, place);
    const id = own || `imported-${at}`;
    const kept = { metadata, original: { format: "ui" as const, messages: [given as Json] } };
    if (role === "assistant")
      return { role, id, steps: stepsIn(parts, place), isCutOff: isCutOff(parts), ...kept };
    const [texts, files]: [string[], Attachment[]] = [[], []];
    const shown = parts.flatMap((part, index): NonNullable<MessageEntry["parts"]> => {
      const here = `${place}.parts.${index}`;
      if (part.type === "custom") return [];
      if (isData(part.type)) return [{ type: part.type, ...read(Data, part, here) }];
      if (part.type === "text") {
        const { text } = read(Text, part, here);
        texts.push(text);
        return [{ type: "text", text }];
      }
      if (part.type !== "file" || role !== "user") throw unkept(part, here);
      const { mediaType, url, filename } = read(File, part, here);
      files.push({ mediaType, url, ...(filename !== undefined && { name: filename }) });
      return [{ type: "file" }];
    });
    if (role === "system") return { role, id, text: texts.join("\n"), ...kept };
    const isPlain = shown.slice(0, files.length).every(({ type }) => type === "file");
    const hasOrder = !isPlain || shown.length > files.length + Math.min(1, texts.length);
    const mark = parts.map(checkMarkIn).find((one) => one !== undefined);
    const forModel = read(
      z.string().nullish(),
      mark,
      `${place}.parts.providerMetadata.plexus.forModel`,
    );
    return {
      ...userMessage(id, { texts, files }, place),
      forModel,
      ...(hasOrder && { parts: shown }),
      ...kept,
    };
  });
}

/** Whether the stream has ended in the middle of a part. Some tools of providers never report a result. */
function isCutOff(parts: readonly Part[]): boolean {
  return (
    parts.some(({ state }) => state === "streaming" || state === "input-streaming") ||
    parts.at(-1)?.["state"] === "input-available"
  );
}

function stepsIn(parts: readonly Part[], place: string): Step[] {
  const steps: Step[] = [];
  const hasMarks = parts.some(({ type }) => type === "step-start");
  let isOver = false;
  for (const [index, part] of parts.entries()) {
    const here = `${place}.parts.${index}`;
    const { type } = part;
    if (type === "custom") continue;
    let step = steps.at(-1);
    if (type === "step-start") {
      // A `step-start` ends the current step unless that has only data parts, which belong to the model's first reply.
      isOver = step?.parts?.some((one) => !isData(one.type)) ?? false;
      continue;
    }
    // Without `step-start` parts, text that follows a call begins a new step.
    if (!hasMarks && (type === "text" || type === "reasoning")) isOver = !!step?.calls.length;
    if (step === undefined || isOver) steps.push((step = { text: "", calls: [], parts: [] }));
    isOver = false;
    if (type === "text" && checkMarkIn(part) === null) step.isWithheld = true;
    if (type === "text") addText(step, read(Text, part, here));
    else if (type === "dynamic-tool" || type.startsWith("tool-")) addToolPart(step, part, here);
    else step.parts!.push(wholePart(part, index, here));
  }
  return steps;
}

function wholePart(part: Part, index: number, place: string): ReplyPart {
  const { type } = part;
  if (isData(type)) return { type, ...read(Data, part, place) };
  switch (type) {
    case "reasoning":
      return { type, id: `reasoning-${index}`, ...read(Reasoning, part, place) };
    case "file":
    case "reasoning-file":
      return { type, ...read(File, part, place) };
    case "source-url":
      return { type, ...read(Url, part, place) };
    case "source-document":
      return { type, ...read(Document, part, place) };
    default:
      throw unkept(part, place);
  }
}

function isData(type: string): type is `data-${string}` {
  return type.startsWith("data-");
}

function addToolPart(step: Step, part: Part, place: string): void {
  const call = { ...callIn(part, place), forModel: checkMarkIn(part) };
  const dynamic = part.type === "dynamic-tool" && { dynamic: true as const };
  const labels = { ...read(Labels, part, place), ...dynamic };
  if (part["providerExecuted"] !== true) return addCall(step, call, labels);
  // A model reads only `calls`. It would take a provider's call for one of the assistant's own tools.
  const { id, name, input } = call;
  step.parts!.push({ type: "provider-call", id, name, input, ...labels });
  if (part["state"] !== "input-available") step.parts!.push(providerResult(call));
}

function callIn(part: Part, place: string): Call {
  const { toolCallId: id, toolName, state, errorText, approval: asked } = read(Tool, part, place);
  const name = part.type === "dynamic-tool" ? toolName : part.type.slice("tool-".length);
  if (!name) throw refusal(place, "The call has no tool's name.");
  const approved = state === "output-denied" ? false : asked?.approved;
  const approval = approved === undefined ? undefined : { id, ...asked, approved };
  const input = part["input"] ?? part["rawInput"] ?? {};
  if (state === "output-available" && part["preliminary"] !== true)
    return { id, name, input, approval, output: part["output"], state: "done" };
  const call = { id, name, input: asObject(input), approval };
  if (approved === false) return { ...call, output: deniedText(asked?.reason), state: "failed" };
  if (state === "output-error") return { ...call, output: errorText ?? "", state: "failed" };
  return notRun(call);
}
