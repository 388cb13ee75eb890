import type { LanguageModelV4CallOptions } from "@ai-sdk/provider";
import { isPlainObject } from "@plexus/core";
import type { Ask, Attachment, JsonSchema, Message } from "@plexus/llm";

/** The types of the parts that hold a file, in the three frameworks. */
const FILE =
  /^(?:(?:input_|reasoning-)?(?:file|image|audio)(?:-data|-url)?|media|computer_screenshot)$/;

/** Describes a call to the model layer, for budgets, rate limits and the log. These messages and tools are not sent to the provider. */
export function outline(options: LanguageModelV4CallOptions): Ask {
  const { tools, toolChoice, responseFormat: format, reasoning } = options;
  const schema = format?.type === "json" ? format.schema : undefined;
  const ask: Record<string, unknown> = {
    messages: options.prompt.map(toMessage),
    tools: tools?.map((tool) => ({
      name: tool.name,
      description: ("description" in tool && tool.description) || "",
      input: ("inputSchema" in tool ? tool.inputSchema : tool.args) as JsonSchema,
    })),
    toolChoice: toolChoice?.type === "tool" ? "required" : toolChoice?.type,
    schema,
    json: (format?.type === "json" && !schema) || undefined,
    maxTokens: options.maxOutputTokens,
    temperature: options.temperature,
    topP: options.topP,
    seed: options.seed,
    frequencyPenalty: options.frequencyPenalty,
    presencePenalty: options.presencePenalty,
    stop: options.stopSequences,
    reasoningEffort: reasoning === "provider-default" ? undefined : reasoning,
    providerOptions: options.providerOptions,
    promptCache: false, // the caller sets its own cache markers
  };
  return Object.fromEntries(Object.entries(ask).filter(([, one]) => one !== undefined));
}

/** Takes a tool in its provider's own format. For a web search, returns the fields by which a budget knows to reserve for it. */
export function searchFields(tool: unknown): object | undefined {
  const { type, max_uses: maxUses } = Object(tool) as Record<string, unknown>;
  if (typeof type !== "string" || !/^web_(?:search|fetch)/.test(type)) return undefined;
  return { type: "provider", id: `provider.${type}`, args: { maxUses } };
}

function toMessage({ role, content }: { role: string; content: unknown }): Message {
  const attachments: Attachment[] = [];
  // A file counts by its pixels or pages, and not by the length of its base64.
  const withoutFiles = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(withoutFiles);
    if (!isPlainObject(value)) return value;
    const { type, data } = value;
    const isFile = typeof type === "string" && FILE.test(type) && !isText(data);
    if (isFile) return void attachments.push(attachmentOf(value));
    return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, withoutFiles(one)]));
  };
  const text = [withoutFiles(content) ?? []]
    .flat()
    .filter((part) => part !== undefined)
    .map((part) => (isText(part) ? part.text : part))
    .map((part) => (typeof part === "string" ? part : JSON.stringify(part)))
    .join("\n");
  if (role === "tool") return { role, results: [{ id: "", name: "", output: text, attachments }] };
  if (attachments.length > 0) return { role: "user", text, attachments };
  return { role: role === "system" || role === "assistant" ? role : "user", text };
}

function isText(part: unknown): part is { text: string } {
  return (
    isPlainObject(part) && String(part["type"]).endsWith("text") && typeof part["text"] === "string"
  );
}

function attachmentOf(part: Record<string, unknown>): Attachment {
  const given = part["data"] ?? part["image"] ?? part["file"] ?? part["audio"] ?? part["url"];
  const data = isPlainObject(given) ? given["data"] : given;
  const inline = typeof data === "string" ? /^data:([^;,]*)(?:;[^,]*)?,/.exec(data) : null;
  const kind = /image|screenshot|audio/.exec(String(part["type"]))?.[0];
  const usual = kind ? (kind === "audio" ? kind : "image") : "application/pdf";
  const named = inline?.[1] || (typeof part["mediaType"] === "string" ? part["mediaType"] : usual);
  const mediaType = named.includes("/") ? named : `${named}/unknown`;
  if (data instanceof Uint8Array) return { mediaType, data };
  if (typeof data !== "string" || /^\w+:\/\//.test(data)) return { mediaType, url: "" };
  return { mediaType, data: data.slice(inline?.[0].length ?? 0) };
}
