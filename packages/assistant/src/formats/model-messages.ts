import { quote, type Attachment } from "@plexus/core";
import { z } from "zod";
import { outputForModel } from "../ai-sdk/output.ts";
import {
  Part,
  Text,
  addCall,
  addReply,
  addText,
  asObject,
  contentIn,
  fileOf,
  notRun,
  providerResult,
  read,
  takeCall,
  unkept,
  userMessage,
} from "./reading.ts";
import {
  deniedText,
  refusal,
  urlOf,
  type Call,
  type Json,
  type NeutralMessage,
  type Step,
} from "./neutral-message.ts";

/* The fields `args`, `result`, `isError` and `mimeType` are those of the AI SDK's version 4. */

const Message = z.strictObject({
  id: z.string().max(200).nullish(),
  role: z.enum(["system", "user", "assistant", "tool"]),
  content: z.union([z.string(), z.array(Part)]),
  providerOptions: z.unknown().optional(),
});
const Named = z.object({ toolCallId: z.string(), toolName: z.string().min(1) });
const Output = z.discriminatedUnion("type", [
  z.object({
    type: z.enum(["text", "json", "error-text", "error-json"]),
    value: z.unknown().optional(),
  }),
  z.object({ type: z.literal("content"), value: z.array(Part) }),
  z.object({ type: z.literal("execution-denied"), reason: z.string().optional() }),
]);
const Request = z.object({ approvalId: z.string(), toolCallId: z.string() });
const Response = z.object({
  approvalId: z.string(),
  approved: z.boolean(),
  reason: z.string().optional(),
});
const File = z.object({
  data: z.string("A file needs its bytes or a URL"),
  mediaType: z.string(),
  filename: z.string().optional(),
});

/** Whether a message has a field or a part that only the AI SDK's `ModelMessage`s have. */
export function isModelMessage(message: unknown): boolean {
  const { content, providerOptions } = Object(message) as Json;
  const parts = Array.isArray(content) ? content.map((one) => Object(one) as Json) : [];
  return (
    providerOptions !== undefined ||
    parts.some(
      ({ type, data }) =>
        /^(?:tool-|reasoning|image$|custom$)/.test(String(type)) || (type === "file" && data),
    )
  );
}

/** Reads the AI SDK's `ModelMessage`s. Throws `INVALID_INPUT`. */
export function fromModelMessages(messages: readonly unknown[]): NeutralMessage[] {
  const all: NeutralMessage[] = [];
  const answers = new AnswerReader();
  for (const [at, given] of messages.entries()) {
    const place = `messages.${at}`;
    const { id: own, role, content } = read(Message, given, place);
    const id = own || `imported-${at}`;
    if (role === "user") {
      all.push(userMessage(id, contentIn(content, place, attachmentIn), place));
    } else if (role === "system") {
      const text = contentIn(content, place).texts.join("\n");
      const original = { format: "openai" as const, messages: [{ role, content: text }] };
      all.push({ role, id, text, original });
    } else {
      const parts = typeof content === "string" ? [{ type: "text", text: content }] : content;
      const step: Step = { text: "", calls: [], parts: [] };
      for (const [index, part] of parts.entries()) {
        if (role === "tool") answers.addOutcome(part, `${place}.content.${index}`);
        else answers.addToReply(step, part, `${place}.content.${index}`);
      }
      if (role === "assistant") addReply(all, id, step);
    }
  }
  return all;
}

/** Reads the parts of replies, and gives each call the approval and the result that later parts have for it. */
class AnswerReader {
  /** The calls without a result. */
  readonly #open: Call[] = [];
  /** The step of each call that a provider has executed. */
  readonly #ofProvider = new Map<Call, Step>();
  readonly #asked = new Map<string, Call | undefined>();

  addToReply(step: Step, part: Part, place: string): void {
    const [{ type }, parts] = [part, step.parts!];
    if (type === "text") addText(step, read(Text, part, place));
    else if (type === "reasoning") parts.push({ type, id: place, ...read(Text, part, place) });
    else if (type === "file" || type === "reasoning-file") {
      const file = fileIn(part, place);
      parts.push({ type, mediaType: file.mediaType, url: urlOf(file) });
    } else if (type === "tool-call") {
      const { toolCallId: id, toolName: name } = read(Named, part, place);
      const input = asObject(part["input"] ?? part["args"] ?? {});
      const call = notRun({ id, name, input });
      if (part["providerExecuted"] === true) {
        parts.push({ type: "provider-call", id, name, input });
        this.#ofProvider.set(call, step);
      } else addCall(step, call);
      // A result belongs to the newest reply that has its id, and there to the first such call.
      const newest = this.#open.findLastIndex((one) => step.calls.includes(one));
      this.#open.splice(newest + 1, 0, call);
    } else if (type === "tool-approval-request") {
      const { approvalId, toolCallId } = read(Request, part, place);
      this.#asked.set(
        approvalId,
        this.#open.find(({ id }) => id === toolCallId),
      );
    } else if (type !== "custom") this.addOutcome(part, place);
  }

  addOutcome(part: Part, place: string): void {
    if (part.type === "tool-approval-response") {
      const { approvalId: id, approved, reason } = read(Response, part, place);
      const call = this.#asked.get(id);
      if (call === undefined) throw refusal(place, `No call waits for the approval ${quote(id)}.`);
      call.approval = { id, approved, ...(reason && { reason }) };
      if (!approved) call.output = deniedText(reason);
      return;
    }
    if (part.type !== "tool-result") throw unkept(part, place);
    const { toolCallId: id } = read(Named, part, place);
    const call = Object.assign(takeCall(this.#open, "id", id, place), resultIn(part, place));
    const parts = this.#ofProvider.get(call)?.parts ?? [];
    const after = parts.findLastIndex((one) => one.type === "provider-call" && one.id === id);
    parts.splice(after + 1, 0, providerResult(call));
  }
}

function resultIn(part: Part, place: string): Pick<Call, "output" | "state"> {
  if ("result" in part && !("output" in part))
    return { output: part["result"], state: part["isError"] ? "failed" : "done" };
  const output = read(Output, part["output"], `${place}.output`);
  if (output.type === "execution-denied")
    return { output: deniedText(output.reason), state: "failed" };
  if (output.type.startsWith("error-")) return { output: output.value, state: "failed" };
  try {
    return { output: outputForModel(output), state: "done" };
  } catch {
    throw refusal(`${place}.output`, "Each item needs a text, its bytes or a URL.");
  }
}

function attachmentIn(part: Part, place: string): Attachment | undefined {
  return ["file", "image"].includes(part.type) ? fileIn(part, place) : undefined;
}

function fileIn(part: Part, place: string): Attachment {
  const source = part["image"] ?? part["data"];
  const { data: bytes, url, text } = Object(source) as Json;
  const given =
    typeof text === "string" ? Buffer.from(text).toString("base64") : (bytes ?? url ?? source);
  const named =
    part["mediaType"] ?? part["mimeType"] ?? (part.type === "image" ? "image" : undefined);
  const { data, mediaType, filename } = read(
    File,
    { ...part, data: given, mediaType: named },
    place,
  );
  const type = mediaType.includes("/") ? mediaType : `${mediaType}/*`;
  return fileOf(data.includes(":") ? { url: data } : { data }, type, filename);
}
