import { isObject, outputText, type Attachment } from "@plexus/core";
import { z } from "zod";
import {
  Part,
  addCall,
  addReply,
  addText,
  asObject,
  contentIn,
  fileOf,
  notRun,
  read,
  takeCall,
  userMessage,
} from "./reading.ts";
import {
  NO_RESULT,
  urlOf,
  type Call,
  type Json,
  type NeutralMessage,
  type Step,
} from "./neutral-message.ts";

const Content = z.union([z.string(), z.array(Part)]).nullish();
type Content = z.output<typeof Content>;
const Unused = z.null("This field cannot be kept. Remove it").optional();
const name = z.string().nullish();
/** Fields of OpenAI's SDK, its fine-tuning files, OpenRouter and LiteLLM that are kept only for the export. */
const ForExport = z.unknown().optional();
const Annotation = z.object({
  url_citation: z.object({ url: z.string(), title: z.string().nullish() }).nullish(),
});
const Called = z.object({
  name: z.string().min(1),
  arguments: z.union([z.string().transform(inputIn), z.looseObject({})]),
});
const Message = z.discriminatedUnion("role", [
  z.strictObject({
    role: z.enum(["system", "developer", "user"]),
    content: Content,
    name,
    weight: ForExport,
  }),
  z.strictObject({ role: z.literal("function"), content: Content, name: z.string() }),
  z.strictObject({ role: z.literal("tool"), content: Content, tool_call_id: z.string(), name }),
  z.strictObject({
    role: z.literal("assistant"),
    content: Content,
    name,
    refusal: z.string().nullish(),
    reasoning_content: z.string().nullish(),
    reasoning: z.string().nullish(),
    annotations: z.array(Annotation).nullish(),
    parsed: ForExport,
    reasoning_details: ForExport,
    thinking_blocks: ForExport,
    provider_specific_fields: ForExport,
    audio: Unused,
    weight: ForExport,
    function_call: Called.optional(),
    tool_calls: z
      .array(
        z.object({
          id: z.string(),
          type: z.literal("function").optional(),
          function: Called,
        }),
      )
      .nullish(),
  }),
]);
const Refusal = z.object({ refusal: z.string() });
const Image = z.object({
  image_url: z.object({ url: z.string(), detail: z.enum(["auto", "low", "high"]).optional() }),
});
const File = z.object({
  file: z.object({
    file_data: z.string("A file needs its bytes, because a file_id cannot be kept"),
    filename: z.string().optional(),
  }),
});
const Audio = z.object({ input_audio: z.object({ data: z.string(), format: z.string() }) });

/** Reads OpenAI's chat messages. Throws `INVALID_INPUT`. */
export function fromOpenAi(messages: readonly unknown[]): NeutralMessage[] {
  const all: NeutralMessage[] = [];
  /** The calls of the last reply that have no result yet. */
  let open: Call[] = [];
  for (const [at, given] of messages.entries()) {
    const [place, id] = [`messages.${at}`, `imported-${at}`];
    const message = read(Message, withoutNulls(given), place);
    const original = { format: "openai" as const, messages: [given as Json] };
    if (message.role === "tool" || message.role === "function") {
      const call =
        message.role === "tool"
          ? takeCall(open, "id", message.tool_call_id, place)
          : takeCall(open, "name", message.name, place);
      Object.assign(call, { output: outputIn(textIn(message.content, place)), state: "done" });
      all.at(-1)!.original!.messages.push(given as Json);
      continue;
    }
    open = [];
    if (message.role === "assistant") {
      const step = stepOf(message, id, place);
      open = [...step.calls];
      addReply(all, id, step, original);
    } else if (message.role === "user") {
      all.push({ ...userMessage(id, contentIn(message.content, place, fileIn), place), original });
    } else all.push({ role: "system", id, text: textIn(message.content, place), original });
  }
  return all;
}

/** An export from a table gives each message the fields of all roles, and sets the unused ones to null. */
function withoutNulls(message: unknown): unknown {
  if (!isObject(message)) return message;
  return Object.fromEntries(Object.entries(message).filter(([, value]) => value !== null));
}

/** Converts an assistant message to a step. Each call counts as not run until a later message supplies its result. */
function stepOf(
  message: z.output<typeof Message> & { role: "assistant" },
  id: string,
  place: string,
): Step {
  const step: Step = { text: "", calls: [], parts: [] };
  const parts = step.parts!;
  const reasoning = message.reasoning_content || message.reasoning;
  if (reasoning) parts.push({ type: "reasoning", id, text: reasoning });
  const texts = [...contentIn(message.content, place, refusalIn).texts, message.refusal].filter(
    Boolean,
  );
  if (texts.length > 0) addText(step, { text: texts.join("\n") });
  for (const [index, { url_citation: cited }] of (message.annotations ?? []).entries()) {
    if (!cited) continue;
    const { url, title } = cited;
    parts.push({ type: "source-url", sourceId: `${id}-${index}`, url, ...(title && { title }) });
  }
  const older = message.function_call
    ? [{ id: `call-${id}`, function: message.function_call }]
    : [];
  for (const { id: callId, function: called } of [...older, ...(message.tool_calls ?? [])])
    addCall(step, notRun({ id: callId, name: called.name, input: called.arguments }));
  return step;
}

/** Parses a call's arguments, which may be garbled or cut off. */
function inputIn(text: string): unknown {
  try {
    return text === "" ? {} : JSON.parse(text);
  } catch {
    return asObject(text);
  }
}

/** Parses the exported result of a job, so that the model gets its files as files. Any other result stays a text. */
function outputIn(text: string): unknown {
  const parsed = text.startsWith('{"job":"job-') && inputIn(text);
  return "files" in Object(parsed) ? parsed : text;
}

function textIn(content: Content, place: string): string {
  return contentIn(content, place, refusalIn).texts.join("\n");
}

function refusalIn(part: Part, place: string): string | undefined {
  return part.type === "refusal" ? read(Refusal, part, place).refusal : undefined;
}

function fileIn(part: Part, place: string): Attachment | string | undefined {
  if (part.type === "image_url") {
    const { url, detail } = read(Image, part, place).image_url;
    const given = detail !== undefined && detail !== "auto" && { detail };
    return { ...fileOf({ url }, "image/*"), ...given };
  }
  if (part.type === "input_audio") {
    const { data, format } = read(Audio, part, place).input_audio;
    return { mediaType: `audio/${format === "mp3" ? "mpeg" : format}`, data };
  }
  if (part.type !== "file") return refusalIn(part, place);
  const { file_data: data, filename } = read(File, part, place).file;
  return fileOf(data.startsWith("data:") ? { url: data } : { data }, "application/pdf", filename);
}

/**
 * Converts to OpenAI's chat messages. Each call is directly followed by its result, as providers require. The format cannot mark a text
 * that a check has kept from the model, so it gets what the model has read.
 */
export function toOpenAi(said: NeutralMessage): Json[] {
  const { role } = said;
  if (role === "assistant") {
    return said.steps.flatMap(({ text, calls, isWithheld }): Json[] => {
      if (isWithheld) return [];
      if (calls.length === 0) return text === "" ? [] : [{ role, content: text }];
      return [
        { role, content: text || null, tool_calls: calls.map(callOf) },
        ...calls.map(resultOf),
      ];
    });
  }
  if (role === "system") return [{ role, content: said.text }];
  const { forModel = said.text } = said;
  if (forModel === null || said.attachments.length === 0)
    return [{ role, content: forModel ?? "(withheld message)" }];
  const text = forModel === "" ? [] : [{ type: "text", text: forModel }];
  return [{ role, content: [...text, ...said.attachments.map(filePart)] }];
}

function callOf(call: Call): Json {
  const called = { name: call.name, arguments: JSON.stringify(call.input ?? {}) };
  return { id: call.id, type: "function", function: called };
}

function resultOf({ id, name: tool, output, forModel = output, state }: Call): Json {
  const content = state === "open" ? NO_RESULT : outputText({ name: tool, output: forModel });
  return { role: "tool", tool_call_id: id, content };
}

function filePart(file: Attachment): Json {
  const { mediaType, name: filename, detail, data } = file;
  if (mediaType.startsWith("image/"))
    return { type: "image_url", image_url: { url: urlOf(file), ...(detail && { detail }) } };
  const format = { "audio/mpeg": "mp3", "audio/wav": "wav" }[mediaType];
  if (format && data) return { type: "input_audio", input_audio: { data, format } };
  return { type: "file", file: { file_data: urlOf(file), ...(filename && { filename }) } };
}
