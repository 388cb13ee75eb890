import { MeshError, quote, type Attachment } from "@plexus/core";
import { z } from "zod";
import type { OutputAnswer } from "../client/output-answer.ts";
import { MAX_QUESTIONS } from "../log/state.ts";

/** A message of the user. */
export interface UserMessage {
  readonly id: string;
  readonly text: string;
  readonly attachments: readonly Attachment[];
}

/** The user's response to a request for approval. */
export interface Approval {
  readonly question: string;
  readonly call: string;
  readonly approved: boolean;
  readonly reason?: string | undefined;
}

/** The value or the error that a page has given a call with `addToolOutput`. */
export interface PostedOutput {
  readonly call: string;
  readonly answer: OutputAnswer;
  /** True if the call is in the message that the response continues. */
  readonly isShown: boolean;
}

/** The parsed request in a POST from `useChat` to the conversation `id`. */
export type UiRequest = { readonly id: string; readonly outputs?: readonly PostedOutput[] } & (
  | {
      readonly type: "send" | "regenerate";
      readonly said: UserMessage;
      readonly pageContext: unknown;
      /** The message that the page edits, or whose answer it regenerates. */
      readonly messageId?: string | null | undefined;
    }
  | { readonly type: "approve"; readonly approvals: readonly Approval[] }
);

const Id = z.string().min(1).max(200);
const Message = z.object({
  id: Id,
  role: z.string(),
  parts: z.array(z.looseObject({ type: z.string() })),
});
/** The POST body. A page posts all of its messages, but only one is validated in full. */
const Body = z.looseObject({
  id: z.string(),
  messages: z.array(z.unknown()).min(1),
  trigger: z.enum(["submit-message", "regenerate-message"]).optional(),
  messageId: z.string().nullish(),
});
const Text = z.object({ text: z.string() });
const File = z.object({ mediaType: z.string(), url: z.string(), filename: z.string().optional() });
const Responded = z.object({
  toolCallId: z.string(),
  approval: z.object({ id: Id, approved: z.boolean(), reason: z.string().max(2_000).optional() }),
});

/**
 * Extracts the new content of a body: the user's last message with the fields that the page added, or responses to approvals. Throws
 * `INVALID_INPUT`.
 */
export function parseUiRequest(body: unknown): UiRequest {
  const { id, messages, trigger, messageId, ...added } = parse(Body, body, "body");
  const pageContext = Object.keys(added).length > 0 ? added : undefined;
  const read = (at: number) => parse(Message, messages[at], `body.messages.${at}`);
  if (trigger === "regenerate-message") {
    const at = messages.findLastIndex((one) => fieldOf(one, "role") === "user");
    const said = userMessageIn(at < 0 ? undefined : read(at));
    return { id, type: "regenerate", said, pageContext, messageId };
  }
  const named = messageId ? messages.findIndex((one) => fieldOf(one, "id") === messageId) : -1;
  const meant = read(named < 0 ? messages.length - 1 : named);
  const outputs = outputsIn(messages, meant.role === "assistant" ? meant.id : undefined);
  if (meant.role !== "assistant")
    return { id, type: "send", said: userMessageIn(meant), pageContext, messageId, outputs };
  const approvals = meant.parts
    .filter((part) => part["state"] === "approval-responded")
    .map((part): Approval => {
      const { toolCallId, approval } = parse(Responded, part, "part");
      const { id: question, approved, reason } = approval;
      return { question, call: toolCallId, approved, reason };
    });
  if (approvals.length + outputs.length > 0 && approvals.length <= MAX_QUESTIONS) {
    return { id, type: "approve", approvals, outputs };
  }
  const text = `Send a message of the user, or one of the assistant with 1 to ${MAX_QUESTIONS} responses to approvals, or with the output of a tool that the user answers.`;
  throw new MeshError("INVALID_INPUT", text);
}

/**
 * Finds the tool outputs that the server may not have. The server marks a call `providerExecuted: false` while the call waits for the page,
 * and `true` once it has a result. In the `continued` message an unmarked call counts too, for clients that build their own parts.
 */
function outputsIn(messages: readonly unknown[], continued: string | undefined): PostedOutput[] {
  return messages.flatMap((message) => {
    const parts = fieldOf(message, "parts");
    if (fieldOf(message, "role") !== "assistant" || !Array.isArray(parts)) return [];
    const isShown = continued !== undefined && fieldOf(message, "id") === continued;
    return parts.flatMap((part): PostedOutput[] => {
      const {
        state,
        providerExecuted = !isShown,
        toolCallId: call,
        output,
        errorText,
      } = Object(part) as Record<string, unknown>;
      if (providerExecuted || typeof call !== "string") return [];
      if (state === "output-available") return [{ call, answer: { output }, isShown }];
      const error = typeof errorText === "string" ? errorText : "";
      return state === "output-error" ? [{ call, answer: { error }, isShown }] : [];
    });
  });
}

function fieldOf(message: unknown, key: string): unknown {
  return (Object(message) as Record<string, unknown>)[key];
}

function userMessageIn(message: z.output<typeof Message> | undefined): UserMessage {
  if (message?.role !== "user") {
    const text = `Send a message with the role "user", not ${quote(message?.role)}.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const all = <T>(type: string, schema: z.ZodType<T>): T[] =>
    message.parts.filter((one) => one.type === type).map((one) => parse(schema, one, "part"));
  return {
    id: message.id,
    text: all("text", Text)
      .map(({ text }) => text)
      .join("\n"),
    attachments: all("file", File).map(({ mediaType, url, filename }) =>
      filename === undefined ? { mediaType, url } : { mediaType, url, name: filename },
    ),
  };
}

function parse<T>(schema: z.ZodType<T>, value: unknown, what: string): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  throw new MeshError("INVALID_INPUT", `${[what, ...path].join(".")}: ${message}.`);
}
