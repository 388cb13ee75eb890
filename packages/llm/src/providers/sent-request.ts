import { createHash } from "node:crypto";
import { changingParts, withCalls, withResults, parseKeepingDigits } from "@plexus/core";
import type {
  JsonSchema,
  Message,
  ModelRequest,
  ToolCall,
  ToolResult,
  ToolSpec,
} from "../base/model.ts";
import { fromStrict, isRecordSchema, toStrict } from "./strict-schema.ts";

/** A request in the form that all providers take. */
export interface SentRequest extends ModelRequest {
  /** The strict form of the schema, for models that enforce it. Absent if the schema has no strict form. */
  readonly strictSchema?: JsonSchema;
}

/** The tool names that OpenAI, Anthropic and Google all allow (their "Function calling" pages). */
const TOOL_NAME = /^[a-zA-Z_][a-zA-Z0-9_-]{0,63}$/;
const ROOT = "_root";
/** Keywords that OpenAI rejects at the root of a schema, even beside `type: "object"`. */
const CHOICES = ["anyOf", "oneOf", "allOf", "enum", "not"];

/**
 * Renames tools as providers require, and wraps non-object inputs and answers in an object. {@link readCalls} and {@link readAnswer} undo
 * this. With `pieces`, the answer's text is streamed as it arrives, so a schema is enforced only if it needs no conversion back.
 */
export function toSent(request: ModelRequest, answer: "whole" | "pieces"): SentRequest {
  const { tools, schema, forcedTool } = request;
  const wrapped = (tools ?? []).filter(({ input }) => !isObject(input)).map(({ name }) => name);
  const messages = toSentMessages(request.messages, JSON.stringify(wrapped));
  const sent = {
    ...request,
    messages,
    ...(forcedTool !== undefined && { forcedTool: toSentName(forcedTool) }),
    ...(tools === undefined ? {} : { tools: tools.map(toSentTool) }),
  };
  if (schema === undefined) return sent;
  if (answer === "pieces") {
    const strict = isObject(schema) ? toStrict(schema) : undefined;
    return strict?.exact ? { ...sent, strictSchema: strict.schema } : sent;
  }
  const object = isWrapped(schema) ? wrap(schema, "answer") : schema;
  const strict = toStrict(object);
  return { ...sent, schema: object, ...(strict && { strictSchema: strict.schema }) };
}

/** Converts a reply's tool calls back to the names and inputs of the caller's tools. */
export function readCalls(
  { tools = [] }: ModelRequest,
  calls: readonly ToolCall[],
): readonly ToolCall[] {
  const ids = new Set<string>();
  return calls.map((told, i) => {
    // Results are matched to calls by id, and some servers give all calls the same id.
    const call = ids.has(told.id) ? { ...told, id: `${told.id}_${i}` } : told;
    ids.add(call.id);
    const tool = tools.find(({ name }) => toSentName(name) === call.name);
    if (tool === undefined) return call;
    const input = isObject(tool.input) ? call.input : unwrap(call.input, "input");
    return { ...call, name: tool.name, input: fromStrict(tool.input, input) };
  });
}

/** Converts a reply's text back to the caller's schema. Text that is not JSON stays unchanged. */
export function readAnswer({ schema }: ModelRequest, text: string): string {
  if (schema === undefined) return text;
  try {
    const answer = parseAnswer(text);
    const read = fromStrict(schema, isWrapped(schema) ? unwrap(answer, "answer") : answer);
    const changed = JSON.stringify(read);
    return changed === JSON.stringify(answer) ? text : changed;
  } catch {
    return text;
  }
}

/** Parses an answer as JSON, after stripping a code fence or leading `<think>` reasoning, which models often add. */
export function parseAnswer(text: string): unknown {
  // A chat template may have written the opening tag.
  const said = text.replace(/^\s*[^\s{["`].*?<\/think>/s, "");
  return parseKeepingDigits(said.replace(/^\s*```(?:json)?\s*|(?<!\s)\s*```\s*$/g, ""));
}

function toSentTool({ name, input, ...rest }: ToolSpec): ToolSpec {
  const object = isObject(input) ? { properties: {}, ...input } : wrap(input, "input");
  return { name: toSentName(name), ...rest, input: object };
}

/** A tool name that providers accept. The mapping is deterministic, and a hash keeps different names distinct. */
function toSentName(name: string): string {
  if (TOOL_NAME.test(name)) return name;
  const hash = createHash("sha256").update(name).digest("hex").slice(0, 10);
  const legible = name.replaceAll(/[^a-zA-Z0-9_-]+/g, "_").replace(/^(?=[\d-])/, "_");
  return `${legible.slice(0, 53)}_${hash}`;
}

/** @param names a JSON list of the tools whose input is not an object */
const toSentMessages = changingParts((part: readonly Message[], names: string) => {
  const wrapped = JSON.parse(names) as string[];
  return part.map((message) => {
    if (message.role === "tool") return withResults(message, withSentName<ToolResult>);
    if (message.role !== "assistant") return message;
    return withCalls(message, (call) =>
      withSentName(wrapped.includes(call.name) ? { ...call, input: { input: call.input } } : call),
    );
  });
});

function withSentName<T extends { readonly name: string }>(named: T): T {
  return TOOL_NAME.test(named.name) ? named : { ...named, name: toSentName(named.name) };
}

function isObject(schema: JsonSchema): boolean {
  return schema["type"] === "object" && !CHOICES.some((key) => key in schema);
}

/** Whether answers for this schema are wrapped in an object. Strict schemas cannot express a record as an object. */
function isWrapped(schema: JsonSchema): boolean {
  return !isObject(schema) || isRecordSchema(schema);
}

function wrap(schema: JsonSchema, name: string): JsonSchema {
  let recursive = false;
  const moved = JSON.parse(JSON.stringify(schema), (key, value: unknown) => {
    if (key !== "$ref" || value !== "#") return value;
    recursive = true;
    return `#/$defs/${ROOT}`;
  }) as JsonSchema;
  const { $defs, ...inner } = moved;
  const definitions = { ...($defs as object), ...(recursive ? { [ROOT]: inner } : {}) };
  return {
    type: "object",
    properties: { [name]: inner },
    required: [name],
    additionalProperties: false,
    ...(Object.keys(definitions).length === 0 ? {} : { $defs: definitions }),
  };
}

/** Unwraps a value from its wrapper object. Also accepts a value for which the model ignored the wrapper. */
function unwrap(value: unknown, name: string): unknown {
  if (typeof value !== "object" || value === null) return value;
  const [only, ...others] = Object.entries(value);
  return only?.[0] === name && others.length === 0 ? (only[1] as unknown) : value;
}
