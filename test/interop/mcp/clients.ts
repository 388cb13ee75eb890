import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";
import {
  Client,
  StreamableHTTPClientTransport,
  type ElicitRequest,
  type ElicitResult,
  type Transport,
} from "@modelcontextprotocol/client";
import { onTestFinished } from "vitest";

export const ERAS = ["2026-07-28", "2025-11-25"] as const;
type Era = (typeof ERAS)[number];
type Fields = Record<string, string>;

/** A load balancer that gives each request to the next gateway of the list. Resolves with its address. */
export async function balance(gateways: { address: string }[]): Promise<string> {
  let turn = 0;
  // It passes on the gateways' Keep-Alive header, so it must not close an idle connection sooner than they would.
  const server = createServer({ keepAliveTimeout: 0 }, (incoming, outgoing) => {
    const { method, headers, url } = incoming;
    const onward = request(
      gateways[turn++ % gateways.length]!.address + url,
      { method, headers, agent: false },
      (answer) => {
        pipeline(answer, outgoing.writeHead(answer.statusCode!, answer.headers), () => undefined);
      },
    );
    incoming.pipe(onward).on("error", ({ message }) => {
      if (outgoing.headersSent) outgoing.destroy();
      else outgoing.writeHead(502).end(`The gateway has not answered: ${message}`);
    });
    outgoing.on("close", () => onward.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** The official client. `heard` has its notices: the address of a resource, else the method. */
export async function clientOf(
  era: Era,
  target: string | Transport,
  {
    headers = {},
    person,
  }: { headers?: Fields; person?: (asked: ElicitRequest["params"]) => ElicitResult } = {},
) {
  const modern = era === "2026-07-28";
  const client = new Client(
    { name: "test", version: "1" },
    {
      capabilities: person ? { elicitation: {} } : {},
      versionNegotiation: { mode: modern ? { pin: era } : "legacy" },
    },
  );
  if (person) client.setRequestHandler("elicitation/create", ({ params }) => person(params));
  const heard: string[] = [];
  client.setNotificationHandler("notifications/tools/list_changed", () => void heard.push("tools"));
  client.setNotificationHandler(
    "notifications/resources/updated",
    ({ params }) => void heard.push(params.uri),
  );
  await client.connect(
    typeof target === "string"
      ? new StreamableHTTPClientTransport(new URL(target), { requestInit: { headers } })
      : target,
  );
  onTestFinished(() => client.close());
  return Object.assign(client, {
    heard,
    names: async () => (await client.listTools()).tools.map(({ name }) => name),
    run: (name: string, input?: unknown, options?: Parameters<Client["callTool"]>[1]) =>
      client.callTool({ name, arguments: { input } }, options),
    read: async (uri: string): Promise<unknown> =>
      JSON.parse(((await client.readResource({ uri })).contents[0] as { text: string }).text),
    async follow(...uris: string[]) {
      if (modern) await client.listen({ toolsListChanged: true, resourceSubscriptions: uris });
      else await Promise.all(uris.map((uri) => client.subscribeResource({ uri })));
    },
  });
}

/** Posts a literal request. A modern one declares the extension for tasks. */
export async function rpc(
  era: Era,
  url: string,
  method: string,
  params: Record<string, unknown> = {},
  headers: Fields = {},
) {
  const envelope = era === "2026-07-28" && {
    "io.modelcontextprotocol/protocolVersion": era,
    "io.modelcontextprotocol/clientCapabilities": {
      extensions: { "io.modelcontextprotocol/tasks": {} },
    },
  };
  const name = (params["name"] ?? params["taskId"]) as string | undefined;
  const response = await fetch(url, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      "mcp-protocol-version": era,
      "mcp-method": method,
      ...(name && { "mcp-name": name }),
      ...headers,
    },
    body: JSON.stringify({
      jsonrpc: "2.0",
      id: 1,
      method,
      params: { ...params, _meta: { ...envelope, ...(params["_meta"] as object) } },
    }),
  });
  const body = (await response.json()) as {
    result?: Record<string, unknown>;
    error?: { code: number; message: string };
  };
  return {
    ...body,
    status: response.status,
    type: response.headers.get("content-type"),
    session: { "mcp-session-id": response.headers.get("mcp-session-id")! },
  };
}
