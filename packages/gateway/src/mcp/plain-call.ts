import type { IncomingHttpHeaders } from "node:http";
import {
  CLIENT_CAPABILITIES_META_KEY,
  CLIENT_INFO_META_KEY,
  PROTOCOL_VERSION_META_KEY,
  SERVER_INFO_META_KEY,
  SUPPORTED_PROTOCOL_VERSIONS,
  classifyInboundRequest,
  type RequestId,
} from "@modelcontextprotocol/server";
import { BoundedSet, isObject, onAbort } from "@plexus/core";
import type { Caller } from "../facade/caller.ts";
import type { Exchange } from "../server/edge.ts";
import { signalOf } from "../server/exchange.ts";
import { Reply } from "./reply.ts";
import { shownError, failureOf, resultOf, type Era } from "./results.ts";
import { type Json } from "./schemas.ts";
import type { Peer, Service } from "./service.ts";
import type { Sessions } from "./sessions.ts";
import { IDEMPOTENCY_KEY } from "./tool-call.ts";
import type { MeshTool } from "./tools.ts";

interface PlainCall {
  readonly id: RequestId;
  readonly era: Era;
  readonly tool: MeshTool;
  readonly values: Json | undefined;
}

const MODERN = "2026-07-28";
const ENVELOPE = new Set<string>([
  PROTOCOL_VERSION_META_KEY,
  CLIENT_INFO_META_KEY,
  CLIENT_CAPABILITIES_META_KEY,
]);
const MAX_CLIENTS = 256;
const MAX_CLIENT_LENGTH = 4_096;

export const isId = (value: unknown): value is RequestId =>
  typeof value === "string" || Number.isSafeInteger(value);

/**
 * A fast path for ordinary tool calls that skips the SDK's server, which costs many times the call itself. It accepts only clearly
 * well-formed requests, and leaves every refusal to the SDK.
 */
export class PlainCalls {
  readonly #service: Service;
  readonly #sessions: Sessions;
  /** The client info and capabilities that the SDK has already accepted, as JSON. */
  readonly #clients = new BoundedSet<string>(MAX_CLIENTS);

  constructor(service: Service, sessions: Sessions) {
    this.#service = service;
    this.#sessions = sessions;
  }

  recognize(caller: Caller, headers: IncomingHttpHeaders, body: unknown): PlainCall | undefined {
    if (!isObject(body) || Object.keys(body).length !== 4) return undefined;
    const { jsonrpc, id, method, params } = body;
    if (jsonrpc !== "2.0" || method !== "tools/call" || !isId(id) || !isObject(params))
      return undefined;
    for (const key in params)
      if (key !== "name" && key !== "arguments" && key !== "_meta") return undefined;
    const { name, arguments: values, _meta: meta = {} } = params;
    const tool = this.#service.tools.of(caller).get(name as string);
    if (tool?.kind !== "call" || tool.mirrored || !isObject(meta)) return undefined;
    if (values !== undefined && !isObject(values)) return undefined;
    const version = headers["mcp-protocol-version"] as string | undefined;
    const modern = version === MODERN;
    for (const key in meta) {
      if (modern && ENVELOPE.has(key)) continue;
      if (
        key === "progressToken"
          ? !isId(meta[key])
          : key === IDEMPOTENCY_KEY || key.startsWith("io.modelcontextprotocol/")
      )
        return undefined;
    }
    const sound = modern
      ? headers["mcp-method"] === method &&
        headers["mcp-name"] === name &&
        this.#accepts(meta, body)
      : version === undefined || SUPPORTED_PROTOCOL_VERSIONS.includes(version);
    return sound ? { id, era: modern ? "modern" : "legacy", tool, values } : undefined;
  }

  async answer(c: Exchange, peer: Peer, call: PlainCall): Promise<void> {
    const id = c.env.incoming.headers["mcp-session-id"];
    if (call.era === "modern" || typeof id !== "string")
      return this.#run(c, peer.caller, call, signalOf(c));
    const canceled = new AbortController();
    const unlisten = this.#sessions.listen(await this.#sessions.find(peer, id), (news) => {
      if (news.kind === "ended" || (news.kind === "canceled" && news.id === call.id))
        canceled.abort();
    });
    const ignore = onAbort(signalOf(c), () => canceled.abort());
    try {
      await this.#run(c, peer.caller, call, canceled.signal);
    } finally {
      unlisten();
      ignore();
    }
  }

  async #run(
    c: Exchange,
    caller: Caller,
    { id, era, tool, values }: PlainCall,
    signal: AbortSignal,
  ): Promise<void> {
    const { facade, info } = this.#service;
    const reply = new Reply(c);
    const timer = reply.keepAlive();
    let result: Json;
    try {
      const value = await caller.call(tool.agent, tool.capability, tool.inputOf(values), {
        signal,
      });
      result = resultOf(value, era, tool.listed.outputSchema);
    } catch (error) {
      if (signal.aborted) return reply.end();
      result = failureOf(shownError(error, facade.mesh.log));
    } finally {
      clearTimeout(timer);
    }
    if (era === "modern") {
      result["resultType"] = "complete";
      result["_meta"] = { [SERVER_INFO_META_KEY]: info, ...(result["_meta"] as Json) };
    }
    reply.finish({ result, jsonrpc: "2.0", id });
  }

  #accepts(meta: Json, body: Json): boolean {
    if (meta[PROTOCOL_VERSION_META_KEY] !== MODERN) return false;
    const client = JSON.stringify({
      is: meta[CLIENT_INFO_META_KEY],
      has: meta[CLIENT_CAPABILITIES_META_KEY],
    });
    if (this.#clients.has(client)) return true;
    if (
      classifyInboundRequest({ httpMethod: "POST", protocolVersionHeader: MODERN, body }).kind !==
      "modern"
    )
      return false;
    if (client.length <= MAX_CLIENT_LENGTH) this.#clients.add(client);
    return true;
  }
}
