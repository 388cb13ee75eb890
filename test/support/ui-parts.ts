import { chatHandler } from "@plexus/assistant";
import type { Mesh } from "@plexus/mesh";
import {
  DefaultChatTransport,
  readUIMessageStream,
  stepCountIs,
  streamText,
  type LanguageModel,
  type ToolSet,
  type UIMessage,
  type UIMessageChunk,
} from "ai";

export type Part = Record<string, unknown>;

/** The fields in which an assistant's parts differ on purpose. docs/guides/customer-view.md gives the reasons. */
const DIFFERENT = /^(?:providerExecuted|(?:p|callP|resultP)roviderMetadata)$/;

/** The ids that the AI SDK and an assistant give a reasoning whose own id is taken. */
const RENAMED = /^aitxt-|~\d+$/;

/** Parts as JSON has them, without those fields and without `custom` parts. */
export function comparable(parts: unknown): Part[] {
  const json = JSON.stringify(parts, (key, value: unknown) =>
    DIFFERENT.test(key) || (key === "id" && RENAMED.test(String(value))) ? undefined : value,
  );
  return (JSON.parse(json) as Part[]).filter(({ type }) => type !== "custom");
}

/** Reads a response as `useChat` does. `parts` is what the page shows now, and `done` rejects with the stream's error. */
export function reading(response: Response | Promise<Response>) {
  const page = { parts: [] as Part[], chunks: [] as UIMessageChunk[] };
  const read = async () => {
    const transport = new DefaultChatTransport({ fetch: async () => response });
    const chunks = await transport.reconnectToStream({ chatId: "c" });
    const stream = chunks!.pipeThrough(
      new TransformStream<UIMessageChunk, UIMessageChunk>({
        transform(chunk, next) {
          page.chunks.push(chunk);
          next.enqueue(chunk);
        },
      }),
    );
    for await (const { parts } of readUIMessageStream({ stream, terminateOnError: true }))
      page.parts = parts;
    return page.parts;
  };
  return Object.assign(page, { done: read() });
}

/** The parts that a page gets from `streamText`. */
export function partsOfStreamText(model: LanguageModel, tools: ToolSet): Promise<Part[]> {
  const stopWhen = stepCountIs(5);
  const result = streamText({
    model,
    tools,
    prompt: "Hello",
    stopWhen,
    maxRetries: 0,
    onError() {},
  });
  return reading(result.toUIMessageStreamResponse({ sendSources: true })).done;
}

/** The requests of a page for one conversation. */
export function pageOf(mesh: Mesh, assistant: string, id = "c") {
  const handler = chatHandler(mesh, assistant, { owner: () => ({ user: "ada" }) });
  const ask = (path: string, init?: RequestInit) =>
    handler(new Request(`http://shop.invalid/api/chat${path}`, init));
  const messages = async () =>
    ((await (await ask(`/${id}/messages`)).json()) as { messages: UIMessage[] }).messages;
  return {
    send(text = "Hello") {
      const message = { id: text, role: "user", parts: [{ type: "text", text }] };
      const headers = { "content-type": "application/json" };
      return reading(
        ask("", {
          method: "POST",
          headers,
          body: JSON.stringify({ id, message, trigger: "submit-message" }),
        }),
      );
    },
    resume: () => reading(ask(`/${id}/stream`)),
    messages,
    reload: async () => (await messages()).at(-1)!.parts as Part[],
  };
}
