import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { isUnclear, outageOf, pushbackOf, unsafeCallOf, type MeshError } from "@plexus/core";
import { a2aAgent, importedAgent } from "@plexus/gateway";
import { expect, onTestFinished, test } from "vitest";
import { useGateways } from "../../support/gateway.ts";

const t = useGateways();
const TOOLS = [
  { name: "refund", inputSchema: { type: "object" } },
  { name: "find", inputSchema: { type: "object" }, annotations: { readOnlyHint: true } },
];

/** An MCP server and an A2A agent that describe themselves, and refuse each call. The status 0 breaks its connection. */
async function refusing(status: number, headers: Record<string, string>): Promise<string> {
  async function answer(request: IncomingMessage, response: ServerResponse) {
    const json = (body: object) =>
      response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body));
    const way = { url: `${url}/rpc`, protocolBinding: "JSONRPC", protocolVersion: "1.0" };
    const card = { name: "shop", supportedInterfaces: [way], capabilities: {}, skills: [] };
    if (request.url!.includes("agent-card")) return json(card);
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method } = JSON.parse(await text(request)) as { id?: number; method: string };
    if (id === undefined) return response.writeHead(202).end();
    const serverInfo = { name: "shop", version: "1.0.0" };
    const result = {
      initialize: { protocolVersion: "2025-11-25", capabilities: { tools: {} }, serverInfo },
      "tools/list": { tools: TOOLS },
    }[method];
    if (!result && status === 0) return response.destroy();
    return result
      ? json({ jsonrpc: "2.0", id, result })
      : response.writeHead(status, headers).end();
  }
  const server = createServer((...both) => void answer(...both)).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return url;
}

async function errorOf(
  protocol: string,
  status: number,
  headers = {},
  tool = "refund",
): Promise<MeshError> {
  const url = await refusing(status, headers);
  const mcp = { shop: { url: `${url}/mcp`, era: "legacy" as const } };
  await t.gateway({ import: protocol === "MCP" ? { mcp } : { a2a: { shop: { url } } } });
  const mesh = await t.join();
  const call =
    protocol === "MCP"
      ? mesh.get(importedAgent("shop", [tool]))[tool]!({})
      : mesh.get(a2aAgent("shop")).send("Refund it.");
  return call.then(
    () => expect.unreachable(),
    (error: MeshError) => error,
  );
}

test.each(["MCP", "A2A"])("an imported %s agent passes its outage on", async (protocol) => {
  const error = await errorOf(protocol, 503, { "retry-after": "7" });
  expect(error.code).toBe("AGENT_LOST");
  expect(outageOf(error)).toMatchObject({ kind: "down", afterMs: 7_000, received: true });
});

test.each(["MCP", "A2A"])("an imported %s agent passes on a bare 502", async (protocol) => {
  expect(outageOf(await errorOf(protocol, 502))).toMatchObject({ kind: "down" });
});

test.each(["MCP", "A2A"])("the 504 of an imported %s agent is unclear", async (protocol) => {
  const error = await errorOf(protocol, 504);
  expect([outageOf(error), isUnclear(error)]).toEqual([undefined, true]);
});

test.each(["MCP", "A2A"])("an imported %s agent names the pause of a 429", async (protocol) => {
  const error = await errorOf(protocol, 429, { "retry-after": "7" });
  expect([error.code, pushbackOf(error)]).toEqual(["RATE_LIMITED", { afterMs: 7_000 }]);
});

test.each([
  ["find", true],
  ["refund", false],
])("after a broken connection, the tool %s may be called again: %s", async (tool, isSafe) => {
  const error = await errorOf("MCP", 0, {}, tool);
  expect(error).toMatchObject({ code: "AGENT_LOST", retryable: isSafe });
  expect(unsafeCallOf(error) === undefined).toBe(isSafe);
});
