// Serves assistants, and agents that take and return text, through the model APIs.
import { quote } from "@plexus/core";
import { z } from "zod";
import { Refusal } from "../base/errors.ts";
import { gatheredBytes } from "../base/settings.ts";
import type { Caller } from "../facade/caller.ts";
import { textCapabilitiesOf, type TextCapability } from "../facade/text-capabilities.ts";
import { CompletionWriter } from "../models/completions-writer.ts";
import type { Chat, Writer } from "../models/dialect.ts";
import { BadParameter } from "../models/wire.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { EventStream } from "../server/event-stream.ts";
import { SENT, sendJson, signalOf } from "../server/exchange.ts";
import { assistantTexts } from "./assistant-texts.ts";
import { bodyAs, preferences } from "./request.ts";

const ONLY_TEXT = "agents take only text here";
const NO_TOOLS = "an agent calls no tools of its caller";
const NO_JSON = "for JSON, post to /agents/{agent}/{capability}";

/** A model API request that is addressed to an agent or an assistant. */
interface ChatRequest extends Pick<Chat, "model" | "stream" | "writer"> {
  readonly messages: readonly { readonly role: string; readonly content: string }[];
}

const parts = z
  .array(z.object({ type: z.literal("text"), text: z.string() }))
  .transform((all) => all.map(({ text }) => text).join("\n"));

/** A chat completions request for an agent. Tuning parameters are ignored, and parameters that constrain the answer are refused. */
const Completion = z.object({
  model: z.string(),
  messages: z
    .array(
      z.object({
        role: z
          .enum(["system", "developer", "user", "assistant"])
          .transform((role) => (role === "developer" ? "system" : role)),
        content: z.union([z.string(), parts], ONLY_TEXT),
      }),
    )
    .min(1),
  stream: z.boolean().nullish(),
  n: z.literal(1, "an agent gives one answer").nullish(),
  tool_choice: z.enum(["auto", "none"], NO_TOOLS).nullish(),
  response_format: z.object({ type: z.literal("text", NO_JSON) }).nullish(),
});

/** Reads a chat completions request for an agent, ignoring all unknown parameters. */
export function readCompletion(c: Exchange): ChatRequest {
  const { model, messages, stream } = bodyAs(c, Completion);
  return { model, messages, stream: stream === true, writer: new CompletionWriter(model, false) };
}

/** Converts a request of the Responses or Messages API for an agent. Throws a `BadParameter`. */
export function chatRequestOf({
  model,
  stream,
  writer,
  history,
  format,
  toolChoice,
}: Chat): ChatRequest {
  if (format) throw new BadParameter(format.param, NO_JSON);
  if (toolChoice !== "auto" && toolChoice !== "none")
    throw new BadParameter("tool_choice", NO_TOOLS);
  const messages = history.turns.map((turn) => {
    if (
      turn.role === "tool" ||
      (turn.role === "assistant" ? turn.calls.length > 0 : turn.attachments)
    )
      throw new Refusal(
        400,
        "INVALID_INPUT",
        `The conversation has files or calls of tools, but ${ONLY_TEXT}.`,
      );
    return { role: turn.role, content: turn.text };
  });
  return { model, stream, writer, messages };
}

/** Responds with the text of the `textCapability` capability, or without one, of the assistant that the request names. */
export async function answerChat(
  edge: Edge,
  c: Exchange,
  caller: Caller,
  textCapability: TextCapability | undefined,
  talk: ChatRequest,
): Promise<Response> {
  const { writer } = talk;
  const texts = textCapability
    ? agentTexts(c, caller, textCapability, textCapability.inputOf(talk.messages))
    : assistantTexts(edge, c, caller, talk);
  const most = gatheredBytes(edge.settings.limits);
  if (talk.stream) {
    const frames = framesOf(writer, texts, writer.gathers ? most : Infinity);
    await new EventStream(c).pour(
      frames,
      (error) => writer.failed(error),
      () => writer.waiting?.(),
    );
    return SENT;
  }
  let text = "";
  for await (const piece of texts) {
    if (text.length >= most)
      return sendJson(c, 200, writer.whole({ text, calls: [], finishReason: "length" }));
    text += piece;
  }
  return sendJson(c, 200, writer.whole({ text, calls: [], finishReason: "stop" }));
}

/** Yields an agent's text. Chunks take precedence over the result, so that the text is the same with and without `stream`. */
async function* agentTexts(
  c: Exchange,
  caller: Caller,
  { agent, capability, ofOutput, ofChunk }: TextCapability,
  input: unknown,
): AsyncGenerator<string, void, void> {
  const options = { signal: signalOf(c), timeout: preferences(c).waitMs };
  const call = [agent, capability, input, options] as const;
  if (!ofChunk) {
    yield ofOutput!(await caller.call(...call));
    return;
  }
  const chunks = await caller.stream(...call);
  let said = false;
  for await (const chunk of chunks) {
    said = true;
    yield ofChunk(chunk);
  }
  const output = await chunks.result;
  if (!said) yield ofOutput?.(output) ?? "";
}

async function* framesOf(writer: Writer, texts: AsyncIterable<string>, most: number) {
  let length = 0;
  for await (const text of texts) {
    if (length >= most) {
      yield writer.end({ calls: [], finishReason: "length" });
      return;
    }
    length += text.length;
    yield writer.piece(text);
  }
  yield writer.end({ calls: [], finishReason: "stop" });
}

/** Finds the capability behind a model name. Resolves with undefined if the name belongs to an assistant. */
export async function findTextCapability(
  edge: Edge,
  caller: Caller,
  model: string,
): Promise<TextCapability | undefined> {
  const name = model.split(".", 1)[0]!;
  if (!caller.agent(name)) await edge.catalog.settled(name);
  const agent = caller.agent(name);
  const found =
    agent &&
    textCapabilitiesOf(agent).find(
      (one) => model === one.model || model === `${name}.${one.capability}`,
    );
  if (found || (await caller.assistants.has(model))) return found;
  const text = `There is no model ${quote(model)}. GET /v1/models lists the models that you may ask, and the agents that take and give text.`;
  throw caller.unready(name) ?? new Refusal(404, "NO_AGENT", text);
}
