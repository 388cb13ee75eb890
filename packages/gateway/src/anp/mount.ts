import { MeshError, isMeshError, quote } from "@plexus/core";
import { z } from "zod";
import { Refusal, publicError } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { OfferedAgent } from "../facade/offer.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { readJson, sendJson, signalOf } from "../server/exchange.ts";
import {
  DISCOVERY_PATH,
  collectionOf,
  descriptionOf,
  hasFields,
  openRpcOf,
} from "./descriptions.ts";
import { RUNTIME_CAPABILITIES, negotiate } from "./negotiation.ts";
import type { AnpOptions } from "./options.ts";
import { Signers } from "./signers.ts";

const Call = z.object({
  jsonrpc: z.literal("2.0"),
  id: z.union([z.string(), z.number()]),
  method: z.string(),
  params: z.record(z.string(), z.unknown()).default({}),
});
const CODES: Readonly<Record<string, number>> = { NO_CAPABILITY: -32601, INVALID_INPUT: -32602 };
const PROOFS = ["authorization", "x-api-key", "signature-input"];

export function mountAnp(edge: Edge, options: AnpOptions): void {
  const { app, settings } = edge;
  if (options.callers.length > 0) {
    if (!settings.callers)
      throw new MeshError(
        "INVALID_INPUT",
        "gateway.anp.callers needs gateway.callers, if only {}: without it, unsigned requests may do everything.",
      );
    const signers = new Signers(edge, options.callers);
    edge.recognize((c) => signers.recognize(c));
  }
  const stranger = edge.callerFor({
    principal: "public",
    agents: options.public,
    topics: [],
    states: [],
  });
  const readerOf = (c: Exchange) =>
    options.public.length > 0 && !PROOFS.some((one) => c.req.header(one))
      ? stranger
      : edge.caller(c);
  const urlOf = ({ name }: OfferedAgent) => `${edge.url}/anp/${name}`;

  app.get(DISCOVERY_PATH, async (c) =>
    sendJson(c, 200, collectionOf((await readerOf(c)).agents(), edge.url)),
  );
  for (const [file, describe] of [
    ["ad.json", descriptionOf],
    ["openrpc.json", openRpcOf],
  ] as const) {
    app.get(`/anp/:agent/${file}`, async (c) => {
      const agent = agentOf(c, await readerOf(c));
      return sendJson(c, 200, describe(agent, urlOf(agent)));
    });
  }
  app.post("/anp/:agent", async (c) => {
    const caller = await edge.caller(c);
    const agent = agentOf(c, caller);
    const { data } = Call.safeParse(readJson(c));
    const answer = (outcome: object, status = 200) =>
      sendJson(c, status, { jsonrpc: "2.0", id: data?.id ?? null, ...outcome });
    if (!data)
      return answer(
        {
          error: {
            code: -32600,
            message: "Send one request of JSON-RPC 2.0, with an id and with params by name.",
          },
        },
        400,
      );
    const { method, params } = data;
    if (method === "anp.get_capabilities") return answer({ result: RUNTIME_CAPABILITIES });
    if (method === "anp.negotiate") return answer(negotiate(agent, urlOf(agent), params));
    try {
      const input = hasFields((await caller.capability(agent.name, method)).input)
        ? params
        : params["input"];
      return answer({
        result: await caller.call(agent.name, method, input, { signal: signalOf(c) }),
      });
    } catch (error) {
      if (!isMeshError(error)) throw error;
      const { message, ...told } = publicError(error);
      return answer({ error: { code: CODES[told.code] ?? -32000, message, data: told } });
    }
  });
}

function agentOf(c: Exchange, caller: Caller): OfferedAgent {
  const name = c.req.param("agent")!;
  const agent = caller.agent(name);
  if (agent) return agent;
  const text = `No agent ${quote(name)} is offered to you.`;
  throw caller.unready(name) ?? new Refusal(404, "NO_AGENT", text);
}
