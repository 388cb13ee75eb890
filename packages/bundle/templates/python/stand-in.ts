// A few rules in the place of a language model, so that the project runs without a key.
import { ReadableStream } from "node:stream/web";

type Request = { prompt: { role: string; content: unknown }[] };

const usage = { inputTokens: { total: 0 }, outputTokens: { total: 0 } };

function answer({ prompt }: Request) {
  console.log("a stand-in answers, not a language model: set PLEXUS_LLM_MODEL in .env");
  const { role, content } = prompt.at(-1)!;
  const last = JSON.stringify(content);
  const order = /refund/i.test(last) && role === "user" && /\b[A-Z]\d+\b/.exec(last)?.[0];
  if (order) {
    const input = JSON.stringify({ order });
    const part = { type: "tool-call", toolCallId: "call-1", toolName: "refund", input };
    return { part, finishReason: { unified: "tool-calls" } };
  }
  const result = role === "tool" && /"value":"(.*?)"/.exec(last)?.[1];
  const text = `[stand-in] ${result || "Name an order to refund, such as A7."}`;
  return { part: { type: "text", text }, finishReason: { unified: "stop" } };
}

/** A model object of the AI SDK's specification, or undefined where PLEXUS_LLM_MODEL has to name the model. */
export function standIn() {
  const { PLEXUS_LLM_MODEL, NODE_ENV, ALLOW_STAND_IN } = process.env;
  if (PLEXUS_LLM_MODEL || (NODE_ENV === "production" && ALLOW_STAND_IN !== "1")) return undefined;
  return {
    specificationVersion: "v4" as const,
    provider: "rules",
    modelId: "stand-in",
    supportedUrls: {},
    price: { input: 0, output: 0 },
    async doGenerate(request: Request) {
      const { part, finishReason } = answer(request);
      return { content: [part], finishReason, usage, warnings: [] };
    },
    async doStream(request: Request) {
      const { part, finishReason } = answer(request);
      const first = "text" in part ? { type: "text-delta", id: "1", delta: part.text } : part;
      return { stream: ReadableStream.from([first, { type: "finish", finishReason, usage }]) };
    },
  };
}
