import { isMeshError, quote } from "@plexus/core";
import { z } from "zod";
import { Refusal, headersOf, statusOf } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import { textCapabilitiesOf } from "../facade/text-capabilities.ts";
import type { Dialect } from "../models/dialect.ts";
import type { ModelGroups } from "../models/groups.ts";
import { openAiError } from "../models/wire.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { sendJson } from "../server/exchange.ts";
import { bodyAs, preferences } from "./request.ts";
import { answerChat, readCompletion, findTextCapability, chatRequestOf } from "./chat.ts";

const Addressed = z.looseObject({ model: z.string() });

const COMPLETIONS = "/v1/chat/completions";

/** The chat APIs by path. Each is loaded on its first request. */
const DIALECTS = {
  [COMPLETIONS]: async () => (await import("../models/completions.ts")).completions,
  "/v1/responses": async () => (await import("../models/responses.ts")).responses,
  "/v1/messages": async () => (await import("../models/messages.ts")).messages,
} satisfies Record<string, () => Promise<Dialect>>;

/** Offers model groups, agents that take and return text, and assistants as models of OpenAI's and Anthropic's APIs. */
export function mountModels(edge: Edge, groups: ModelGroups | undefined): void {
  const route = async (
    c: Exchange,
    errorOf: Dialect["errorOf"],
    answer: (caller: Caller) => Response | Promise<Response>,
  ) => {
    try {
      return await answer(await edge.caller(c));
    } catch (error) {
      if (!isMeshError(error)) throw error;
      // These clients retry every 5xx unless told not to, and the agent may already have acted.
      const again = String(error instanceof Refusal && error.retryable);
      const headers = { "x-should-retry": again, ...headersOf(error) };
      return sendJson(c, statusOf(error), errorOf(error), headers);
    }
  };
  edge.app.get("/v1/models", (c) =>
    route(c, openAiError, (caller) => {
      const agents = caller
        .agents()
        .flatMap(textCapabilitiesOf)
        .map(({ model }) => model);
      const assistants = caller.assistants.list().map(({ name }) => name);
      const names = new Set([...(groups?.names(caller) ?? []), ...agents, ...assistants]);
      return sendJson(c, 200, { object: "list", data: [...names].map(modelOf) });
    }),
  );
  edge.app.get("/v1/models/:model", (c) =>
    route(c, openAiError, async (caller) => {
      const name = c.req.param("model");
      const isGroup = groups?.names(caller).includes(name);
      const textCapability = isGroup ? undefined : await findTextCapability(edge, caller, name);
      return sendJson(c, 200, modelOf(textCapability?.model ?? name));
    }),
  );
  for (const [path, load] of Object.entries(DIALECTS)) {
    let loaded: Dialect | undefined;
    edge.app.post(path, async (c) => {
      const { read, errorOf } = (loaded ??= await load());
      return route(c, errorOf, async (caller) => {
        const body = bodyAs(c, Addressed);
        const chat = () => read(body, c.env.incoming.headers);
        if (groups?.names(caller).includes(body.model))
          return groups.complete(c, caller, chat(), preferences(c).waitMs);
        const textCapability = await findTextCapability(edge, caller, body.model);
        const talk = path === COMPLETIONS ? readCompletion(c) : chatRequestOf(chat());
        return answerChat(edge, c, caller, textCapability, talk);
      });
    });
  }
  edge.app.post("/v1/messages/count_tokens", async (c) => {
    const { read, errorOf } = await DIALECTS["/v1/messages"]();
    return route(c, errorOf, async (caller) => {
      const body = bodyAs(c, Addressed);
      if (!groups?.names(caller).includes(body.model)) throw noGroup(body.model);
      const tokens = await groups.count(caller, read(body, c.env.incoming.headers));
      return sendJson(c, 200, { input_tokens: tokens });
    });
  });
  edge.app.post("/v1/embeddings", (c) =>
    route(c, openAiError, (caller) => {
      const body = bodyAs(c, Addressed);
      if (!groups?.offers(caller, body.model)) throw noGroup(body.model);
      return groups.embed(c, caller, body, preferences(c).waitMs);
    }),
  );
}

function noGroup(model: string): Refusal {
  return new Refusal(
    404,
    "NO_AGENT",
    `There is no group of models ${quote(model)} that you may ask.`,
  );
}

function modelOf(model: string): object {
  return { id: model, object: "model", created: 0, owned_by: "plexus" };
}
