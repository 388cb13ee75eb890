import type { StubReply } from "./model-behaviour.ts";

/** A request to the stub model, normalized across wire formats. */
export type StubRequest = {
  readonly wire: "openai" | "responses" | "anthropic" | "google" | "bedrock";
  readonly model: string;
  readonly stream: boolean;
  /** The texts of all messages, each with its role. */
  readonly messages: readonly { readonly role: string; readonly text: string }[];
  readonly tools: readonly string[];
  /** The JSON schema that the answer must match, if one was given. */
  readonly schema?: unknown;
  readonly temperature?: number;
  readonly seed?: number;
  readonly maxTokens?: number;
  /** The request's body as it came. */
  readonly body: Record<string, unknown>;
};

type ReplyInput = Pick<StubRequest, "model" | "messages" | "schema">;

/** A reply with all defaults filled in. */
export type FullReply = {
  readonly id: string;
  readonly model: string;
  readonly text: string;
  readonly toolCalls: readonly {
    readonly id: string;
    readonly name: string;
    readonly input: unknown;
  }[];
  readonly usage: { readonly inputTokens: number; readonly outputTokens: number };
  readonly finishReason: NonNullable<StubReply["finishReason"]>;
  readonly reasoning: string;
  readonly rawUsage: Readonly<Record<string, unknown>>;
  readonly rawFinish: string | undefined;
};

/** One provider's HTTP format. */
export type ModelWire = {
  /** Parses a request. Returns undefined if the path or body is not in this format. */
  read(path: string, body: Record<string, unknown>): StubRequest | undefined;
  /** The body of an answer that is not streamed. */
  whole(reply: FullReply): unknown;
  /** The events of a streamed answer. `closing` is the number of final events that signal completion. */
  events(reply: FullReply): {
    readonly events: readonly (string | Uint8Array)[];
    readonly closing: number;
  };
  /** Returns the body of an error response, or of an error event in a stream. */
  error(status: number, message: string): unknown;
  /** Returns the headers of an error response. */
  errorHeaders?(status: number): Record<string, string>;
  /** Returns the event that aborts a stream, if the format does not use the body from `error`. */
  errorEvent?(message: string): string | Uint8Array;
  /** How a stream is sent, if not as server-sent events. */
  readonly framing?: { readonly contentType: string; frame(event: unknown): Uint8Array };
};

const CHARACTERS_PER_TOKEN = 4;
/** The placeholder for an image, a PDF or a sound in the text of a message. */
export const FILE = "[a file]";
const TOKENS_PER_FILE = 1_000;

/** Fills in a reply's defaults. The default text says that it is a stub's, or is the smallest value that matches the schema. */
export function completeReply(request: ReplyInput, reply: StubReply, id: string): FullReply {
  const toolCalls = (reply.toolCalls ?? []).map((call, index) => ({
    id: call.id ?? `call_${id}_${index}`,
    name: call.name,
    input: call.input,
  }));
  const text = reply.text ?? defaultText(request, reply, toolCalls.length > 0);
  const asked = request.messages.reduce((sum, message) => sum + message.text.length, 0);
  const files = request.messages.reduce((sum, one) => sum + one.text.split(FILE).length - 1, 0);
  const answered = text.length + toolCalls.reduce((sum, call) => sum + json(call.input).length, 0);
  return {
    id,
    model: request.model,
    text,
    toolCalls,
    usage: reply.usage ?? {
      inputTokens: tokens(asked) + files * TOKENS_PER_FILE,
      outputTokens: tokens(answered),
    },
    finishReason: reply.finishReason ?? (toolCalls.length > 0 ? "tool-calls" : "stop"),
    reasoning: reply.reasoning ?? "",
    rawUsage: reply.rawUsage ?? {},
    rawFinish: reply.rawFinish,
  };
}

/** Splits a text into stream chunks: words with their trailing space. */
export function pieces(text: string): string[] {
  return text.match(/\s*\S+\s*/g) ?? (text === "" ? [] : [text]);
}

/** The text of a message's content: a string, or a list of parts with texts in them. */
export function contentText(content: unknown): string {
  if (typeof content === "string") return content;
  if (!Array.isArray(content))
    return content === undefined || content === null ? "" : json(content);
  return content
    .map((part: unknown) => {
      if (typeof part === "object" && part !== null && "text" in part) return String(part.text);
      return JSON.stringify(part, withoutFiles) ?? "null";
    })
    .join("\n");
}

/** The keys under which the wire formats hold a file's bytes or URL. */
const FILE_KEYS = new Set(["source", "inlineData", "image_url", "input_audio", "file_data"]);

function withoutFiles(key: string, value: unknown): unknown {
  return FILE_KEYS.has(key) && /"(?:data[":]|bytes"|https:)/.test(json(value)) ? FILE : value;
}

export function json(value: unknown): string {
  return JSON.stringify(value) ?? "null";
}

function tokens(characters: number): number {
  return Math.ceil(characters / CHARACTERS_PER_TOKEN);
}

function defaultText(request: ReplyInput, reply: StubReply, callsTools: boolean): string {
  if (reply.json !== undefined) return json(reply.json);
  if (callsTools) return "";
  if (request.schema !== undefined) return json(smallest(request.schema));
  const last = request.messages.findLast((message) => message.role === "user")?.text ?? "";
  return `[stub model] You said: ${last}`;
}

/** The smallest value that matches a JSON schema of the kinds that zod makes. */
function smallest(schema: unknown): unknown {
  const own = schema as Record<string, unknown>;
  if ("const" in own) return own["const"];
  if (Array.isArray(own["enum"])) return own["enum"][0];
  if ("default" in own) return own["default"];
  const alternatives = own["anyOf"] ?? own["oneOf"];
  if (Array.isArray(alternatives)) return smallest(alternatives[0]);
  const type = Array.isArray(own["type"]) ? own["type"][0] : own["type"];
  if (type === "object") {
    const properties = Object.entries((own["properties"] ?? {}) as Record<string, unknown>);
    return Object.fromEntries(properties.map(([name, inner]) => [name, smallest(inner)]));
  }
  if (type === "array") {
    const count = (own["minItems"] as number | undefined) ?? 0;
    return Array.from({ length: count }, () => smallest(own["items"] ?? {}));
  }
  if (type === "number" || type === "integer") return own["minimum"] ?? 0;
  if (type === "boolean") return false;
  if (type === "null") return null;
  return "stub".padEnd(Number(own["minLength"] ?? 0), "-");
}
