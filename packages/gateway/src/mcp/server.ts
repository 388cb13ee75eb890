import {
  CLIENT_CAPABILITIES_META_KEY,
  INVALID_PARAMS,
  McpServer,
  ProtocolError,
  type Server,
} from "@modelcontextprotocol/server";
import { declaresTasksExtension } from "@modelcontextprotocol/server/ext/tasks";
import { isObject } from "@plexus/core";
import type { McpContext } from "./options.ts";
import { isMeshUri } from "./resources.ts";
import { inProtocol } from "./results.ts";
import { type Json } from "./schemas.ts";
import type { Peer, Service } from "./service.ts";
import { Changes } from "./shared.ts";
import { handleOf, tasksExtension, tasksMissing } from "./tasks.ts";
import { ToolCall } from "./tool-call.ts";

/** The SDK's server for one request or connection. The mesh answers first, then what `extend` has registered. */
export async function serverFor(service: Service, peer: Peer): Promise<McpServer> {
  const { instructions, extend } = service.settings;
  const { log } = service.facade.mesh;
  const mcp = new McpServer(service.info, {
    ...(instructions !== undefined && { instructions }),
    capabilities: {
      tools: { listChanged: true },
      resources: { listChanged: true, subscribe: true },
      ...(extend && { logging: {} }),
    },
    extensions: peer.era === "modern" ? [tasksExtension(peer.caller, log)] : [],
  });
  addTools(mcp, service, peer);
  addResources(mcp.server, service, peer);
  if (extend) {
    const context = contextOf(mcp.server, service, peer);
    await inProtocol(log, async () => extend(mcp, context));
  }
  return mcp;
}

function addTools(mcp: McpServer, service: Service, peer: Peer): void {
  const { tools } = service;
  const { caller } = peer;
  const { server } = mcp;
  // The SDK uses this schema to compare Mcp-Param headers with the arguments.
  const registered = mcp.toolInputSchemaJson.bind(mcp);
  mcp.toolInputSchemaJson = (name) =>
    tools.of(caller).get(name)?.listed.inputSchema ?? registered(name);
  server.use("tools/list", async (request, context, next) => {
    const result = await next(request, context);
    await tools.settled();
    const own = tools.of(caller);
    const added = (result["tools"] as { name: string }[]).filter(({ name }) => !own.has(name));
    const listed = [...own.values()].map((tool) => tool.listed);
    return { ...result, tools: [...listed, ...added] };
  });
  server.use("tools/call", async (request, context, next) => {
    const { name, arguments: values } = request.params ?? {};
    if (typeof name !== "string") return next(request, context);
    const tool = await tools.find(caller, name);
    if (!tool) {
      const unready = registered(name) ? undefined : tools.unready(caller, name);
      if (!unready) return next(request, context);
      return inProtocol(service.facade.mesh.log, () => Promise.reject(unready));
    }
    if (values !== undefined && !isObject(values))
      throw new ProtocolError(INVALID_PARAMS, "The arguments of a tool are an object.");
    const declared =
      (context.mcpReq.envelope as Json | undefined)?.[CLIENT_CAPABILITIES_META_KEY] ??
      server.getClientCapabilities();
    return new ToolCall(service, peer, tool, context, declared).run(values);
  });
}

function addResources(
  server: Server,
  { resources, facade }: Service,
  { caller, subscribe }: Peer,
): void {
  const { log } = facade.mesh;
  const prepend = (method: string, field: string, own: () => object[]) =>
    server.use(method, async (request, context, next) => {
      const result = await next(request, context);
      return { ...result, [field]: [...own(), ...(result[field] as object[])] };
    });
  prepend("resources/list", "resources", () => resources.list(caller));
  prepend("resources/templates/list", "resourceTemplates", () => resources.templates(caller));
  server.use("resources/read", (request, context, next) => {
    const uri = request.params?.["uri"];
    return isMeshUri(uri)
      ? inProtocol(log, () => resources.read(caller, uri))
      : next(request, context);
  });
  if (!subscribe) return;
  for (const method of ["resources/subscribe", "resources/unsubscribe"] as const) {
    server.setRequestHandler(method, async ({ params }) => {
      await inProtocol(log, () => subscribe(params.uri, method === "resources/subscribe"));
      return {};
    });
  }
}

function contextOf(
  server: Server,
  { facade: { mesh } }: Service,
  { caller, view }: Peer,
): McpContext {
  let takesTasks = false;
  server.use("tools/call", (request, context, next) => {
    takesTasks = declaresTasksExtension(context);
    return next(request, context);
  });
  return {
    principal: caller.identity.principal,
    tenant: caller.identity.tenant,
    view,
    call: (...values) => inProtocol(mesh.log, () => caller.call(...values)),
    task: (...values) =>
      inProtocol(mesh.log, async () => {
        if (!takesTasks) throw tasksMissing();
        return handleOf(await caller.tasks.submit(...values));
      }),
    changed: (change) => mesh.publish(Changes, change),
  };
}
