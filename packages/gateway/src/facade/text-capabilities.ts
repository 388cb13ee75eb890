import { MeshError } from "@plexus/core";
import type { OfferedAgent } from "./offer.ts";

interface Schema {
  readonly type?: unknown;
  readonly enum?: unknown;
  readonly format?: unknown;
  readonly pattern?: unknown;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
}

type Messages = readonly { readonly role: string; readonly content: string }[];
type TextOf = (value: unknown) => string;

/** A capability that takes text or a conversation, and gives text. */
export interface TextCapability {
  /** The model name: the agent's name if this is its only text capability or its `chat`, else `agent.capability`. */
  readonly model: string;
  readonly agent: string;
  readonly capability: string;
  readonly inputOf: (messages: Messages) => unknown;
  /** Extracts the text from the output. At least one of `ofOutput` and `ofChunk` is set. */
  readonly ofOutput: TextOf | undefined;
  readonly ofChunk: TextOf | undefined;
}

const TEXT_FIELDS = ["text", "content", "answer", "reply"];

export function textCapabilitiesOf({
  name: agent,
  kind,
  capabilities,
}: OfferedAgent): TextCapability[] {
  if (kind === "entity") return [];
  const found = Object.entries(capabilities).flatMap(([capability, { input, output, chunk }]) => {
    const [inputOf, ofOutput, ofChunk] = [
      writer(input ?? {}),
      reader(output ?? {}),
      reader(chunk ?? {}),
    ];
    return inputOf && (ofOutput || ofChunk)
      ? { model: `${agent}.${capability}`, agent, capability, inputOf, ofOutput, ofChunk }
      : [];
  });
  for (const one of found) if (found.length === 1 || one.capability === "chat") one.model = agent;
  return found;
}

function isText(schema: Schema | undefined): boolean {
  return schema?.type === "string" && !schema.enum && !schema.format && !schema.pattern;
}

function writer(schema: Schema): TextCapability["inputOf"] | undefined {
  if (isText(schema)) return lastMessageText;
  if (schema.items?.properties?.["role"]) return (messages) => messages;
  const { properties = {}, required = Object.keys(properties) } = schema;
  const [field = "", ...more] = required;
  if (more.length > 0) return undefined;
  if (field === "messages" && properties[field]?.type === "array")
    return (messages) => ({ messages });
  return isText(properties[field])
    ? (messages) => ({ [field]: lastMessageText(messages) })
    : undefined;
}

function reader(schema: Schema): TextOf | undefined {
  if (schema.type === "string") return String;
  const { properties = {} } = schema;
  const names = Object.keys(properties);
  const field = (names.length === 1 ? names : TEXT_FIELDS).find((one) => isText(properties[one]));
  return field === undefined
    ? undefined
    : (value) => (value as Record<string, string>)[field] ?? "";
}

function lastMessageText(messages: Messages): string {
  const last = messages.findLast(({ role }) => role === "user");
  if (last) return last.content;
  throw new MeshError("INVALID_INPUT", 'Send a message with the role "user".');
}
