import {
  INTERNAL_ERROR,
  INVALID_REQUEST,
  PARSE_ERROR,
  ProtocolError,
  classifyInboundRequest,
  type JSONRPCMessage,
} from "@modelcontextprotocol/server";
import { MeshError, isObject } from "@plexus/core";
import { headersOf, statusOf } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { SENT, readJson, writeJson } from "../server/exchange.ts";
import { Legacy } from "./legacy.ts";
import { serveModern } from "./modern.ts";
import type { McpSettings } from "./options.ts";
import { PlainCalls, isId } from "./plain-call.ts";
import { whenOver } from "./reply.ts";
import { isMeshUri } from "./resources.ts";
import { shownError } from "./results.ts";
import { openService, type Service } from "./service.ts";
import { Sessions } from "./sessions.ts";

/** Serves the modern and legacy MCP protocols at `/mcp`, and each view at `/mcp/<view>`. */
export async function mountMcp(edge: Edge, settings: McpSettings): Promise<void> {
  const service = await openService(edge, settings);
  const sessions = new Sessions(edge.mesh, settings.sessions);
  edge.onClose(() => Promise.all([service.close(), sessions.close()]));
  const legacy = new Legacy(service, sessions, edge.closing);
  const plain = new PlainCalls(service, sessions);

  function post(
    c: Exchange,
    caller: Caller,
    view: string | undefined,
    body: unknown,
  ): Promise<void> {
    const call = plain.recognize(caller, c.env.incoming.headers, body);
    if (call) return plain.answer(c, { caller, view, era: call.era }, call);
    if (!countsItself(service, caller, body)) whenOver(c, caller.hold());
    if (!isObject(body))
      throw new MeshError(
        "INVALID_INPUT",
        "Send one message of JSON-RPC in each request, as an object.",
      );
    const version = c.req.header("mcp-protocol-version");
    const { kind } = classifyInboundRequest({
      httpMethod: "POST",
      body,
      ...(version !== undefined && { protocolVersionHeader: version }),
    });
    return kind === "legacy"
      ? legacy.post(c, { caller, view, era: "legacy" }, body as JSONRPCMessage)
      : serveModern(edge, service, c, { caller, view, era: "modern" }, body);
  }

  edge.app.on(["POST", "GET", "DELETE"], ["/mcp", "/mcp/", "/mcp/:view"], async (c: Exchange) => {
    const view = c.req.param("view");
    const whole = await edge.caller(c);
    const caller = view === undefined ? whole : whole.view(view);
    const { method } = c.env.incoming;
    let body: unknown;
    try {
      if (method === "POST") await post(c, caller, view, (body = readJson(c)));
      else {
        whenOver(c, caller.hold());
        await legacy[method === "DELETE" ? "delete" : "get"](c, { caller, view, era: "legacy" });
      }
    } catch (error) {
      refuse(edge, c, body, error);
    }
    return SENT;
  });
}

/** Whether the facade counts this message against the caller's rate limit, so that it must not be counted here too. */
function countsItself({ tools }: Service, caller: Caller, body: unknown): boolean {
  if (!isObject(body) || !isObject(body["params"])) return false;
  const { method, params } = body;
  if (method === "tools/call") return tools.of(caller).has(params["name"] as string);
  if (method === "resources/read") return isMeshUri(params["uri"]);
  return method === "tasks/get" || method === "tasks/update" || method === "tasks/cancel";
}

/** Responds with an HTTP status and a JSON-RPC error. */
function refuse(
  { mesh }: Edge,
  { env: { incoming, outgoing } }: Exchange,
  body: unknown,
  thrown: unknown,
): void {
  let status = statusOf(thrown);
  let error: object;
  if (thrown instanceof ProtocolError) {
    error = { code: thrown.code, message: thrown.message, data: thrown.data };
    if (thrown.code !== INTERNAL_ERROR) status = 200;
  } else {
    const data = shownError(thrown, mesh.log);
    const unread = status === 400 && incoming.method === "POST" && body === undefined;
    error = {
      code: unread ? PARSE_ERROR : status < 500 ? INVALID_REQUEST : INTERNAL_ERROR,
      message: data.message,
      data,
    };
  }
  const id = isObject(body) && isId(body["id"]) ? body["id"] : null;
  if (outgoing.headersSent) outgoing.destroy();
  else writeJson(outgoing, status, { jsonrpc: "2.0", id, error }, headersOf(thrown));
}
