import { isMeshError, quote } from "@plexus/core";
import { z } from "zod";
import { gatheredBytes } from "../base/settings.ts";
import { Refusal, headersOf, statusOf } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { ModelGroups } from "../models/groups.ts";
import { chunkOf, completionOf, errorFrame, errorOf, headOf } from "../models/wire.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { EventStream, frame } from "../server/event-stream.ts";
import { SENT, sendJson, signalOf } from "../server/exchange.ts";
import { assistantTexts } from "./assistant-texts.ts";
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

const Addressed = z.looseObject({ model: z.string() });

/** Offers groups of models, the agents that talk, and assistants, as models of OpenAI's API. */
export function mountOpenAi(edge: Edge, groups: ModelGroups | undefined): void {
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
          "x-should-retry": again,
          ...headersOf(error),
        });
      }
    };
  edge.app.get(
    "/v1/models",
    route((c, caller) => {
      const agents = caller
        .agents()
        .flatMap(talkersOf)
        .map(({ model }) => model);
      const assistants = caller.assistants.list().map(({ name }) => name);
      const names = new Set([...(groups?.names(caller) ?? []), ...agents, ...assistants]);
      return sendJson(c, 200, { object: "list", data: [...names].map(modelOf) });
    }),
  );
  edge.app.get(
    "/v1/models/:model",
    route(async (c, caller) => {
      const name = c.req.param("model")!;
      const isGroup = groups?.names(caller).includes(name);
      const talker = isGroup ? undefined : await find(edge, caller, name);
      return sendJson(c, 200, modelOf(talker?.model ?? name));
    }),
  );
  edge.app.post(
    "/v1/chat/completions",
    route(async (c, caller) => {
      const body = bodyAs(c, Addressed);
      if (groups?.names(caller).includes(body.model))
        return groups.complete(c, caller, body, preferences(c).waitMs);
      return complete(edge, c, caller, await find(edge, caller, body.model));
    }),
  );
}

async function complete(
  edge: Edge,
  c: Exchange,
  caller: Caller,
  talker: Talker | undefined,
): Promise<Response> {
  const { model, messages, stream } = bodyAs(c, Chat);
  const head = headOf(model);
  const texts = talker
    ? agentTexts(c, caller, talker, talker.inputOf(messages))
    : assistantTexts(edge, c, caller, { model, messages, stream: stream === true });
  if (stream) {
    await new EventStream(c).pour(framesOf(head, texts), errorFrame);
    return SENT;
  }
  let [content, finish] = ["", "stop"];
  for await (const text of texts) {
    if (content.length >= gatheredBytes(edge.settings.limits)) {
      finish = "length";
      break;
    }
    content += text;
  }
  return sendJson(c, 200, completionOf(head, { content }, finish));
}

/** The chunks are the answer if there are any, so it is the same with and without `stream`. */
async function* agentTexts(
  c: Exchange,
  caller: Caller,
  { agent, capability, ofOutput, ofChunk }: Talker,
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

async function* framesOf(head: object, texts: AsyncIterable<string>) {
  let role: string | undefined = "assistant";
  for await (const content of texts) {
    yield chunkOf(head, { role, content }, null);
    role = undefined;
  }
  yield chunkOf(head, {}, "stop") + frame("[DONE]");
}

/** Undefined: the model is an assistant. */
async function find(edge: Edge, caller: Caller, model: string): Promise<Talker | undefined> {
  const name = model.split(".", 1)[0]!;
  if (!caller.agent(name)) await edge.catalog.settled(name);
  const agent = caller.agent(name);
  const found =
    agent &&
    talkersOf(agent).find((one) => model === one.model || model === `${name}.${one.capability}`);
  if (found || (await caller.assistants.has(model))) return found;
  throw new Refusal(
    404,
    "NO_AGENT",
    `There is no model ${quote(model)}. GET /v1/models lists the models that you may ask, and the agents that take and give text.`,
  );
}

function modelOf(model: string): object {
  return { id: model, object: "model", created: 0, owned_by: "plexus" };
}
