import { randomUUID } from "node:crypto";
import { isMeshError, quote } from "@plexus/core";
import { z } from "zod";
import { Refusal, headersOf, publicError, statusOf } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { EventStream, frame } from "../server/event-stream.ts";
import { SENT, sendJson, signalOf } from "../server/exchange.ts";
import { bodyAs, preferences } from "./request.ts";
import { talkersOf, type Talker } from "../facade/talkers.ts";

const parts = z
  .array(z.object({ type: z.literal("text"), text: z.string() }))
  .transform((all) => all.map(({ text }) => text).join("\n"));

/** What only tunes a model is ignored. What the answer would have to obey is refused. */
const Chat = z.object({
  model: z.string(),
  messages: z
    .array(
      z.object({
        role: z
          .enum(["system", "developer", "user", "assistant"])
          .transform((role) => (role === "developer" ? "system" : role)),
        content: z.union([z.string(), parts], "agents take only text here"),
      }),
    )
    .min(1),
  stream: z.boolean().nullish(),
  n: z.literal(1, "an agent gives one answer").nullish(),
  tool_choice: z.enum(["auto", "none"], "an agent calls no tools of its caller").nullish(),
  response_format: z
    .object({ type: z.literal("text", "for JSON, post to /agents/{agent}/{capability}") })
    .nullish(),
});

const TYPES: Readonly<Record<number, string>> = {
  401: "authentication_error",
  403: "permission_error",
  429: "rate_limit_error",
};

/** Offers the agents that talk as models of OpenAI's API. */
export function mountOpenAi(edge: Edge): void {
  const route =
    (answer: (c: Exchange, caller: Caller) => Response | Promise<Response>) =>
    async (c: Exchange) => {
      try {
        return await answer(c, await edge.caller(c));
      } catch (error) {
        if (!isMeshError(error)) throw error;
        const status = statusOf(error);
        // OpenAI's clients repeat after every 5xx unless told not to, and an agent may have acted.
        const again = String(error instanceof Refusal && error.retryable);
        return sendJson(c, status, errorOf(error), {
          ...headersOf(error),
          "x-should-retry": again,
        });
      }
    };
  edge.app.get(
    "/v1/models",
    route((c, caller) =>
      sendJson(c, 200, { object: "list", data: caller.agents().flatMap(talkersOf).map(modelOf) }),
    ),
  );
  edge.app.get(
    "/v1/models/:model",
    route(async (c, caller) =>
      sendJson(c, 200, modelOf(await find(edge, caller, c.req.param("model")!))),
    ),
  );
  edge.app.post(
    "/v1/chat/completions",
    route((c, caller) => complete(edge, c, caller)),
  );
}

async function complete(edge: Edge, c: Exchange, caller: Caller): Promise<Response> {
  const { model, messages, stream } = bodyAs(c, Chat);
  const { agent, capability, inputOf, ofOutput, ofChunk } = await find(edge, caller, model);
  const call = [
    agent,
    capability,
    inputOf(messages),
    { signal: signalOf(c), timeout: preferences(c).waitMs },
  ] as const;
  const head = { id: `chatcmpl-${randomUUID()}`, created: Math.floor(Date.now() / 1_000), model };

  /** The chunks are the answer if there are any, so it is the same with and without `stream`. */
  async function* texts(): AsyncGenerator<string, void, void> {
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

  if (stream) {
    await new EventStream(c).pour(framesOf(head, texts()), (error) =>
      frame(JSON.stringify(errorOf(error))),
    );
    return SENT;
  }
  let [content, finish] = ["", "stop"];
  for await (const text of texts()) {
    if (content.length >= edge.settings.limits.bodyBytes) {
      finish = "length";
      break;
    }
    content += text;
  }
  const message = { role: "assistant", content, refusal: null };
  return sendJson(c, 200, {
    ...head,
    object: "chat.completion",
    choices: [{ index: 0, message, logprobs: null, finish_reason: finish }],
  });
}

async function* framesOf(head: object, texts: AsyncIterable<string>) {
  const chunk = (delta: object, finish: string | null) =>
    frame(
      JSON.stringify({
        ...head,
        object: "chat.completion.chunk",
        choices: [{ index: 0, delta, finish_reason: finish }],
      }),
    );
  let role: string | undefined = "assistant";
  for await (const content of texts) {
    yield chunk({ role, content }, null);
    role = undefined;
  }
  yield chunk({}, "stop") + frame("[DONE]");
}

async function find(edge: Edge, caller: Caller, model: string): Promise<Talker> {
  const name = model.split(".", 1)[0]!;
  if (!caller.agent(name)) await edge.catalog.settled(name);
  const agent = caller.agent(name);
  const found =
    agent &&
    talkersOf(agent).find((one) => model === one.model || model === `${name}.${one.capability}`);
  if (found) return found;
  throw new Refusal(
    404,
    "NO_AGENT",
    `There is no model ${quote(model)}. GET /v1/models lists the agents that take and give text.`,
  );
}

function modelOf({ model }: Talker): object {
  return { id: model, object: "model", created: 0, owned_by: "plexus" };
}

function errorOf(error: unknown): object {
  const { code, message } = publicError(error);
  const status = statusOf(error);
  return {
    error: {
      message,
      type: TYPES[status] ?? (status < 500 ? "invalid_request_error" : "server_error"),
      param: null,
      code,
    },
  };
}
