import { MeshError, quote, type Attachment, type MessageEntry } from "@plexus/core";
import { z } from "zod";
import type { OutputAnswer } from "../client/output-answer.ts";
import { MAX_QUESTIONS } from "../log/state.ts";

/** A message of the user. */
export interface UserMessage {
  readonly id: string;
  readonly text: string;
  readonly attachments: readonly Attachment[];
  readonly ui: Pick<MessageEntry, "parts" | "metadata">;
}

export const PAGE_HISTORIES = ["strict", "recent", "ignored"] as const;
export type PageHistory = (typeof PAGE_HISTORIES)[number];

/** A request's account of the messages that its page shows. */
export interface PageList {
  /** The messages before the one that is sent. */
  readonly earlier: readonly {
    readonly id: string;
    readonly isUser: boolean;
    /** True if the message has the status with which a route ends a stored answer. */
    readonly wasStored: boolean;
    /** The text of a user's message. Empty if the request has only its id. */
    readonly text: string;
  }[];
  /** True if an empty list means an empty page. Other clients drop the earlier messages to keep their requests small. */
  readonly isWhole: boolean;
  /** The ids of the messages that the page has shown, on any branch. */
  readonly seen: ReadonlySet<string> | undefined;
  /** True if the request lists its page's messages, unlike a bare `{ id, message }`. */
  readonly isListed: boolean;
  /** True if the route refuses a request that an outdated page could have sent as well as a current one. */
  readonly isStrict: boolean;
  /** True if a message that arrives between the comparison and the command makes the request fail. */
  readonly isExclusive: boolean;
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
      /** With `infer`, the page has posted one `message` without a trigger, and the stored messages decide. */
      readonly type: "send" | "regenerate" | "infer";
      /** Absent if the page regenerates, and posts no message. */
      readonly said: UserMessage | undefined;
      /** Absent if the route ignores the page's list. */
      readonly list: PageList | undefined;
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
  metadata: z.unknown().optional(),
  /** `followChat` adds the ids and roles of the messages before this one, and the ids of all that the page has shown. */
  plexusPage: z.object({ earlier: z.array(z.unknown()), seen: z.array(z.string()) }).optional(),
});
/** The POST body. A page posts its `messages` or one `message`. Only one is validated in full. */
const Body = z.looseObject({
  id: z.string(),
  messages: z.array(z.unknown()).min(1).optional(),
  seenMessageIds: z.array(z.string()).optional(),
  trigger: z.enum(["submit-message", "regenerate-message"]).optional(),
  messageId: z.string().nullish(),
});
const Text = z.object({ text: z.string() });
const File = z.object({
  mediaType: z.string(),
  url: z.string(),
  filename: z.string().optional(),
  /** Vercel's chatbot has the file's name here. */
  name: z.string().optional().catch(undefined),
});
const Data = z.object({
  id: z.string().optional().catch(undefined),
  data: z.unknown().default(null),
});
const Responded = z.object({
  toolCallId: z.string(),
  approval: z.object({ id: Id, approved: z.boolean(), reason: z.string().max(2_000).optional() }),
});

/**
 * Extracts the new content of a body: the user's last message with the fields that the page added, or responses to approvals. Throws
 * `INVALID_INPUT`.
 */
export function parseUiRequest(body: unknown, history: PageHistory): UiRequest {
  const {
    id,
    messages: posted,
    trigger,
    messageId,
    seenMessageIds,
    ...added
  } = parse(Body, body, "body");
  const messages = posted ?? (added["message"] === undefined ? [] : [added["message"]]);
  if (!posted) delete added["message"];
  const pageContext = Object.keys(added).length > 0 ? added : undefined;
  const read = (at: number) =>
    parse(Message, messages[at], posted ? `body.messages.${at}` : "body.message");
  // assistant-ui's transport adds these two fields when it posts its whole list.
  const isAssistantUi = "tools" in added && "metadata" in added;
  function listBefore(at: number): PageList | undefined {
    if (history === "ignored") return undefined;
    const followed = at < 0 ? undefined : read(at).plexusPage;
    const inBody = idsIn(messages.slice(0, at));
    const byId = new Map(inBody.map((one) => [one.id, one]));
    const earlier = followed
      ? idsIn(followed.earlier).map((one) => byId.get(one.id) ?? one)
      : inBody;
    const seen = seenMessageIds ?? followed?.seen;
    const isListed = posted !== undefined || followed !== undefined;
    const isStrict = history === "strict";
    const isWhole = isStrict || seenMessageIds !== undefined || isAssistantUi;
    // A page's own unanswered message may still be on its way to the host.
    const isExclusive = isStrict && isListed && !earlier.at(-1)?.isUser;
    return {
      earlier,
      isListed,
      isStrict,
      isExclusive,
      isWhole: isListed && isWhole,
      seen: seen && new Set(seen),
    };
  }
  if (trigger === "regenerate-message") {
    const at = messages.findLastIndex((one) => fieldOf(one, "role") === "user");
    const said = at < 0 && !posted ? undefined : userMessageIn(at < 0 ? undefined : read(at));
    return { id, type: "regenerate", said, list: listBefore(at), pageContext, messageId };
  }
  if (messages.length === 0)
    throw new MeshError("INVALID_INPUT", "Send body.messages, or the new message as body.message.");
  const named = messageId ? messages.findIndex((one) => fieldOf(one, "id") === messageId) : -1;
  const at = named < 0 ? messages.length - 1 : named;
  const meant = read(at);
  const outputs = outputsIn(messages, meant.role === "assistant" ? meant.id : undefined);
  if (meant.role !== "assistant") {
    const type = trigger === undefined && !posted ? "infer" : "send";
    return {
      id,
      type,
      said: userMessageIn(meant),
      list: listBefore(at),
      pageContext,
      messageId,
      outputs,
    };
  }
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

function idsIn(messages: readonly unknown[]): PageList["earlier"] {
  return messages.flatMap((one) => {
    const id = fieldOf(one, "id");
    const wasStored = fieldOf(fieldOf(one, "metadata"), "status") === "completed";
    const isUser = fieldOf(one, "role") === "user";
    const text = isUser ? textIn(fieldOf(one, "parts")) : "";
    return typeof id === "string" ? { id, isUser, wasStored, text } : [];
  });
}

/** Joins the text parts of a message that has not been validated. */
export function textIn(parts: unknown): string {
  return (Array.isArray(parts) ? parts : [])
    .map((part) => fieldOf(part, "type") === "text" && fieldOf(part, "text"))
    .filter((text) => typeof text === "string")
    .join("\n");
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
  const parts = message.parts.flatMap((part): NonNullable<MessageEntry["parts"]> => {
    const { type } = part;
    if (type === "text") return [{ type, ...parse(Text, part, "part") }];
    if (type === "file") return [{ type }];
    if (!type.startsWith("data-")) return [];
    const { id, data } = parse(Data, part, "part");
    return [{ type: type as `data-${string}`, ...(id !== undefined && { id }), data }];
  });
  const isPlain = parts.every(
    ({ type }, at) => type === "file" || (type === "text" && at === parts.length - 1),
  );
  const { metadata } = message;
  return {
    id: message.id,
    ui: { ...(!isPlain && { parts }), ...(metadata !== undefined && { metadata }) },
    text: textIn(parts),
    attachments: all("file", File).map(({ mediaType, url, name, filename = name }) =>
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
